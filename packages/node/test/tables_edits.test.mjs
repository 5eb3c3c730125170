/** What the TinyBase binding makes of last cells, middleware, quick changes and large failures, with real sidecars. */
import assert from "node:assert/strict";
import { after, test } from "node:test";

import { createStore } from "tinybase/store";

import { hasKnownInternals } from "../tables/internals.mjs";
import { until } from "../testing/ports.mjs";
import { bind, eventually, groupOf, range, startNodes } from "../testing/tables.mjs";

const { nodes, close } = await startNodes(2);
after(close);
const [room, benRoom] = await groupOf(nodes);
const { createMiddleware } = await import("tinybase");
const LIKE = { type: "boolean" };
let prefixes = 0;
const fresh = (cells, store) => bind(room, `p${prefixes++}/`, cells, store);
const kinds = ({ errors }) => errors.map(({ kind }) => kind);
const stored = (one) => one.saved().then(one.stored);

test("taking back the last like keeps offline cells and those of a newer schema, and the row can be filled again", async () => {
  const ada = await fresh({ ada: LIKE, ben: LIKE });
  const ben = await bind(benRoom, ada.prefix);
  ben.store.setTable("t", { a: { ada: true }, b: { ada: true, newer: 1 } });
  await until(ada.store.hasTables);
  await nodes[1].setOffline(true);
  await ben.saved(ben.store.setCell("t", "a", "ben", true));
  ada.store.delCell("t", "a", "ada").delCell("t", "b", "ada");
  const keys = await stored(ada);
  await nodes[1].setOffline(false);
  assert.deepEqual(keys, { "t/a": true, "t/b": true, "t/b/newer": 1 });
  await eventually(ada.rows, { a: { ben: true } });
  ada.store.setCell("t", "b", "ada", true);
  await eventually(ben.rows, { a: { ben: true }, b: { ada: true, newer: 1 } });
  assert.deepEqual(ada.errors, []);
});

test("a last cell that is required cannot be deleted", async () => {
  const ada = await fresh({ x: { type: "number", required: true } });
  ada.store.setCell("t", "a", "x", 1).delCell("t", "a", "x");
  await assert.rejects(ada.saved(), { kind: "invalid" });
  assert.deepEqual(ada.rows(), { a: { x: 1 } });
});

test("delRow and its kin delete a row", async () => {
  const calls = [["delRow", "t", "a"], ["delTable", "t"], ["delTables"], ["setTable", "t", { b: { x: 1 } }], ["setContent", [{}, {}]], ["setJson", "[{},{}]"], ["applyChanges", [{ t: { a: undefined } }, {}, 1]]];
  for (const [method, ...args] of calls) {
    const ada = await fresh();
    ada.store.setCell("t", "a", "x", 1)[method](...args);
    assert.equal((await stored(ada))["t/a"], false, method);
  }
});

for (const entry of ["tinybase", "tinybase/middleware", "tinybase/with-schemas", "tinybase/middleware/with-schemas"]) {
  test(`deletions are told apart beside and after a middleware of ${entry}`, async () => {
    const create = (await import(entry)).createMiddleware;
    for (const isEarly of [true, false]) {
      const store = createStore();
      const guard = () => create(store).addWillDelRowCallback((_, id) => id !== "kept");
      const early = isEarly && guard();
      const ada = await fresh(null, store);
      const middleware = early || guard();
      store.setTable("t", Object.fromEntries(["a", "b", "c", "d", "kept"].map((id) => [id, { x: 1 }])));
      store.delRow("t", "kept").delRow("t", "a").delCell("t", "b", "x");
      store.transaction(() => {
        middleware.destroy();
        store.delRow("t", "c").delCell("t", "d", "x");
      });
      assert.deepEqual([await stored(ada), ada.errors], [{ "t/a": false, "t/b": true, "t/c": false, "t/d": true, "t/kept": true, "t/kept/x": 1 }, []]);
    }
  });
}

test("an earlier middleware of another copy of TinyBase keeps working, with a warning", async () => {
  const store = createStore();
  (await import("tinybase/min/middleware")).createMiddleware(store).addWillSetCellCallback(() => 2);
  const ada = await fresh(null, store);
  store.setTable("t", { a: { x: 1 }, b: { x: 1 } }).delRow("t", "b");
  assert.deepEqual([await stored(ada), kinds(ada)], [{ "t/a": true, "t/a/x": 2, "t/b": false }, ["unknown_middleware"]]);
});

test("others' changes bypass even a middleware that is older than the binding", async () => {
  const [ada, store] = [await fresh(), createStore()];
  const middleware = createMiddleware(store).addWillSetRowCallback((_, __, row) => ({ ...row, by: "ben" }));
  const ben = await bind(benRoom, ada.prefix, null, store);
  middleware.addWillSetCellCallback((_, __, cell, value) => (cell === "by" ? "ben" : value)).addWillSetValueCallback(() => "ben");
  for (const what of ["Row", "Cell", "Value"]) middleware[`addWillDel${what}Callback`](() => false);
  ada.store.setContent([{ t: { a: { by: "ada", x: 1 }, b: { x: 1 } } }, { by: "ada", x: 1 }]);
  await until(ben.store.hasValues);
  assert.deepEqual(ben.store.getContent(), ada.store.getContent());
  ada.store.delCell("t", "a", "x").delRow("t", "b").delValue("x");
  await eventually(ben.store.getContent, ada.store.getContent());
  ben.store.setRow("t", "c", { x: 1 });
  await eventually(ada.rows, { a: { by: "ada" }, c: { x: 1, by: "ben" } });
  assert.deepEqual(ben.errors, []);
});

test("a mutating listener that alters others' cells is reported once, and writes nothing", async () => {
  const ada = await fresh();
  const ben = await bind(benRoom, ada.prefix);
  ben.store.addRowListener("t", null, (store, table, id) => store.setCell(table, id, "by", "ben"), true);
  for (const [id, row, expected] of [["a", { x: 1 }, []], ["b", { by: "ada" }, ["altered"]], ["c", { by: "ada" }, ["altered"]]]) {
    ada.store.setRow("t", id, row);
    await until(() => ben.store.hasRow("t", id));
    assert.deepEqual([await stored(ben), kinds(ben)], [await ada.stored(), expected]);
  }
});

test("what a listener writes in response bypasses the middleware, or is reported if that is older than the binding", async () => {
  for (const [isEarly, by, expected] of [[false, "ada", []], [true, "ben", ["altered"]]]) {
    const [ada, store] = [await fresh(), createStore()];
    const stamp = () => createMiddleware(store).addWillSetRowCallback((_, __, row) => ({ ...row, by: "ben" }));
    if (isEarly) stamp();
    const ben = await bind(benRoom, ada.prefix, null, store);
    if (!isEarly) stamp();
    store.addCellListener("t", null, "x", (_, table, id) => store.setCell(table, id, "seen", true), true);
    ada.store.setRow("t", "a", { x: 1, by: "ada" });
    await until(store.hasTables);
    assert.deepEqual([ben.rows(), kinds(ben), await stored(ben)], [{ a: { x: 1, by, seen: true } }, expected, await ada.stored()]);
  }
});

const QUICK = {
  "a drag": (store, n) => store.setPartialRow("t", "a", { x: Math.ceil(n / 2), y: Math.floor(n / 3) }),
  "a drag that sets x and y in turns": (store, n) => store.setCell("t", "a", "x", n).setCell("t", "a", "y", n),
  "typing a number": (store, n) => store.setCell("t", "a", "x", Number("1250".slice(0, n))),
};
for (const [name, move] of Object.entries(QUICK)) {
  test(`${name} is one step, and keeps the steps before it`, async (t) => {
    const ada = await fresh();
    let now = Date.now();
    t.mock.method(Date, "now", () => now);
    ada.store.setRow("t", "a", { x: 0, y: 0 });
    for (const n of range(150)) {
      move(ada.store, n + 1);
      now += 16;
    }
    const moved = ada.rows();
    assert.deepEqual([ada.undo(), ada.rows(), ada.undo(), ada.rows()], [true, { a: { x: 0, y: 0 } }, true, {}]);
    assert.deepEqual([ada.redo(), ada.redo(), ada.rows()], [true, true, moved]);
    await ada.saved();
  });
}

test("quick changes of other cells, and a deletion, are steps of their own", async () => {
  const ada = await fresh();
  ada.store.setRow("t", "a", { x: 0 }).setCell("t", "a", "x", 1).setCell("t", "a", "y", 1).delRow("t", "a");
  assert.equal(range(9).filter(ada.undo).length, 4);
});

test("canUndo and canRedo say what undo and redo would do", async () => {
  const ada = await fresh();
  const can = () => [ada.canUndo(), ada.canRedo()];
  ada.store.setValue("back", 1).delValue("back");
  assert.deepEqual([can(), ada.undo()], [[false, false], false]);
  ada.store.setValue("x", 1);
  assert.deepEqual([can(), ada.undo(), can(), ada.redo(), can()], [[true, false], true, [false, true], true, [true, false]]);
  await ada.saved();
  await room.state.set(`${ada.prefix}x`, 2);
  await eventually(can, [false, false]);
  ada.store.setValue("x", 3);
  await ada.destroy();
  assert.deepEqual(can(), [false, false]);
});

test("a failed transaction of many writes is reported once, with all that was lost", async () => {
  const reader = await bind(benRoom, room.state.mine);
  reader.store.setTable("t", Object.fromEntries(range(130).map((n) => [`r${n}`, { x: n }])));
  await assert.rejects(reader.saved());
  assert.deepEqual([reader.errors.map(({ changes }) => changes.length), reader.rows()], [[260], {}]);
});

test("a TinyBase that has moved its private functions is noticed before it gets any data", () => {
  assert.equal(hasKnownInternals(createStore()), true);
  for (const move of [(inner) => inner.shift(), (inner) => inner.unshift(() => {}), (inner) => inner.splice(0)]) {
    const store = createStore();
    move(store._);
    assert.equal(hasKnownInternals(store), false);
  }
});
