/** The app of state_import.py: it imports random keys, views them, and lets a newcomer fetch them. Prints seconds as JSON. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { join } from "node:path";

const { client, command, folder, count, valueBytes, kind, hasNewcomer } = JSON.parse(process.argv[2]);
const { Kukuri, TestNetwork } = await import(client);
const BATCH = 256;
const network = await TestNetwork.start({ command });
const open = (name) => Kukuri.open({ app: "bench", network, command, dataDir: join(folder, name) });
const seconds = {};

async function timed(name, run) {
  const start = performance.now();
  const result = await run();
  seconds[name] = (performance.now() - start) / 1000;
  return result;
}

async function view({ state }) {
  const watch = state.watch();
  assert.equal((await watch.next()).value.length, count);
  await watch.return();
}

const writer = await open("writer");
const key = kind === "private" ? { key: randomBytes(32).toString("hex") } : {};
const room = await (kind === "group" ? writer.create("import") : writer.join("import", { ...key, state: true }));
const pair = () => [`item/${randomBytes(8).toString("hex")}`, randomBytes(valueBytes)];
await timed("import", async () => {
  for (let at = 0; at < count; at += BATCH) await room.state.setMany(Array.from({ length: Math.min(BATCH, count - at) }, pair));
});
await timed("view", () => view(room));
if (hasNewcomer) {
  const [newcomer, invitation] = await Promise.all([open("newcomer"), room.invite()]);
  const copy = await timed("newcomer", async () => {
    const joined = await newcomer.join({ invitation });
    await joined.admitted();
    assert.ok((await joined.synced({ timeoutMs: 120_000 })).complete);
    return joined;
  });
  await view(copy);
  await newcomer.close();
}
await writer.close();
await network.close();
console.log(JSON.stringify(seconds));
