/**
 * CPU time to load rows of five cells into TinyBase, and for one change. `make bench-tables` runs it, on Linux.
 * The first argument is the frozen program of the last release, whose client takes turns with ours.
 * With `--one-change [SIDECAR_COMMAND…]` instead, it prints only the cost of a change at two sizes, as JSON.
 */
import assert from "node:assert/strict";
import { existsSync, readFileSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";

const [FIRST, ...REST] = process.argv.slice(2);
const IS_ONE_CHANGE = FIRST === "--one-change";
const ROWS = IS_ONE_CHANGE ? 5000 : Number(REST[0] ?? 5000);
const FEW_ROWS = Math.ceil(ROWS / 10);
const KINDS = [["own", "an own change"], ["outside", "a change from outside the store"]];
const [TURNS, CHANGES_PER_TURN] = [15, 20];
const [MOST_LOAD_MS, GOAL_CHANGE_MS, MOST_SETBACK, MOST_GROWTH] = [4000, 10, 1.25, 2];
const hostMs = () => (process.cpuUsage().user + process.cpuUsage().system) / 1000;
const sidecarMs = (node) => readFileSync(`/proc/${node.sidecar.pid}/stat`, "utf8").split(") ")[1].split(" ").slice(11, 13).reduce((ms, ticks) => ms + ticks * 10, 0);
const quantile = (values, share) => values.toSorted((a, b) => a - b)[Math.floor(values.length * share)];
const mean = (values) => values.reduce((sum, one) => sum + one) / values.length;

/** Binds a filled table with the client and the program of a checkout. */
async function load(checkout, rows, closers, command) {
  const { bind, getUniqueId, range, startNodes } = await import(pathToFileURL(join(checkout, "packages/node/testing/tables.mjs")).href);
  const { nodes: [node], close } = await startNodes(1, command);
  closers.push(close);
  const room = await node.create("Expenses");
  const ids = range(rows).map(() => getUniqueId());
  const writer = await bind(room);
  writer.store.setTable("expenses", Object.fromEntries(ids.map((id, n) => [id, { title: `Expense ${n}`, cents: n, time: Date.now(), payer: "Ada", paid: false }])));
  await writer.destroy();

  const before = hostMs() + sidecarMs(node);
  const { store, saved } = await bind(room);
  const loadMs = hostMs() + sidecarMs(node) - before;
  assert.equal(store.getRowCount("expenses"), rows);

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
      const [id, title] = [ids[count % rows], `Change ${count++}`];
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

/** Returns each table's times of a change. They take turns in changing order, so that all meet the same machine. */
async function turnsOf(tables, kind) {
  const turns = tables.map(() => []);
  for (const { turnMs } of tables) await turnMs(kind); // Otherwise the first table pays for compiling.
  for (let turn = 0; turn < TURNS; turn++) {
    for (const step of tables.keys()) {
      const side = (turn + step) % tables.length;
      turns[side].push(await tables[side].turnMs(kind));
    }
  }
  return turns;
}

async function besideRelease(root, closers) {
  const release = resolve(FIRST, "../../..");
  if (!existsSync(join(release, "packages/node_modules"))) symlinkSync(join(root, "packages/node_modules"), join(release, "packages/node_modules"));
  const both = [await load(root, ROWS, closers), await load(release, ROWS, closers)];
  report(`loading ${ROWS} rows, host and sidecar`, both.map(({ loadMs }) => loadMs), MOST_LOAD_MS);
  const tables = [...both, await load(root, FEW_ROWS, closers)];
  for (const [kind, name] of KINDS) {
    const [ours, released, few] = await turnsOf(tables, kind);
    // The ratio that two thirds of the turns reach, as in rows.py.
    const setback = quantile(ours.map((ms, turn) => ms / released[turn]), 1 / 3);
    report(`${name}, host`, [ours, released].map(mean), GOAL_CHANGE_MS, kind === "own" ? setback : Infinity);
    const growth = mean(ours) / mean(few);
    const sizes = `${mean(few).toFixed(1)} ms at ${FEW_ROWS} rows, ${mean(ours).toFixed(1)} at ${ROWS}`;
    console.log(`${name}, by size: ${sizes} (ratio: ${growth.toFixed(2)}; at most ${MOST_GROWTH})  ${growth <= MOST_GROWTH ? "ok" : "OVER"}`);
    if (growth > MOST_GROWTH) process.exitCode = 1;
  }
}

/** `small_ms` and `large_ms` are of an own change. */
async function oneChange(root, closers) {
  const command = REST.length > 0 ? REST : undefined;
  const tables = [await load(root, FEW_ROWS, closers, command), await load(root, ROWS, closers, command)];
  const [small_ms, large_ms] = (await turnsOf(tables, "own")).map(mean);
  const [outside_small_ms, outside_large_ms] = (await turnsOf(tables, "outside")).map(mean);
  console.log(JSON.stringify({ small_ms, large_ms, outside_small_ms, outside_large_ms }));
}

const closers = [];
try {
  await (IS_ONE_CHANGE ? oneChange : besideRelease)(resolve(import.meta.dirname, "../.."), closers);
} finally {
  await Promise.all(closers.map((close) => close()));
}
