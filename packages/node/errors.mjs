export { RpcError, SidecarExit } from "./client.mjs";
