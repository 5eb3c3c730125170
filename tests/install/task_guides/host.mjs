/**
 * Runs each program that stdin names, in its folder, and answers with its error or null. Programs can use:
 *
 * - `node` and `benNode`, Ada's and Ben's nodes, which have profiles and serve all programs;
 * - `room` and `benRoom`, a new group that Ada owns and Ben is in;
 * - `printed`, the lines of `console.log`, and `guide`, the text of the page;
 * - `Kukuri`, `network`, `assert` and `await until(condition)`.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { dirname } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { format, inspect } from "node:util";

import { Kukuri, TestNetwork } from "../../../packages/node/client.mjs";

const PATIENCE_MS = 45_000;
const printed = [];
console.log = (...values) => printed.push(format(...values));

async function until(condition) {
  for (const end = Date.now() + PATIENCE_MS; Date.now() < end; await sleep(50)) {
    const value = await condition();
    if (value) return value;
  }
  throw new Error(`it never came true: ${condition}`);
}

const network = Object.assign(new TestNetwork(), { config: JSON.parse(process.argv[2]) });
const [node, benNode] = await Promise.all(["ada", "ben"].map((app) => Kukuri.open({ app, network, ephemeral: false })));
Object.assign(globalThis, { assert, benNode, Kukuri, network, node, printed, until });

async function run(path, page) {
  process.chdir(dirname(path));
  const room = await node.create("family");
  const benRoom = await benNode.join(await room.invite());
  await benRoom.admitted();
  await until(() => [room, benRoom].every(({ members, people }) => members.length === 2 && people.length === 2));
  Object.assign(globalThis, { benRoom, guide: readFileSync(page, "utf8"), room });
  printed.length = 0;
  await import(path);
  for (const one of [benNode, node]) for (const joined of await one.remembered()) await joined.leave({ discard: true });
}

for await (const line of createInterface({ input: process.stdin })) {
  const failure = await run(...JSON.parse(line)).catch((error) => `${inspect(error)}\nprinted: ${inspect(printed)}`);
  process.stdout.write(`${JSON.stringify(failure ?? null)}\n`);
}
process.exit();
