/** Writes that still wait in the client count as unsent, and every ending waits for them. With real sidecars. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { after, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { STALL_MS } from "../backlog.mjs";
import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { connect } from "../page.mjs";
import { syncStore } from "../stores.mjs";
import { until } from "../testing/ports.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";
import { bind, config, groupOf, range, startNodes } from "../testing/tables.mjs";

const ROWS = 500;
const { nodes, folder, close } = await startNodes(2);
after(close);
const [ada, ben] = await groupOf(nodes);
const countOf = async (room, prefix) => (await room.state.list({ prefix })).filter(({ value }) => value === true).length;
const open = (name, more) => Kukuri.open({ app: "test", dataDir: join(folder, name), config, command, env, ...more });

function fill({ store }) {
  for (const n of range(ROWS)) store.setRow("t", `r${n}`, { a: n });
}

test("the rows of a binding are at the other member when synced says sent", async () => {
  const table = await bind(ada, "sent/");
  await ada.synced({ sent: true });
  fill(table);
  assert.equal((await ada.synced({ sent: true })).unsent, false);
  assert.equal(await countOf(ben, "sent/"), ROWS);
});

test("a write that waits is unsent, at once in the store and also at a time-out", async (t) => {
  await ada.synced({ sent: true });
  const store = syncStore(ada);
  t.after(store.subscribe(() => {}));
  await until(() => store.getSnapshot().data?.unsent === false);
  let end;
  ada.waitUntil(new Promise((resolve) => (end = resolve)));
  await nextTurn();
  assert.equal(store.getSnapshot().data.unsent, true);
  for (const sent of [false, true]) assert.equal((await ada.synced({ sent, timeoutMs: 5 })).unsent, true);
  const waiting = ada.synced({ sent: true, timeoutMs: Infinity });
  end();
  assert.equal((await waiting).unsent, false);
  await until(() => store.getSnapshot().data.unsent === false);
});

test("closing the node stores the rows, values and messages that nobody has awaited", async (t) => {
  const node = await open("closing");
  const room = await node.create("Closing");
  const table = await bind(room);
  fill(table);
  const writes = range(10).flatMap((n) => [room.state.set(`v/${n}`, true), room.send(n)]);
  await Promise.all([node.close(), ...writes]);
  const again = await open("closing");
  t.after(() => again.close());
  const [kept] = await again.remembered();
  assert.deepEqual([await countOf(kept, "db/"), await countOf(kept, "v/"), await kept.count(), table.errors], [ROWS, 10, 10, []]);
});

test("closing a room or a page waits for its rows, and so does going offline", async (t) => {
  const own = await nodes[0].create("Own");
  const { port1, port2 } = new MessageChannel();
  const served = serve(nodes[0], port1, { permissions: ["default", "talk"] });
  t.after(() => served.close().then(() => port1.close()));
  const page = await connect(port2);
  const inPage = async () => (await page.remembered()).find(({ id }) => id === own.id);

  const room = await inPage();
  fill(await bind(room, "room/"));
  await room[Symbol.asyncDispose]();
  fill(await bind(await inPage(), "page/"));
  await page.close();
  assert.deepEqual([await countOf(own, "room/"), await countOf(own, "page/")], [ROWS, ROWS]);

  const table = await bind(own);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  fill(table);
  const ends = [];
  await Promise.all([table.saved().then(() => ends.push("saved")), nodes[0].setOffline(true).then(() => ends.push("offline"))]);
  await nodes[0].setOffline(false);
  assert.deepEqual(ends, ["saved", "offline"]);
});

test("closing gives up on a dead sidecar, and tells of the lost rows", async (t) => {
  let onDown;
  const down = new Promise((resolve) => (onDown = resolve));
  const node = await open("dead", { firstPauseMs: 600_000, onDown });
  const table = await bind(await node.create("Dead"));
  killSidecar(node.sidecar.pid);
  await down;
  t.mock.timers.enable({ apis: ["setTimeout"] });
  table.store.setRow("t", "lost", { a: 1 });
  const saved = assert.rejects(table.saved());
  const closed = node.close();
  t.mock.timers.tick(STALL_MS - 1);
  await nextTurn();
  assert.equal(node.sidecar.state.phase, "waiting");
  const warned = once(process, "warning");
  t.mock.timers.tick(1);
  await Promise.all([closed, saved]);
  assert.match((await warned)[0].message, /last writes may be lost/);
  assert.equal(table.errors.length, 1);
});
