/** Which way edits and cursors take, and what they cost. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as Y from "yjs";

import { eventually, groupOf, startNodes } from "../../../packages/node/testing/nodes.mjs";
import { until } from "../../../packages/node/testing/ports.mjs";
import { RoomProvider } from "../provider.mjs";

const LIMIT = { timeout: 120_000 };
const AWARENESS = 3;
const { nodes, close } = await startNodes(4);
after(close);

const sum = (numbers) => numbers.reduce((total, one) => total + one, 0);
const changed = (target, changes) => new Proxy(target, { get: (_, name) => changes[name] ?? target[name]?.bind?.(target) ?? target[name] });
const withWrites = (room, write) => changed(room, { waitUntil: () => {}, state: changed(room.state, { set: write, setMany: write }) });

/** Gives each room a provider, and waits until they know each other. `sent` has the messages of each. */
async function editors(t, rooms) {
  const all = rooms.map((room) => {
    const [doc, sent, errors] = [new Y.Doc(), [], []];
    const send = (data, options) => (sent.push(data), room.send(data, options));
    const provider = new RoomProvider(changed(room, { send }), doc, { onError: (error) => errors.push(error) });
    t.after(() => {
      void provider.destroy();
      doc.destroy();
    });
    return { doc, text: doc.getText(), provider, awareness: provider.awareness, sent, errors };
  });
  await until(() => all.every(({ provider, awareness }) => provider.synced && awareness.getStates().size === all.length));
  return all;
}

/** Returns the text that the room's state holds. */
async function savedText(room) {
  const doc = new Y.Doc();
  for (const { value } of await room.state.list()) Y.applyUpdate(doc, value);
  return doc.getText().toString();
}

test("a pasted megabyte is saved once, also on slow lines and while all type", LIMIT, async (t) => {
  const limit = (up_bytes_per_s) => Promise.all(nodes.map((node) => node.call("config.set", { patch: { bandwidth: { up_bytes_per_s } } })));
  const uploaded = async () => sum(await Promise.all(nodes.map(async (node) => (await node.call("metrics.get")).gossip.bytes_out)));
  const rooms = await groupOf(nodes);
  const all = await editors(t, rooms);
  await limit(500_000);
  t.after(() => limit(0));
  const before = await uploaded();
  const pasted = randomBytes(500_000).toString("hex");
  all[0].text.insert(0, pasted);
  while (all.some(({ text }) => text.length < pasted.length)) {
    for (const { doc } of all) doc.getText("chat").insert(0, "a");
    await sleep(300);
  }
  await Promise.all(all.map(({ provider }) => provider.destroy())); // It saves what a member was still waiting to save.
  await Promise.all(rooms.map((room) => room.synced({ sent: true })));

  const [bytes, saved] = [(await uploaded()) - before, sum((await rooms[0].state.list()).map(({ value }) => value.length))];
  t.diagnostic(`uploaded ${bytes} B, saved ${saved} B`);
  assert.ok(saved < 1.1 * pasted.length && bytes < 12 * pasted.length);
  for (const room of rooms) assert.ok((await savedText(room)) === pasted);
  assert.deepEqual(all.flatMap(({ errors }) => errors), []);
});

const full = () => Promise.reject(Object.assign(new Error("the disk is full"), { kind: "storage_error" }));
for (const [name, length, write] of [
  ["a small edit whose author dies before its save", 100, () => new Promise(() => {})],
  ["a large edit that its author cannot save", 100_000, full],
]) {
  test(`the others save ${name}`, LIMIT, async (t) => {
    const [ada, ben] = await groupOf(nodes.slice(0, 2));
    const [ours, theirs] = await editors(t, [withWrites(ada, write), ben]);
    ours.text.insert(0, "x".repeat(length));
    await eventually(() => theirs.text.length, length);
    await ada.leave({ discard: true });
    await eventually(async () => (await savedText(ben)).length, length);
  });
}

test("a large edit reaches an editor without the state", LIMIT, async (t) => {
  const [ada, ben] = await groupOf(nodes.slice(0, 2));
  const [ours, theirs] = await editors(t, [ada, changed(ben, { state: false })]);
  ours.text.insert(0, "x".repeat(100_000));
  await eventually(() => theirs.text.length, 100_000);
  assert.equal(theirs.provider.isKept, false);
});

test("awareness travels as signals while it fits into one", LIMIT, async (t) => {
  const [ours, theirs] = await editors(t, await groupOf(nodes.slice(0, 2)));
  async function messagesFor(state) {
    ours.sent.length = 0;
    ours.awareness.setLocalState(state);
    await eventually(() => theirs.awareness.getStates().get(ours.doc.clientID), state);
    return ours.sent.filter(([kind]) => kind === AWARENESS).length;
  }
  await until(async () => (await messagesFor({ at: Date.now() })) === 0);
  assert.equal(await messagesFor({ name: "a".repeat(1000) }), 0);
  assert.equal(await messagesFor({ name: "a".repeat(1024) }), 1);
  assert.equal(await messagesFor({ cursor: 7 }), 0);
  assert.deepEqual([...ours.errors, ...theirs.errors], []);
});

test("an editor whom no signal reaches gets the awareness as messages", LIMIT, async (t) => {
  const [ada, ben] = await groupOf(nodes.slice(0, 2));
  const deaf = changed(ben, { on: (name, listener) => (name === "signal" ? () => {} : ben.on(name, listener)) });
  const [ours, theirs] = await editors(t, [ada, deaf]);
  ours.awareness.setLocalState({ cursor: 7 });
  await eventually(() => theirs.awareness.getStates().get(ours.doc.clientID), { cursor: 7 });
});
