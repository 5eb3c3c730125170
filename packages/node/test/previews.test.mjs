/** A preview changes nothing, in Node and in a page. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { connect } from "../page.mjs";
import { accountStore } from "../stores.mjs";
import { config, groupOf } from "../testing/nodes.mjs";
import { until } from "../testing/ports.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const REFUSED = { kind: "not_allowed" };
const folder = await mkdtemp(join(tmpdir(), "previews-"));
const open = (name) => Kukuri.open({ app: "test", dataDir: join(folder, name), config, command, env, firstPauseMs: 10 });
const [host, friend] = await Promise.all([open("host"), open("friend")]);
after(() => Promise.all([host.close(), friend.close()]).then(() => rm(folder, { recursive: true })));

function page(t, ...permissions) {
  const { port1, port2 } = new MessageChannel();
  const served = serve(host, port1, { permissions: ["default", ...permissions] });
  t.after(() => served.close().then(() => port1.close()));
  return connect(port2);
}

const roomOf = async (node, { id }) => (await node.remembered()).find((one) => one.id === id);
const rolesIn = async ({ id }) => (await host.call("group.members", { topic_id: id })).people.map(({ role }) => role).sort();

async function crash(room) {
  const rejoined = new Promise((resolve) => room.on("rejoin", resolve));
  killSidecar(host.sidecar.pid);
  await rejoined;
}

/** Returns the owner's and an admin's room. The admin has an open invitation. */
async function club() {
  const [ada, ben] = await groupOf([host, friend]);
  await ada.setRole(ben.person, "admin");
  await until(() => ben.role === "admin");
  await ben.invite({ uses: 50 });
  await until(async () => (await ada.invitations()).some(({ uses }) => uses === 50));
  return [ada, ben];
}

test("previews give the notes of the acts, and every window keeps its room", LIMIT, async (t) => {
  const [ada, ben] = await club();
  const shown = await roomOf(await page(t, "talk", "group.remove", "group.set_role"), ada);
  const loops = [ada, shown].map((room) => room.messages());
  const preview = async (room) => [await room.previewLeave(), await room.previewRemove(ben.person), await room.previewSetRole(ben.person, "member")];
  const [leaving, removing, demoting] = await preview(shown);
  assert.match(leaving.note, /owner/);
  for (const { note } of [removing, demoting]) assert.match(note, /invitation/);
  assert.deepEqual(await preview(ada), [leaving, removing, demoting]);
  assert.deepEqual([ada.note, shown.note], [null, null]);
  await assert.rejects(ada.previewRemove(ben.person, { device: true }), /previewRemove has no option/);

  await ben.send("still here");
  for (const loop of loops) assert.equal((await loop.next()).value.data, "still here");
  assert.deepEqual(await shown.setRole(ben.person, "admin"), { note: null, notes: [] });
  assert.deepEqual(await shown.setRole(ben.person, "member"), demoting);

  await preview(ada);
  await crash(ada);
  assert.deepEqual([await rolesIn(ada), await ada.count(), await shown.count()], [["member", "owner"], 1, 1]);
  assert.match((await ada.leave({ discard: true })).note, /admin/);
  assert.deepEqual(await ada.leave({ discard: true }), { note: null, notes: [] });
  await assert.rejects(ada.previewLeave(), /was left/);
});

test("a preview of leaving counts a write that is still on its way", LIMIT, async () => {
  const room = await host.join("late write", { history: "forever" });
  assert.deepEqual(await room.previewLeave(), { note: null, notes: [], reasons: [] });
  room.waitUntil(sleep(100).then(() => room.send("late")));
  assert.match((await room.previewLeave()).note, /\w/);
  await room.leave({ discard: true });
});

test("a preview does not bring back a room that another window has left", LIMIT, async () => {
  const room = await host.join("plain");
  assert.deepEqual(await room.previewLeave(), { note: null, notes: [], reasons: [] });
  await host.call("topic.leave", { topic_id: room.id });
  assert.deepEqual(await room.previewLeave(), { note: null, notes: [], reasons: [] });
  assert.deepEqual((await host.call("topic.list", { topic_ids: [room.id] })).topics, []);
  await room.leave({ discard: true });
});

test("a dry run needs the permission of the act, and a misspelt one is refused", LIMIT, async (t) => {
  const { id: topic_id, person: endpoint_id } = await host.create("guarded");
  const reader = await page(t);
  for (const method of ["topic.leave", "group.remove", "group.set_role", "account.remove", "account.leave"]) {
    await assert.rejects(reader.call(method, { topic_id, endpoint_id, dry_run: true }), REFUSED);
  }
  const window = await page(t, "talk", "group.remove", "group.set_role");
  await assert.rejects(window.call("group.export", { topic_id }), REFUSED);
  await assert.rejects(window.call("topic.leave", { topic_id, remove_blobs: true, dry_run: true }), REFUSED);
  for (const wrong of [{ dryRun: true }, { "dry-run": true }, { dry_run: "true" }, { dry_run: 1 }]) {
    await assert.rejects(window.call("topic.leave", { topic_id, ...wrong }), { kind: "invalid_params" });
  }
  assert.deepEqual(await rolesIn({ id: topic_id }), ["owner"]);
  // A null counts as left out, so this is the act.
  await assert.rejects(reader.call("topic.leave", { topic_id, dry_run: null }), REFUSED);
  assert.equal((await window.call("topic.leave", { topic_id, dry_run: null })).state, "left");
});

test("the account keeps its devices through previews", LIMIT, async (t) => {
  await host.account.create();
  await friend.account.join(await host.account.link());
  const standings = async () => (await host.account.get()).devices.map(({ standing }) => standing).join();
  await until(async () => (await standings()) === "active,active");
  const actions = accountStore(await page(t, "account")).getSnapshot();
  const removal = await actions.previewRemove(friend.id);
  assert.deepEqual(Object.keys(await actions.previewLeave()), ["note", "notes", "reasons"]);
  assert.equal(await standings(), "active,active");
  assert.deepEqual(Object.keys(removal).sort(), Object.keys(await host.account.remove(friend.id)).sort());
});
