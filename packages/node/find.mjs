export { findSidecar } from "./client.mjs";
