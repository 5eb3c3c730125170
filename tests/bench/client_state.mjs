/** One client's part of client_state.py: takes the client's URL, the seconds and the sidecar's command, and prints JSON. */
import { randomBytes } from "node:crypto";
import { mkdtemp } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";

const [WRITES_PER_S, KEYS, PAYLOAD_BYTES, LATE_MS] = [1000, 10_000, 200, 5000];
const [client, seconds, ...command] = process.argv.slice(2);
/** @type {typeof import("../../packages/node/client.mjs")} */
const { Kukuri, TestNetwork } = await import(client);
const { View } = await import(new URL("watch.mjs", client).href);
const newKey = () => `item/${randomBytes(8).toString("hex")}`;
const keys = Array.from({ length: KEYS }, newKey);
const card = (/** @type {string} */ key) => ({ key, value: { title: key, done: false, tags: ["a", "b"] } });

/** The client's own time for a watch. @param {number} count @param {boolean} isFrozen */
function viewTimes(count, isFrozen) {
  const entries = Array.from({ length: count }, newKey).sort().map(card);
  const view = new View(0, isFrozen);
  const timed = (/** @type {() => void} */ change) => {
    const start = performance.now();
    change();
    view.take();
    return performance.now() - start;
  };
  const first = timed(() => view.fill([{ version: 0, entries }]));
  return { first, changes: entries.slice(0, 1e6 / count).map((entry, at) => timed(() => view.hear(at + 1, [entry]))) };
}

/** @param {import("../../packages/node/client.mjs").Kukuri[]} nodes */
async function writeTimes([one, two]) {
  const writer = await one.join("bench", { key: randomBytes(32).toString("hex"), state: true });
  const bursts = [];
  for (let at = 0; at < KEYS; at += 1000) {
    const start = performance.now();
    await Promise.all(keys.slice(at, at + 1000).map((key) => writer.state.set(key, randomBytes(PAYLOAD_BYTES))));
    bursts.push((performance.now() - start) / 1000);
  }
  const reader = await two.join(await writer.invite());
  for await (const entries of reader.state.watch()) if (entries.length === KEYS) break;
  await sleep(1000);

  const late = new Map();
  reader.on("state", ({ entries }) => entries.forEach(({ value: { due } }) => due && !late.has(due) && late.set(due, performance.now() - due)));
  const [count, start] = [Math.floor(Number(seconds) * WRITES_PER_S), performance.now()];
  const padding = randomBytes((PAYLOAD_BYTES - 40) / 2).toString("hex");
  for (let sent = 0; sent < count; sent++) {
    const due = start + (1000 * sent) / WRITES_PER_S; // The wait for a busy client counts.
    while (performance.now() < due) await sleep(1);
    writer.state.set(keys[sent % KEYS], { due, padding }).catch(() => {}); // It counts as lost.
  }
  for (const end = performance.now() + LATE_MS; late.size < count && performance.now() < end; ) await sleep(20);
  return { bursts, late: [...late.values()], lost: count - late.size };
}

const network = await TestNetwork.start({ command });
const nodes = await Promise.all([0, 1].map(async () => await Kukuri.open({ app: "bench", network, command, dataDir: await mkdtemp("profile-") })));
const writes = await writeTimes(nodes).finally(() => Promise.all([...nodes, network].map((one) => one.close())));
console.log(JSON.stringify({ ...writes, plain: viewTimes(KEYS, false), large: viewTimes(10 * KEYS, false), frozen: viewTimes(KEYS, true) }));
