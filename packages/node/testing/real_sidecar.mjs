/** How to start the real sidecar from a test: KUKURI_SIDECAR_BIN, this repository's dist/, else its source. */
import { existsSync } from "node:fs";
import { delimiter } from "node:path";
import { fileURLToPath } from "node:url";

const path = (relative) => fileURLToPath(new URL(`../../../${relative}`, import.meta.url));

export const env = {
  ...process.env,
  PYTHONPATH: [path("sidecar"), process.env.PYTHONPATH].filter(Boolean).join(delimiter),
};

/** For programs that take no configuration: loopback all the same. */
export const loopbackEnv = {
  ...env,
  KUKURI_SIDECAR_NET__BIND_V4: "127.0.0.1:0",
  KUKURI_SIDECAR_NET__BIND_V6: "null",
  KUKURI_SIDECAR_ENABLE_DNS: "false",
  KUKURI_SIDECAR_ENABLE_LOCAL: "false",
  KUKURI_SIDECAR_ENABLE_PKARR: "false",
};

export const python =
  [path(".venv/bin/python"), path(".venv/Scripts/python.exe")].find(existsSync) ?? "python3";

const frozen = path("dist/kukuri-sidecar/kukuri-sidecar");
const binary = process.env.KUKURI_SIDECAR_BIN ?? (existsSync(frozen) ? frozen : undefined);
export const command = binary ? [binary] : [python, "-m", "kukuri_sidecar"];

/** Loopback only, nothing on disk. */
export const initialize = {
  api_version: 1,
  client: { name: "node-test" },
  ephemeral: true,
  config: {
    dht: { bootstrap_nodes: [] },
    enable_dns: false,
    enable_local: false,
    enable_pkarr: false,
    net: { bind_v4: "127.0.0.1:0", bind_v6: null },
  },
};
