/** Reads before the state has arrived, with real sidecars. Ada's upload is capped, so that Ben gets it slowly. */
import assert from "node:assert/strict";
import { after, test } from "node:test";

import { bury, cap } from "../testing/slow_state.mjs";
import { bind, eventually, groupOf, startNodes } from "../testing/tables.mjs";

const { nodes, close } = await startNodes(2);
after(close);
const [ada, ben] = nodes;
const CELLS = { label: { type: "string", default: "Other" }, cents: { type: "number", default: 0 } };

test("a newcomer neither reads nor writes a default in place of the group's value", async () => {
  const [hers] = await groupOf([ada]);
  await hers.state.setMany({ budget: 500, "db/t/food": true, "db/t/food/label": "Food", "db/t/food/cents": 1 });
  await bury(hers.state);
  await cap(ada, 16_384);
  const his = await ben.join(await hers.invite());
  await his.admitted();

  const stop = new AbortController();
  const cancelled = [his.state.get("budget", { signal: stop.signal }), his.state.list({ signal: stop.signal })].map((read) => assert.rejects(read));
  await his.state.set("own", 1);
  assert.equal(await his.state.get("own"), 1);
  stop.abort();
  await Promise.all(cancelled);

  await ben.setOffline(true);
  for (const read of [() => his.state.get("budget"), () => his.state.entry("budget"), () => his.state.list()]) {
    await assert.rejects(read, { kind: "not_caught_up", retryable: true, message: /partial: true/ });
  }
  assert.equal(await his.state.get("budget", { partial: true }), undefined);
  assert.deepEqual(await his.state.list({ prefix: "budget", partial: true }), []);
  assert.deepEqual((await his.state.watch({ prefix: "budget" }).next()).value, []);
  const table = await bind(his, "db/", CELLS);
  table.store.setCell("t", "food", "cents", 250);
  await table.saved();

  await cap(ada, 0);
  await ben.setOffline(false);
  await eventually(() => his.state.get("budget").catch(({ kind }) => kind), 500);
  await eventually(table.rows, { food: { label: "Food", cents: 250 } });
  assert.deepEqual(table.errors, []);
});

test("a linked laptop shows its account at once, and waits for the desktop's settings", async () => {
  await ada.account.create();
  await ada.account.settings.set("muted", ["eve"]);
  await bury(ada.account.settings);
  await cap(ada, 16_384);
  await ben.account.join(await ada.account.link());
  await eventually(async () => (await ben.account.get()).standing, "active");
  const muted = ben.account.settings.get("muted");
  assert.equal(await ben.account.settings.get("muted", { partial: true }), undefined);
  await cap(ada, 0);
  assert.deepEqual(await muted, ["eve"]);
});
