/** `node.notifications`, in Node and in a page. What must not come is sent before something that must. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { serve } from "../bridge.mjs";
import { Kukuri, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import { until } from "../testing/ports.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "notifications-"));
const open = (name) => Kukuri.open({ app: "notifications", dataDir: join(folder, name), network, command, env, firstPauseMs: 10 });
const [ada, phone, ben] = await Promise.all(["ada", "phone", "ben"].map(open));
after(() => Promise.all([ada, phone, ben, network].map((one) => one.close())).then(() => rm(folder, { recursive: true })));

const cursors = async () => (await ada.call("metrics.get")).limits.cursors.used;
const stores = (room, count, filters) => until(async () => (await room.count(filters)) === count);

async function enter(node, invitation, options) {
  const room = await node.join(await invitation, options);
  if (room.standing) await room.admitted();
  await until(() => room.members.length > 1);
  return room;
}

function listen(t, node, options) {
  const loop = node.notifications(options);
  t.after(() => loop.return());
  return async (room, text) => {
    const { value } = await loop.next();
    assert.equal(value.message.data.text, text);
    assert.equal(value.room, room);
  };
}

function page(t) {
  const { port1, port2 } = new MessageChannel();
  const served = serve(ada, port1, { permissions: ["default", "talk"] });
  t.after(() => served.close().then(() => port1.close()));
  return connect(port2);
}

test("a loop that is left frees its cursors, and the room's first loop still begins at the join", LIMIT, async () => {
  const room = await ada.create("first");
  await room.send("early");
  const [before, loop] = [await cursors(), ada.notifications()];
  await until(async () => (await cursors()) === before + 2);
  await loop.return();
  await until(async () => (await cursors()) === before);
  for (const options of [{ folded: true }, {}]) assert.equal((await room.messages(options).next()).value.data, "early");
  for (const wrong of [{ mark: 1 }, { by: 1 }, { where: { channel: undefined } }, { notFrom: undefined }]) assert.throws(() => ada.notifications(wrong), TypeError);
});

for (const place of ["Node", "a page"]) {
  test(`in ${place}, only the news of others come, also from rooms that are opened later`, LIMIT, async (t) => {
    const node = place === "Node" ? ada : await page(t);
    const [bens, bensLater] = [await ben.create("family"), await ben.create("club")];
    const room = await enter(node, bens.invite());
    const phones = await enter(phone, (await ada.remembered()).find(({ id }) => id === room.id).link());
    await bens.send({ text: "old" });
    await bens.sendPrivate(room.person, { text: "old and private" });
    await stores(room, 1, { withPerson: true });
    const comes = listen(t, node);
    const { id } = await bens.send({ text: "new" });
    await comes(room, "new");
    await bens.edit(id, { text: "edited" });
    await bens.react(id, "👍");
    await bens.send({ text: "typing" }, { keep: false });
    await room.send({ text: "own" });
    await phones.send({ text: "own phone" });
    await phones.sendPrivate(bens.person, { text: "own and private" });
    await Promise.all([stores(room, 6), stores(room, 2, { withPerson: true })]);
    await bens.sendPrivate(room.person, { text: "private" });
    await comes(room, "private");
    const mistake = await bens.send({ text: "mistake" });
    await stores(room, 7);
    await Promise.all([new Promise((resolve) => room.on("retracted", resolve)), bens.retract(mistake.id)]);
    await bens.send({ text: "read while it waited" });
    await stores(room, 7);
    await room.markRead();
    await bens.send({ text: "last" });
    await comes(room, "last");

    await room.leave({ discard: true });
    await bensLater.send({ text: "backlog" });
    const messages = { "~standard": { validate: (value) => (value.text ? { value } : { issues: [{ message: "no text" }] }) } };
    const later = await enter(node, bensLater.invite(), { schema: { messages } });
    later.on("invalid", () => {});
    await stores(later, 1);
    await bensLater.send({});
    await bensLater.send({ text: "welcome" });
    await comes(later, "welcome");
    await bensLater.sendPrivate(later.person, { text: "psst" });
    await comes(later, "psst");
  });
}

test("a room counts without a history, and once after it has got one", LIMIT, async (t) => {
  await ada.call("topic.leave", { topic_id: (await ada.join("left by another window")).id });
  const comes = listen(t, ada);
  const bens = await ben.join("lobby");
  const room = await enter(ada, bens.invite());
  await room.send({ text: "own" });
  await bens.send({ text: "typing" }, { keep: false });
  await bens.send({ text: "hello" });
  await comes(room, "hello");
  for (const node of [ada, ada, ben]) await node.join("lobby", { history: true });
  for (const text of ["one", "two"]) {
    await bens.react((await bens.send({ text })).id, "👍");
    await comes(room, text);
  }
});

test("a waking device waits for the marks that another has held back, one for each channel", LIMIT, async (t) => {
  const bens = await ben.create("waking");
  const room = await enter(ada, bens.invite());
  const phones = await enter(phone, room.link());
  const comes = listen(t, ada, { by: "channel" });
  await ada.setOffline(true);
  for (const [at, channel] of ["dogs", 7, undefined, "x".repeat(257), "dogs"].entries()) {
    await bens.send({ text: `read ${at}`, channel });
    await stores(phones, at + 1);
    await phones.markRead(["dogs", "7", "", "", "dogs"][at]);
  }
  await phones.send({ text: "own", channel: "cats" });
  await bens.send({ text: "missed", channel: "cats" });
  await stores(phones, 7);
  await phones.markRead();
  await sleep(1100); // Younger messages count as live.
  await ada.setOffline(false);
  await comes(room, "missed");
});

test("after an outage or a crash, what is still unread comes once", LIMIT, async (t) => {
  const bens = await ben.create("outage");
  const room = await enter(ada, bens.invite());
  const phones = await enter(phone, room.link());
  const comes = listen(t, ada, { mark: "all" });
  await ada.setOffline(true);
  await bens.send({ text: "read on the phone" });
  await stores(phones, 1);
  await phones.markRead("all");
  await phone.close(); // This sends the mark at once.
  await bens.send({ text: "missed" });
  await ada.setOffline(false);
  await comes(room, "missed");
  killSidecar(ada.sidecar.pid);
  await bens.send({ text: "during the crash" });
  await comes(room, "during the crash");
});

test("closing the node ends its loops, and later ones", LIMIT, async () => {
  const waiting = ada.notifications().next();
  await ada.close();
  assert.deepEqual([(await waiting).done, (await ada.notifications().next()).done], [true, true]);
});
