/** Watchers, stores, hooks and tables follow the hiding of a person's keys, with real sidecars. */
import "../testing/dom.mjs";

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { createElement } from "react";
import { createRoot } from "react-dom/client";

import { serve } from "../bridge.mjs";
import { connect } from "../page.mjs";
import { useEntries, useEntry, useName } from "../react.mjs";
import { entriesStore, entryStore, nameStore } from "../stores.mjs";
import { bind, eventually, groupOf, range, startNodes } from "../testing/tables.mjs";

const { nodes, close } = await startNodes(2);
after(close);

function watched(t, room) {
  const loop = room.state.watch();
  let latest = [];
  t.after(() => loop.return());
  void (async () => {
    for await (latest of loop);
  })().catch(() => (latest = undefined)); // A page's loop fails when its port closes.
  return () => latest;
}

function stored(t, store) {
  t.after(store.subscribe(() => {}));
  return () => store.getSnapshot().data;
}

function hooked(t, useHook, ...args) {
  const root = createRoot(document.createElement("div"));
  let latest;
  root.render(createElement(() => void (latest = useHook(...args).data)));
  t.after(() => root.unmount());
  return () => latest;
}

async function inPage(t, node, { id }) {
  const { port1, port2 } = new MessageChannel();
  const served = serve(node, port1, { permissions: ["default", "talk"] });
  t.after(() => served.close().then(() => port1.close()));
  return (await (await connect(port2)).remembered()).find((one) => one.id === id);
}

test("every view loses a hidden person's keys, and gets them back", { timeout: 180_000 }, async (t) => {
  const [ada, sam] = await groupOf(nodes);
  const { person, state } = sam;
  const [avatar, MANY] = [`${state.mine}avatar`, 1024]; // more than one page
  await Promise.all(nodes.map((node) => node.remembered({ names: true })));
  await sam.setName("Buy now");
  await state.setMany({ title: "Club", [avatar]: "pills" });
  for (const batch of range(MANY / 256)) await state.setMany(range(256).map((n) => [`${state.mine}${batch}-${n}`, n]));
  const his = await bind(sam, `${state.mine}db/`);
  his.store.setRow("t", "a", { status: "pills" });
  await his.saved();
  const tableKeys = Object.keys(await his.stored()).length;
  await his.destroy();
  const table = await bind(ada, his.prefix);
  t.after(table.destroy);

  const lists = [watched(t, ada), watched(t, await inPage(t, nodes[0], ada)), stored(t, entriesStore(ada)), hooked(t, useEntries, ada)];
  const entries = [stored(t, entryStore(ada, avatar)), hooked(t, useEntry, ada, avatar)];
  const names = [stored(t, nameStore(ada, person)), hooked(t, useName, ada, person)];
  const views = () => [lists.map((read) => read()?.length), entries.map((read) => read()?.value), names.map((read) => read()), table.rows()];
  const all = (count, value, name, rows) => [lists.map(() => count), entries.map(() => value), names.map(() => name), rows];
  const shown = all(2 + MANY + tableKeys, "pills", "Buy now", { a: { status: "pills" } });
  await eventually(views, shown);

  for (const _ of range(2)) {
    await ada.remove(person, { hideMessages: true });
    assert.equal(await ada.state.get(avatar), undefined);
    await eventually(views, all(1, undefined, null, {}));
    await ada.unhide(person);
    await eventually(views, shown);
  }
  assert.deepEqual(table.errors, []);
});
