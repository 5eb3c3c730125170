/** Nodes with profiles, which meet on loopback by their invitations. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";

import { Kukuri } from "../client.mjs";
import { until } from "./ports.mjs";
import { command as usualCommand, env, initialize } from "./real_sidecar.mjs";

export const config = { ...initialize.config, relay: { mode: "disabled" } };
export const range = (length) => Array.from({ length }, (_, at) => at);
export const eventually = (read, expected) => until(async () => isDeepStrictEqual(await read(), expected)).catch(async () => assert.deepEqual(await read(), expected));

export async function startNodes(count, command = usualCommand) {
  const folder = await mkdtemp(join(tmpdir(), "nodes-"));
  const nodes = await Promise.all(range(count).map((n) => Kukuri.open({ app: "test", dataDir: join(folder, `${n}`), config, command, env, firstPauseMs: 10 })));
  return { nodes, folder, close: () => Promise.all(nodes.map((node) => node.close())).then(() => rm(folder, { recursive: true })) };
}

/** Returns each node's room of a new group. */
export async function groupOf([owner, ...others]) {
  const rooms = [await owner.create("Group")];
  for (const node of others) rooms.push(await node.join(await rooms[0].invite()));
  await until(() => rooms.every(({ standing }) => standing === "active"));
  return rooms;
}
