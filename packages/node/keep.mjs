export { KeptSidecar } from "./client.mjs";
