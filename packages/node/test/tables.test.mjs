/** The TinyBase binding, with real sidecars. */
import assert from "node:assert/strict";
import { after, test } from "node:test";

import { createStore } from "tinybase/store";

import { userMessage } from "../page/user_message.mjs";
import { until } from "../testing/ports.mjs";
import { killSidecar } from "../testing/real_sidecar.mjs";
import { bind, eventually, groupOf, range, startNodes } from "../testing/tables.mjs";
import { bindStore } from "../tinybase.mjs";

const { nodes, close } = await startNodes(2);
after(close);
const [room, benRoom] = await groupOf(nodes);
const OLD = { title: { type: "string", required: true }, cents: { type: "number", default: 0 } };
const NEW = { ...OLD, tag: { type: "string", default: "none" } };
let prefixes = 0;
const fresh = (cells) => bind(room, `p${prefixes++}/`, cells);
const put = (where, { prefix }, values) => where.state.setMany(Object.entries(values).map(([key, value]) => [prefix + key, value]));
const cellsOf = (count) => Object.fromEntries(range(count).map((n) => [`c${n}`, n]));

async function pair(rows, hers, his) {
  const ada = await fresh(hers);
  const ben = await bind(benRoom, ada.prefix, his);
  ada.store.setTable("t", rows);
  await until(() => ben.store.hasTables());
  return [ada, ben];
}

test("a store without a schema leaves out each cell that TinyBase reserves, also among simple ones", async () => {
  const ada = await fresh();
  await put(benRoom, ada, { "t/a": true, "t/a/x": '\ufffd{"y":1}', "t/a/y": 1, "t/b": true, "t/b/x": "\ufffc", "t/b/y": "z", "t/c": true, "t/c/__proto__": false });
  await until(() => ada.store.hasTables());
  assert.equal(ada.store.getTablesJson(), '{"t":{"a":{"y":1},"b":{"y":"z"},"c":{"__proto__":false}}}');
  assert.deepEqual(ada.errors, []);
});

test("a write that a ruling forbids is rolled back, and its error names the ruling", async () => {
  const [, ben] = await pair({ a: { title: "Milk" } });
  await room.setAdminsOnly();
  await until(() => benRoom.ruling);
  ben.store.setCell("t", "a", "title", "Beer");
  await assert.rejects(ben.saved(), { kind: "not_permitted" });
  await eventually(ben.rows, { a: { title: "Milk" } });
  assert.deepEqual(ben.errors.map(userMessage), ["Only admins can post in this group."]);
  await room.setAdminsOnly(false);
  await until(() => !benRoom.ruling);
});

test("edits of different cells merge, a deletion wins, and only a sweep after 30 days erases what is left", async (t) => {
  const [ada, ben] = await pair({ a: { title: "Milk", tag: "food" }, b: { title: "Rice" } }, NEW, OLD);
  await nodes[1].setOffline(true);
  ada.store.setCell("t", "a", "cents", 5).delRow("t", "b");
  await ada.saved();
  const { time } = await room.state.entry(`${ada.prefix}t/b`);
  await until(() => Date.now() > time + 1);
  ben.store.setRow("t", "a", { title: "Oat milk" }).setCell("t", "b", "title", "late");
  await ben.saved();
  await nodes[1].setOffline(false);
  await eventually(ada.rows, { a: { title: "Oat milk", cents: 5, tag: "food" } });
  await eventually(ben.rows, { a: { title: "Oat milk", cents: 5 } });
  const kept = { "t/a": true, "t/a/title": "Oat milk", "t/a/cents": 5, "t/a/tag": "food", "t/b": false };
  assert.deepEqual(await ada.stored(), { ...kept, "t/b/title": "late" });
  for (const [ms, count] of [[-1, 0], [0, 1], [1, 0]]) {
    const now = t.mock.method(Date, "now", () => time + 30 * 86_400_000 + ms);
    assert.equal(ada.sweep(), count);
    now.mock.restore();
  }
  await eventually(ben.stored, kept);
});

test("loading, schemas and defaults write nothing, and an older app deletes and restores unknown cells", async () => {
  const keys = { "t/a": true, "t/a/title": "Milk", "t/a/cents": "five", "t/a/tag": "food", "u/a": true, "u/a/x": 1 };
  await put(room, { prefix: "old/" }, keys);
  const before = await room.state.list({ prefix: "old/" });
  const ada = await bind(room, "old/", OLD);
  ada.store.setSchema({ t: NEW }, { currency: { type: "string", default: "EUR" } });
  await eventually(ada.rows, { a: { title: "Milk", cents: 0, tag: "food" } });
  ada.store.setTablesSchema({ t: OLD });
  await ada.saved();
  assert.deepEqual(await room.state.list({ prefix: "old/" }), before);
  ada.store.delTables();
  await eventually(ada.stored, { "t/a": false, "u/a": true, "u/a/x": 1 });
  ada.undo();
  await eventually(ada.stored, keys);
});

test("any id travels, and malformed keys and values are left out", async () => {
  const [ada, ben] = await pair({ a: { x: 1 } });
  for (const id of ["__proto__", "constructor", "", "a/b%2F\n\u0085", "🍎"]) ada.store.setCell(id, id, id, { [id]: [null] }).setValue(id, false);
  await ada.saved();
  await eventually(ben.store.getContent, ada.store.getContent());
  assert.deepEqual([ben.store.getTableIds().length, (await ben.stored())["a%2Fb%252F%0A%C2%85"]], [6, false]);
  const deep = { topic_id: room.id, key: `${ada.prefix}u/a/deep`, value_b64: btoa("[".repeat(1500) + "]".repeat(1500)) };
  await nodes[1].call("state.set", deep);
  await put(benRoom, ada, { "t/%": true, "t/%61/x": 2, "t/a/x/y": 3, "t/b": "true", "t/b/x": 1, "t/c/x": 1, "t/d": true, "t/a/bytes": new Uint8Array(1), "t/a/odd": "\ufffd{", "t/a/y": 2, "u/a": true });
  await eventually(ada.rows, { a: { x: 1, y: 2 } });
  assert.deepEqual([ada.errors, Object.keys(Object.prototype)], [[], []]);
});

const REFUSED = [
  ["row_id", "addRow", (store) => store.addRow("t", { title: "x" })],
  ["row_deleted", "a deleted row", (store) => store.setRow("t", "gone", { title: "x" })],
  ["row_hidden", "a hidden row", (store) => store.setRow("t", "hidden", { title: "x" })],
  ["invalid", "a wrong type", (store) => store.setCell("t", "a", "cents", "x")],
  ["invalid", "a missing cell", (store) => store.delCell("t", "a", "title")],
  ["invalid_params", "a long id", (store) => store.setRow("t", "x".repeat(1024), { title: "x" })],
  [undefined, "half a surrogate pair", (store) => store.setRow("t", "\ud800", { title: "x" })],
];
for (const [kind, name, change] of REFUSED) {
  test(`${name} rolls back its whole transaction, and no other`, async () => {
    const ada = await fresh(OLD);
    const keys = { "t/a": true, "t/a/title": "Milk", "t/a/cents": 5, "t/gone": false, "t/hidden": true, "t/hidden/title": 7 };
    await put(room, ada, keys);
    await until(ada.store.hasTables);
    ada.store.setValue("before", 1).transaction(() => change(ada.store.setRow("t", "with", { title: "x" })));
    ada.store.setValue("after", 1);
    await Promise.all([assert.rejects(ada.saved(), { kind }), assert.rejects(ada.saved(), { kind })]);
    await ada.saved();
    assert.deepEqual([ada.rows(), await ada.stored(), ada.errors.length], [{ a: { title: "Milk", cents: 5 } }, { ...keys, before: 1, after: 1 }, 1]);
  });
}

test("edits that follow a failed creation store nothing", async () => {
  const ada = await fresh();
  const keys = { "t/hidden": true, "t/hidden/x": new Uint8Array(1), loaded: 1 };
  await put(room, ada, keys);
  await until(ada.store.hasValues);
  ada.store.setCell("t", "a", "x".repeat(1024), 1).setCell("t", "a", "y", 1);
  ada.store.setCell("t", "hidden", "x", 1).setCell("t", "hidden", "x", 2).delRow("t", "hidden");
  await assert.rejects(ada.saved());
  assert.deepEqual([ada.rows(), await ada.stored()], [{}, keys]);
});

const FULL_ROWS = {
  cells: (more) => cellsOf(255 + more),
  "bytes of values": (more) => Object.fromEntries(range(128).map((n) => [`c${n}`, "é".repeat(1000) + "x".repeat(n ? 46 : 42 + more)])),
  "bytes of keys": (more, home) => Object.fromEntries(range(64).map((n) => [`c${n}`.padEnd(1023 - home.length + (n ? 0 : more - home.length)), 1])),
};
for (const [name, rowOf] of Object.entries(FULL_ROWS)) {
  test(`a row holds as many ${name} as a write`, async () => {
    const ada = await fresh();
    for (const [id, more] of [["a", -1], ["b", 0], ["c", 1]]) ada.store.setRow("t", id, rowOf(more, `${ada.prefix}t/${id}`));
    ada.store.setCell("t", "b", "more", 1);
    await assert.rejects(ada.saved());
    assert.deepEqual([ada.store.getRowIds("t"), ada.errors.map(({ kind }) => kind)], [["a", "b"], ["row_too_large", "row_too_large"]]);
  });
}

test("a transaction is atomic up to 256 keys, and is then split between rows", async () => {
  for (const [keys, stored] of [[255, 0], [256, 0], [257, 254]]) {
    const ada = await fresh();
    ada.store.setTable("t", { a: cellsOf(keys - 4), b: { x: 1, ["x".repeat(1024)]: 1 } });
    await assert.rejects(ada.saved(), { kind: "invalid_params" });
    assert.equal(Object.keys(await ada.stored()).length, stored);
  }
});

test("a row that others have made too large can be edited and deleted", async () => {
  const ada = await fresh();
  ada.store.setRow("t", "a", cellsOf(255));
  await put(room, ada, { "t/a/more": 1 });
  await until(() => ada.store.hasCell("t", "a", "more"));
  ada.store.setCell("t", "a", "more", 2).delRow("t", "a");
  await ada.saved();
  assert.deepEqual(await ada.stored(), { "t/a": false });
});

test("undo and redo keep what others have written since", async () => {
  const [ada, ben] = await pair({ a: { x: 1, y: 1 }, b: { x: 1 } });
  ada.store.setRow("t", "a", { x: 2, y: 2 });
  await until(() => ben.rows().a.y === 2);
  ben.store.setCell("t", "a", "y", 3);
  await until(() => ada.rows().a.y === 3);
  const [a, b] = [{ x: 1, y: 3 }, { x: 1 }];
  const last = { a: { x: 2, y: 3 }, b };
  for (const [way, ...expected] of [["undo", true, { a, b }], ["undo", true, { a }], ["undo", false, { a }], ["redo", true, { a, b }], ["redo", true, last], ["redo", false, last]]) {
    assert.deepEqual([ada[way](), ada.rows()], expected);
    await eventually(ben.rows, ada.rows());
  }
});

test("typing with pauses under a second is one step, and 100 steps are kept", async (t) => {
  const ada = await fresh();
  let now = Date.now();
  t.mock.method(Date, "now", () => now);
  const countSteps = () => range(200).filter(ada.undo).length;
  for (const [pauseMs, steps] of [[999, 1], [1000, 3], [1001, 3]]) {
    for (const text of ["o", "oa", "oat"]) {
      ada.store.setValue("text", text);
      now += pauseMs;
    }
    assert.deepEqual([countSteps(), ada.store.hasValues()], [steps, false]);
  }
  for (const count of [99, 100, 101]) {
    for (const n of range(count)) ada.store.setValue(`n${n}`, count);
    assert.equal(countSteps(), Math.min(count, 100));
  }
});

test("what arrives during an open transaction does not become an own change", async () => {
  const ada = await fresh();
  const other = await bind(room, ada.prefix);
  ada.store.startTransaction().setValue("own", 1);
  await put(benRoom, ada, { theirs: 1 });
  await until(other.store.hasValues);
  ada.store.finishTransaction();
  ada.undo();
  await ada.saved();
  assert.deepEqual([{ ...ada.store.getValues() }, await ada.stored()], [{ theirs: 1 }, { theirs: 1 }]);
});

test("only an empty store is bound, and only once", async () => {
  for (const store of [createStore().setCell("t", "a", "x", 1), createStore().setValue("x", 1), (await fresh()).store]) await assert.rejects(bindStore(store, room), TypeError);
  await assert.rejects(bindStore(createStore(), room, { prefix: "db" }), TypeError);
  const store = createStore().setValuesSchema({ x: { type: "number", default: 1 } });
  const early = bindStore(store, room);
  store.setValue("x", 2);
  await assert.rejects(early, TypeError);
  await (await bindStore(store.delValues(), room)).destroy();
  assert.deepEqual(await room.state.list({ prefix: "db" }), []);
  await assert.rejects(bind(await nodes[0].join("no state")), { kind: "mode_mismatch" });
});

test("destroy stores what is pending, and nothing after it", async () => {
  const ada = await fresh();
  ada.store.setTable("t", { a: cellsOf(200), b: cellsOf(200) });
  const destroyed = ada.destroy();
  ada.store.delTables();
  assert.equal(ada.undo(), false);
  await destroyed;
  assert.deepEqual([Object.keys(await ada.stored()).length, ada.rows()], [402, {}]);
});

test("a store that is bound before its member is let in fills afterwards", async () => {
  const hers = await nodes[0].create("Later");
  (await bind(hers)).store.setCell("t", "a", "x", 1);
  await nodes[1].setOffline(true);
  const ben = await bind(await nodes[1].join(await hers.invite())).finally(() => nodes[1].setOffline(false));
  await eventually(ben.rows, { a: { x: 1 } });
});

test("a member who may only read, was removed or has left gets a rollback", async () => {
  const [hers, his] = await groupOf(nodes);
  const [ada, reader, ben] = await Promise.all([bind(hers, hers.state.mine), bind(his, hers.state.mine), bind(his)]);
  for (const { store } of [ada, ben]) store.setCell("t", "a", "x", 1);
  await Promise.all([until(reader.store.hasTables), ben.saved()]);
  async function isRefused(one) {
    one.store.setCell("t", "a", "x", 2);
    await assert.rejects(one.saved(), { changes: [["t/a/x", 2]] });
    assert.deepEqual(one.rows(), { a: { x: 1 } });
  }
  await isRefused(reader);
  await hers.remove(his.person);
  await until(() => his.standing === "removed");
  await isRefused(ben);
  await hers.leave({ discard: true });
  await isRefused(ada);
  await assert.rejects(bind(hers), { kind: "closed" });
});

test("a sidecar that is killed among writes loses none, and the store never goes back", async () => {
  const alone = await nodes[1].create("Alone");
  const ada = await bind(alone);
  const remove = alone.on("state", () => {
    remove();
    killSidecar(nodes[1].sidecar.pid);
  });
  ada.store.setTable("t", Object.fromEntries(range(6).map((n) => [`r${n}`, cellsOf(199)])));
  const changes = [];
  ada.store.addCellListener(null, null, null, (_, ...change) => changes.push(change.slice(0, 4)));
  await ada.saved();
  await put(alone, ada, { "t/r0/c0": "later" });
  await eventually(() => changes, [["t", "r0", "c0", "later"]]);
  assert.equal(Object.keys(await ada.stored()).length, 1200);
});
