/**
 * CPU time to load rows of five cells into TinyBase, and for one change. `make bench-tables` runs it, on Linux.
 * The first argument is the frozen program of the last release, whose client takes turns with ours.
 */
import assert from "node:assert/strict";
import { existsSync, readFileSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";

const [RELEASED_PROGRAM, ROWS = 5000] = process.argv.slice(2).map((word, at) => (at ? Number(word) : word));
const [TURNS, CHANGES_PER_TURN] = [15, 20];
const [MOST_LOAD_MS, GOAL_CHANGE_MS, MOST_SETBACK] = [4000, 10, 1.25];
const hostMs = () => (process.cpuUsage().user + process.cpuUsage().system) / 1000;
const sidecarMs = (node) => readFileSync(`/proc/${node.sidecar.pid}/stat`, "utf8").split(") ")[1].split(" ").slice(11, 13).reduce((ms, ticks) => ms + ticks * 10, 0);
const quantile = (values, share) => values.toSorted((a, b) => a - b)[Math.floor(values.length * share)];
const mean = (values) => values.reduce((sum, one) => sum + one) / values.length;

/** Binds a filled table with the client and the program of a checkout. */
async function load(checkout, closers) {
  const { bind, getUniqueId, range, startNodes } = await import(pathToFileURL(join(checkout, "packages/node/testing/tables.mjs")).href);
  const { nodes: [node], close } = await startNodes(1);
  closers.push(close);
  const room = await node.create("Expenses");
  const ids = range(ROWS).map(() => getUniqueId());
  const writer = await bind(room);
  writer.store.setTable("expenses", Object.fromEntries(ids.map((id, n) => [id, { title: `Expense ${n}`, cents: n, time: Date.now(), payer: "Ada", paid: false }])));
  await writer.destroy();

  const before = hostMs() + sidecarMs(node);
  const { store, saved } = await bind(room);
  const loadMs = hostMs() + sidecarMs(node) - before;
  assert.equal(store.getRowCount("expenses"), ROWS);

  let onEcho;
  let count = 0;
  room.on("state", () => setImmediate(onEcho));
  const changes = {
    own: (id, title) => store.setCell("expenses", id, "title", title) && saved(),
    outside: (id, title) => room.state.set(`db/expenses/${id}/title`, title),
  };
  async function turnMs(kind) {
    const begin = hostMs();
    for (const _ of range(CHANGES_PER_TURN)) {
      const [id, title] = [ids[count % ROWS], `Change ${count++}`];
      await Promise.all([new Promise((done) => (onEcho = done)), changes[kind](id, title)]);
      assert.equal(store.getCell("expenses", id, "title"), title);
    }
    return (hostMs() - begin) / CHANGES_PER_TURN;
  }
  return { loadMs, turnMs };
}

/** Without a `setback`, the bound is a budget. */
function report(what, [ms, releasedMs], boundMs, setback = Infinity) {
  const mark = ms < boundMs ? "ok" : setback > MOST_SETBACK ? "OVER" : "missed";
  console.log(`${what}: ${ms.toFixed(1)} ms of CPU (last release: ${releasedMs.toFixed(1)}; goal: under ${boundMs})  ${mark}`);
  if (mark === "OVER") process.exitCode = 1;
}

const [root, release] = [resolve(import.meta.dirname, "../.."), resolve(RELEASED_PROGRAM, "../../..")];
if (!existsSync(join(release, "packages/node_modules"))) symlinkSync(join(root, "packages/node_modules"), join(release, "packages/node_modules"));
const closers = [];
try {
  const both = [await load(root, closers), await load(release, closers)];
  report(`loading ${ROWS} rows, host and sidecar`, both.map(({ loadMs }) => loadMs), MOST_LOAD_MS);
  for (const [kind, name] of [["own", "an own change"], ["outside", "a change from outside the store"]]) {
    const turns = [[], []];
    for (let turn = 0; turn < TURNS; turn++) {
      for (const side of turn % 2 ? [1, 0] : [0, 1]) turns[side].push(await both[side].turnMs(kind));
    }
    // The ratio that two thirds of the turns reach, as in rows.py.
    const setback = quantile(turns[0].map((ms, turn) => ms / turns[1][turn]), 1 / 3);
    report(`${name}, host`, turns.map(mean), GOAL_CHANGE_MS, kind === "own" ? setback : Infinity);
  }
} finally {
  await Promise.all(closers.map((close) => close()));
}
