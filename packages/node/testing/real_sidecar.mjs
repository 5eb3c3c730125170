/** How to start the real sidecar from a test: KUKURI_SIDECAR_BIN, this repository's dist/, else its source. */
import { existsSync, lstatSync, readlinkSync } from "node:fs";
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
const standIn = JSON.parse(process.env.KUKURI_TEST_STAND_IN ?? "null"); // see tests/peers/stand_ins.py
export const command = standIn ?? (binary ? [binary] : [python, "-m", "kukuri_sidecar"]);

/** Kills a running sidecar. Killing its stand-in instead would leave it a moment in which to answer. */
export function killSidecar(pid) {
  const link = standIn && `${standIn.at(-1)}/${pid}`;
  while (link && !lstatSync(link, { throwIfNoEntry: false })); // It is made right after the fork.
  process.kill(link ? Number(readlinkSync(link)) : pid, "SIGKILL");
}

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
