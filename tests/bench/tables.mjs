/** CPU time to load rows of five cells into TinyBase, and for one change. `make bench-tables` runs it, on Linux. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { bind, getUniqueId, range, startNodes } from "../../packages/node/testing/tables.mjs";

const [ROWS = 5000] = process.argv.slice(2).map(Number);
const CHANGES = 200;
const hostMs = () => (process.cpuUsage().user + process.cpuUsage().system) / 1000;
const sidecarMs = (node) => readFileSync(`/proc/${node.sidecar.pid}/stat`, "utf8").split(") ")[1].split(" ").slice(11, 13).reduce((ms, ticks) => ms + ticks * 10, 0);

function report(what, ms, goalMs) {
  console.log(`${what}: ${ms.toFixed(1)} ms of CPU (goal: under ${goalMs})`);
  if (ms >= goalMs) process.exitCode = 1;
}

const { nodes: [node], close } = await startNodes(1);
try {
  const room = await node.create("Expenses");
  const ids = range(ROWS).map(() => getUniqueId());
  const writer = await bind(room);
  writer.store.setTable("expenses", Object.fromEntries(ids.map((id, n) => [id, { title: `Expense ${n}`, cents: n, time: Date.now(), payer: "Ada", paid: false }])));
  await writer.destroy();

  const before = hostMs() + sidecarMs(node);
  const { store, saved } = await bind(room);
  report(`loading ${ROWS} rows, host and sidecar`, hostMs() + sidecarMs(node) - before, 4000);
  assert.equal(store.getRowCount("expenses"), ROWS);

  let onEcho;
  room.on("state", () => setImmediate(onEcho));
  const changes = {
    "an own change": (id, title) => store.setCell("expenses", id, "title", title) && saved(),
    "a change from outside the store": (id, title) => room.state.set(`db/expenses/${id}/title`, title),
  };
  for (const [name, change] of Object.entries(changes)) {
    const begin = hostMs();
    for (const n of range(CHANGES)) {
      await Promise.all([new Promise((resolve) => (onEcho = resolve)), change(ids[n % ROWS], name + n)]);
      assert.equal(store.getCell("expenses", ids[n % ROWS], "title"), name + n);
    }
    report(`${name}, host`, (hostMs() - begin) / CHANGES, 10);
  }
} finally {
  await close();
}
