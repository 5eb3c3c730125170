/** Three members with two versions of a schema edit, delete, undo and go offline. SEED repeats the choices, and an even one adds middleware and mutating listeners. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, test } from "node:test";
import { isDeepStrictEqual } from "node:util";

import { createMiddleware } from "tinybase/middleware";

import { until } from "../testing/ports.mjs";
import { bind, eventually, groupOf, range, startNodes } from "../testing/tables.mjs";

const FIRST = Number(process.env.SEED ?? 1);
const OWN = ["ada", "ben", "cy"]; // Each member edits one cell alone, and all edit "shared".
const NEW = ["shared", ...OWN];
const KNOWN = [NEW.slice(0, 3), NEW, NEW].map((cells) => [...cells, "by", "double"]);
const { nodes, close } = await startNodes(3);
after(close);
const rooms = await groupOf(nodes);

for (const seed of range(Number(process.env.SEEDS ?? 2)).map((n) => FIRST + n)) {
  test(`all agree, rows are whole and no edit is lost, with SEED=${seed}`, async () => {
    let turn = 0;
    const pick = (items) => items[createHash("sha256").update(`${seed} ${turn++}`).digest().readUInt32BE() % items.length];
    const rowOf = (n, valueOf) => Object.fromEntries(KNOWN[n].map((cell) => [cell, valueOf(cell)]));
    const members = await Promise.all(rooms.map((room, n) => bind(room, `${seed}/`, rowOf(n, () => ({ type: "number", default: -1 })))));
    const hasRules = seed % 2 === 0;
    const middlewares = (hasRules ? members : []).map(({ store }, n) => {
      store.addCellListener("t", null, "shared", (_, table, id, __, value) => value === undefined || store.setCell(table, id, "double", 2 * value), true);
      return createMiddleware(store).addWillSetRowCallback((_, __, row) => ({ ...row, by: n })).addWillSetCellCallback((_, __, cell, value) => (cell === "by" ? n : value));
    });
    const [created, deleted, edited] = [new Map(), new Set(), new Map()];
    const rewritten = new Set(); // the rows that were deleted or restored since the last meeting

    for (const step of range(200)) {
      const n = pick([0, 1, 2]);
      const { store, rows, undo, redo, saved } = members[n];
      if (step % 50 === 0) await nodes[n].setOffline(true);
      if (step === 100) middlewares[0]?.destroy();
      const before = rows();
      const id = pick(Object.keys(before).sort());
      const create = () => store.setRow("t", `r${step}`, rowOf(n, () => step)) && created.set(`r${step}`, n);
      const edit = () => store.setCell("t", pick(Object.keys(before).sort().slice(0, 4)), pick([OWN[n], OWN[n], "shared"]), step);
      (id ? pick([create, create, edit, edit, edit, edit, edit, edit, undo, undo, redo, () => store.delRow("t", id)]) : create)();
      const now = rows();
      for (const one of created.keys()) if (one !== `r${step}` && one in before !== one in now) rewritten.add(one);
      for (const [one, row] of Object.entries(before)) {
        if (!now[one]) deleted.add(one);
        else if (now[one][OWN[n]] !== row[OWN[n]]) edited.set(`t/${one}/${OWN[n]}`, now[one][OWN[n]]);
      }
      if (pick([true, false])) await saved();
      if (pick(range(20)) === 0) await nodes[n].setOffline(pick([true, false]));
      if (step % 50 === 49) await meet();
    }

    async function meet() {
      await Promise.all([...members.map(({ saved }) => saved()), ...nodes.map((node) => node.setOffline(false))]);
      const list = async (room) => (await room.state.list({ prefix: `${seed}/` })).map(({ key, value, time }) => [key, value, time]);
      await until(async () => (await Promise.all(rooms.map(list))).every((one, _, [first]) => isDeepStrictEqual(one, first)));
      await check();
    }

    async function check() {
      const keys = await members[0].stored();
      const alive = [...created.keys()].filter((id) => keys[`t/${id}`]);
      for (const [n, { rows }] of members.entries()) await eventually(rows, Object.fromEntries(alive.map((id) => [id, rowOf(n, (cell) => keys[`t/${id}/${cell}`] ?? -1)])));
      for (const id of alive) for (const cell of KNOWN[created.get(id)]) assert.ok(`t/${id}/${cell}` in keys, `${id} lacks ${cell}`);
      if (hasRules) for (const id of alive) assert.equal(keys[`t/${id}/double`], 2 * keys[`t/${id}/shared`], id);
      for (const id of deleted) if (!(id in members[0].rows())) assert.equal(keys[`t/${id}`], false, id);
      for (const id of created.keys()) assert.ok(deleted.has(id) || alive.includes(id), `${id} is lost`);
      // A deletion writes every cell, so it is no edit of a different one.
      for (const [key, value] of edited) if (!rewritten.has(key.split("/")[1])) assert.equal(keys[key] ?? -1, value, key);
      edited.clear();
      rewritten.clear();
    }

    await Promise.all(members.map(({ destroy }) => destroy()));
  });
}
