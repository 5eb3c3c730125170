/**
 * A client for kukuri-sidecar without dependencies, Node 20.3 or later. Types are in client.d.cts.
 *
 *     const node = await Kukuri.open({ app: "garden" });
 *     const room = await node.join("roses", { history: true });
 *     await room.send({ text: "hello" });
 *     for await (const message of room.messages()) console.log(message.data);
 */
import { spawn } from "node:child_process";
import fs from "node:fs";
import Module from "node:module";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import runtime from "./runtime.cjs";

export { HandlerError, RpcError, SidecarClosed, SidecarExit, SidecarTooOld } from "./errors.cjs";
export { findSidecar } from "./find.cjs";
export { KeptSidecar } from "./keep.cjs";
export { Kukuri } from "./kukuri.cjs";
export { tidyName } from "./names.cjs";
export { Sidecar } from "./sidecar.cjs";
export { TestNetwork } from "./test_network.cjs";

Object.assign(runtime, { fs, Module, path, sleep, spawn });
try {
  runtime.filename = fileURLToPath(import.meta.url);
} catch {
  // A CommonJS bundle has no import.meta.url, so find.cjs uses __filename.
}
