/**
 * A client for kukuri-sidecar without dependencies, Node 20.3 or later. Types are in client.d.cts.
 *
 *     const sidecar = Sidecar.spawn();
 *     const events = await sidecar.subscribe({ types: ["topic.*"] });
 *     await sidecar.call("initialize", { api_version: 1, data_dir: "/somewhere/private" });
 *     for await (const event of events) console.log(event.type);
 *     await sidecar.close();
 */
import { spawn } from "node:child_process";
import fs from "node:fs";
import Module from "node:module";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import runtime from "./runtime.cjs";

export { RpcError, SidecarExit } from "./errors.cjs";
export { findSidecar } from "./find.cjs";
export { KeptSidecar } from "./keep.cjs";
export { tidyName } from "./names.cjs";
export { Sidecar } from "./sidecar.cjs";

Object.assign(runtime, { fs, Module, path, sleep, spawn });
try {
  runtime.filename = fileURLToPath(import.meta.url);
} catch {
  // A CommonJS bundle has no import.meta.url, so find.cjs uses __filename.
}
