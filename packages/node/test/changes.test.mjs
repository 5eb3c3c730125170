/** A watch that gives only the changes: it agrees with one of whole views, and its readers' work does not grow with the keys. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { Session } from "node:inspector/promises";
import { after, test } from "node:test";
import { setImmediate as settled } from "node:timers/promises";

// V8 counts the blocks only of code that it compiles afterwards, so the client is imported late.
const profiler = new Session();
profiler.connect();
await profiler.post("Profiler.enable");
await profiler.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
const { Kukuri } = await import("../client.mjs");
const { entryStore } = await import("../stores.mjs");
const { command, env, killSidecar } = await import("../testing/real_sidecar.mjs");
const { bind, config, eventually, range, startNodes } = await import("../testing/tables.mjs");
const { Unseen } = await import("../unseen.mjs");
const { prefixScope, Watch } = await import("../watch.mjs");

const FIRST = Number(process.env.SEED ?? 1);
const { nodes: [node], close } = await startNodes(1);
after(close);
const room = await node.create("Group");

/** Sets, deletes, writes of the reader, late and lost events, restarts and growth, all also between the pages of a listing. */
async function live(seed) {
  let turn = 0;
  const pick = (items) => items[createHash("sha256").update(`${seed} ${turn++}`).digest().readUInt32BE() % items.length];
  const keys = range(9).map((n) => `k${n}`);
  const [stored, events] = [new Map(), []];
  const history = new Set(["[]"]);
  let [run, version] = [1, 0];
  const all = (map) => [...map].sort(([one], [other]) => (one < other ? -1 : 1)).map(([key, value]) => ({ key, value }));

  async function page({ after }) {
    await settled();
    const rest = all(stored).filter(({ key }) => key > (after ?? ""));
    return { version, entries: rest.slice(0, 3), next: rest.length > 3 ? rest[2].key : null };
  }
  const readers = [false, true].map((changes) => {
    const scope = prefixScope("", page);
    const watch = new Watch({ run: () => run }, { ...scope, list: (isWanted, known) => (known ? [known] : scope.list(isWanted)) }, { changes });
    const reader = { watch, unseen: new Unseen(watch), map: new Map(), parts: 0 };
    reader.ended = reader.unseen.read(({ isAll, entries }) => {
      assert.deepEqual(entries.map(({ key }) => key), entries.map(({ key }) => key).sort());
      if (isAll) reader.map.clear();
      else reader.parts++;
      for (const { key, value } of entries) {
        if (value === undefined) reader.map.delete(key);
        else reader.map.set(key, value);
      }
      assert.ok(history.has(JSON.stringify(all(reader.map))), "the entries are those of one version");
    });
    return reader;
  });
  const each = (act) => readers.forEach(({ watch }) => act(watch));

  function write() {
    const entries = [...new Set([pick(keys), pick(keys)])].map((key) => ({ key, value: pick([undefined, { turn }, { turn }]) }));
    for (const { key, value } of entries) {
      if (value) stored.set(key, value);
      else stored.delete(key);
    }
    history.add(JSON.stringify(all(stored)));
    events.push([run, ++version, entries]);
    return entries;
  }
  function writeOwn() {
    const entries = write();
    for (const { unseen } of readers) {
      unseen.add(entries);
      unseen.stored(entries, version);
    }
  }
  const deliver = () => events.splice(0, pick([1, 2, 9])).forEach((event) => each((watch) => watch.hear(...event)));
  const grow = () => each((watch) => watch.grow());
  function lose() {
    events.shift();
    if (pick([true, false])) each((watch) => watch.reload());
    else write(); // Its version shows that one is missing.
  }
  function restart() {
    each((watch) => watch.stopped());
    [run, version, events.length] = [run + 1, 0, 0];
    stored.delete(pick(keys));
    history.add(JSON.stringify(all(stored)));
    each((watch) => watch.reload());
  }

  for (const _ of range(12)) {
    for (const _ of range(12)) await pick([write, write, write, writeOwn, deliver, deliver, deliver, settled, settled, settled, pick([lose, restart, grow])])();
    while (events.length > 0) deliver();
    for (const _ of range(12)) await settled(); // enough for a dropped listing and a whole one
    for (const { map, unseen } of readers) assert.deepEqual([all(map), unseen.groups], [all(stored), []]);
  }
  each((watch) => watch.close());
  await Promise.all(readers.map(({ ended }) => ended));
  assert.deepEqual(readers.map(({ parts }) => parts > 0), [false, true]);
}

for (const seed of range(Number(process.env.SEEDS ?? 10)).map((n) => FIRST + n)) {
  test(`a reader of changes has the same map as a reader of whole views, with SEED=${seed}`, () => live(seed));
}

test("what a new listing lacks leaves a table and a store, although no event has deleted it", async (t) => {
  const forgetful = await Kukuri.open({ app: "test", ephemeral: true, config, command, env, firstPauseMs: 10 });
  t.after(() => forgetful.close());
  const room = await forgetful.join("forgotten", { state: true });
  const [{ rows }, single] = [await bind(room), entryStore(room, "db/t/old/a")];
  t.after(single.subscribe(() => {}));
  const shown = () => [rows(), single.getSnapshot().data?.value];
  await room.state.setMany({ "db/t/old": true, "db/t/old/a": 1 });
  await eventually(shown, [{ old: { a: 1 } }, 1]);
  const back = new Promise((resolve) => room.on("rejoin", resolve));
  killSidecar(forgetful.sidecar.pid);
  await back;
  await eventually(shown, [{}, undefined]);
});

/** How many blocks of the client and of TinyBase run for a change, up to its echo. */
async function workOf(change) {
  const echo = new Promise((resolve) => after(room.on("state", resolve)));
  await profiler.post("Profiler.takePreciseCoverage");
  await Promise.all([change(), echo]);
  await settled();
  const { result } = await profiler.post("Profiler.takePreciseCoverage");
  const functions = result.filter(({ url }) => url.startsWith("file:")).flatMap((script) => script.functions);
  return functions.flatMap(({ ranges }) => ranges).reduce((sum, { count }) => sum + count, 0);
}

function assertFlat(small, large) {
  for (const [at, blocks] of large.entries()) assert.ok(blocks < 1.25 * small[at], `${blocks} blocks ran, and ${small[at]} with few keys`);
}

test("one cell of a table takes the same work among 10 rows and among 300", async () => {
  async function work(count) {
    const { store, prefix, saved, destroy } = await bind(room, `rows${count}/`);
    store.setTable("t", Object.fromEntries(range(count).map((n) => [`r${n}`, { a: 0, b: 0 }])));
    await saved();
    await room.state.set(`${prefix}t/r0/a`, "last");
    await eventually(() => store.getCell("t", "r0", "a"), "last");
    const own = await workOf(() => store.setCell("t", "r1", "a", 1) && saved());
    const outside = await workOf(() => room.state.set(`${prefix}t/r1/b`, 2));
    assert.deepEqual({ ...store.getRow("t", "r1") }, { a: 1, b: 2 });
    await destroy();
    return [own, outside];
  }
  assertFlat(await work(10), await work(300));
});

test("one key takes the same work among 10 stores of single keys and among 100", async () => {
  async function work(count) {
    const stores = range(count).map((n) => entryStore(room, `single${count}/${n}`));
    const ends = stores.map((store) => store.subscribe(() => {}));
    await eventually(() => stores.every((store) => store.getSnapshot().status === "ready"), true);
    const blocks = await workOf(() => room.state.set(`single${count}/1`, 1));
    assert.equal(stores[1].getSnapshot().data.value, 1);
    for (const end of ends) end();
    return [blocks];
  }
  assertFlat(await work(10), await work(100));
});
