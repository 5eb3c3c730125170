/** A room's shared state, with real sidecars. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { isDeepStrictEqual } from "node:util";

import { Kukuri, TestNetwork } from "../client.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";
import { loadPage } from "../testing/tauri_page.mjs";
import { View } from "../watch.mjs";
import { sendAlone } from "../testing/send_alone.mjs";

const LIMIT = { timeout: 120_000 };
const DONE = { value: undefined, done: true };
const key = randomBytes(32).toString("hex");
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "state-"));
after(() => Promise.all([network.close(), rm(folder, { recursive: true })]));

async function open(t, options) {
  const node = await Kukuri.open({ app: "state-test", network, command, env, firstPauseMs: 10, ...options });
  t.after(() => node.close());
  return node;
}

const range = (count) => [...Array(count).keys()];
const keys = (entries) => entries.map(({ key }) => key);
const plain = (entries) => Object.fromEntries(entries.map(({ key, value }) => [key, value]));
const when = (room, name, wanted = () => true) => new Promise((resolve) => room.on(name, (value) => wanted(value) && resolve(value)));

async function shows(watch, wanted) {
  for (;;) {
    const { value } = await watch.next();
    if (isDeepStrictEqual(plain(value), wanted)) return value;
  }
}

/** What holds in Node and in a page alike. */
async function checkAlone(node) {
  const room = await node.join("alone", { key, state: true });
  const { state } = room;
  const watch = state.watch({ prefix: "a/" });
  assert.deepEqual((await watch.next()).value, []);
  const values = { "a/": null, "a/z": "text", "a/ｱ": new Uint8Array([0, 1]), "a/🍎": { list: [1] } }; // in the order of UTF-8
  for (const name of Object.keys(values).reverse()) await state.set(name, values[name]);
  assert.deepEqual(keys(await shows(watch, values)), Object.keys(values));
  assert.deepEqual(keys(await state.list()), Object.keys(values));
  assert.deepEqual(keys(await state.list({ after: "a/🍎", reverse: true, limit: 2 })), ["a/ｱ", "a/z"]);
  const { time, ...entry } = await state.entry("a/");
  assert.deepEqual([entry, typeof time], [{ key: "a/", value: null, author: node.id, own: true }, "number"]);

  const counts = [];
  const isCounted = when(room, "state", ({ entries }) => counts.push(...entries.filter(({ key }) => key === "count")) && counts.at(-1)?.value === 49);
  for (const count of range(50)) void state.set("count", count);
  assert.equal(await state.get("count"), 49);
  await isCounted;
  assert.deepEqual(counts.map(({ value }) => value), range(50));

  const changed = when(room, "state");
  await state.setMany({ "a/": undefined, "a/z": 1 });
  assert.deepEqual(plain((await changed).entries), { "a/": undefined, "a/z": 1 });
  await state.setMany(new Map([["a/ｱ", undefined]]));
  await state.setMany([]);
  await state.delete("a/🍎");
  await shows(watch, { "a/z": 1 });
  assert.deepEqual([await state.get("a/"), await state.entry("a/")], [undefined, undefined]);

  const mistakes = [state.set("a", undefined), state.set(1, 1), state.get("\ud83c"), state.setMany(["ab"]), state.list({ limit: 0 })];
  mistakes.push(node.join("alone", { state: { max_bytes: 1 } }), node.join("alone", { state: 1 }));
  await Promise.all(mistakes.map((call) => assert.rejects(call, TypeError)));
  for (const size of [300_000, 900_000]) {
    await assert.rejects(state.set("a", new Uint8Array(size)), ({ kind, details }) => kind === "message_too_large" && details.limit <= 256 * 1024);
  }
  const without = (await node.join("without")).state;
  for (const call of [() => without.set("a", 1), () => without.watch().next()]) await assert.rejects(call, { kind: "mode_mismatch", message: /state: true/ });

  const stop = new AbortController();
  const stopped = state.watch({ signal: stop.signal });
  await stopped.next();
  const waiting = [stopped.next(), watch.next()];
  stop.abort();
  assert.deepEqual(await waiting[0], DONE);
  await room.leave({ discard: true });
  assert.deepEqual([await waiting[1], await state.watch().next()], [DONE, DONE]);
  await assert.rejects(state.get("a"), /this room was left/);
}

test("a member alone writes, reads and watches, and mistakes are named", LIMIT, async (t) => checkAlone(await open(t)));

test("so does a page of Tauri", LIMIT, async (t) => {
  const guest = await loadPage(folder, (await open(t)).sidecar, "main");
  await checkAlone(await guest.Kukuri.open());
});

test("members share it by an invitation, own their prefix, and are told when they are full", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t), open(t)]);
  const ada = await one.join("family", { key, state: true });
  await ada.state.set(`${ada.state.mine}name`, "Ada");
  const ben = await two.join(await ada.invite());
  const [entry] = await shows(ben.state.watch(), { [`~${one.id}/name`]: "Ada" });
  assert.deepEqual([entry.author, entry.own, ben.state.full], [one.id, false, false]);
  await assert.rejects(ben.state.set(entry.key, "Ben"), { kind: "not_owner" });
  await ben.leave({ discard: true });

  for (const number of range(8)) await ada.state.set(`large/${number}`, "x".repeat(200_000));
  const small = await two.join(await ada.invite(), { state: { maxBytes: 1 << 20 } });
  if (!small.state.full) await when(small, "full");
  assert.deepEqual([small.state.full, (await small.synced()).complete], [true, false]);
  const hasRoom = when(small, "full", (isFull) => !isFull);
  await two.join(await ada.invite(), { state: { maxBytes: 4 << 20 } });
  await hasRoom;
});

test("a watch over several pages shows whole batches while they are written", LIMIT, async (t) => {
  const { state } = await (await open(t)).join("pages", { state: true });
  for (const batch of range(5)) await state.setMany(range(250).map((at) => [`m/${batch}/${at}`, 0]));
  assert.deepEqual([(await state.list()).length, (await state.list({ limit: 1001 })).length], [1250, 1001]);
  await state.setMany({ a: 0, z: 0 });
  let isWriting = true;
  const writing = (async () => {
    for (let count = 1; isWriting; count++) await state.setMany({ a: count, z: count });
  })();
  for (const _ of range(5)) {
    let views = 0;
    for await (const entries of state.watch()) {
      assert.deepEqual([entries.length, entries[0].value], [1252, entries.at(-1).value]);
      if (++views === 3) break;
    }
  }
  isWriting = false;
  await writing;
});

test("a watch, the order of writes and the limit outlast a restart and a new key", LIMIT, async (t) => {
  let onDown;
  const node = await open(t, { dataDir: join(folder, "restart"), onDown: () => onDown() });
  const room = await node.join("restart", { key, state: { maxBytes: 2 << 20 } });
  await node.join("restart", { key, state: true });
  const [watch, messages] = [room.state.watch(), room.messages()];
  await room.state.set("before", 1);
  await shows(watch, { before: 1 });
  killSidecar(node.sidecar.pid);
  await new Promise((resolve) => (onDown = resolve));
  await Promise.all(range(20).map((count) => room.state.set("count", count)));
  await shows(watch, { before: 1, count: 19 });
  assert.deepEqual((await node.call("topic.join", { topic_id: room.id, access: "private" })).shared_state, { max_bytes: 2 << 20 });

  const { endpoint_id } = await node.call("identity.rotate");
  await room.state.set("count", 20);
  await shows(watch, { before: 1, count: 20 });
  await when(room, "members", ([me]) => me.id === endpoint_id);
  await room.state.set(`${room.state.mine}name`, "new");
  await shows(watch, { before: 1, count: 20, [`~${endpoint_id}/name`]: "new" });
  await sendAlone(room, "still here");
  assert.equal((await messages.next()).value.data, "still here");
});

test("a watch lists again after its events were lost", LIMIT, async (t) => {
  const node = await open(t);
  const room = await node.join("lag", { state: true });
  const [watch, unread] = [room.state.watch({ prefix: "last" }), room.messages()];
  await watch.next();
  // A full loop of messages holds up the events, until the sidecar drops the oldest.
  const payload_b64 = Buffer.alloc(250_000).toString("base64");
  await node.join("lag", { history: { max_bytes: 64 << 20 } });
  for (const _ of range(36)) await node.call("topic.publish", { topic_id: room.id, payload_b64, if_isolated: "queue", if_busy: "wait" });
  for (const count of range(300)) await room.state.set("credit", count);
  await room.state.set("last", 1);
  for (const _ of range(42)) await room.state.set("large", "x".repeat(250_000));
  const gap = when(room, "gap");
  await unread.return();
  assert.equal((await gap).author, null);
  await shows(watch, { last: 1 });
});

test("disposing of a room ends its loops and deletes nothing", LIMIT, async (t) => {
  const node = await open(t, { dataDir: join(folder, "dispose") });
  for (const remember of [false, true]) {
    const options = { key, state: true, history: true, remember };
    const room = await node.join(`dispose ${remember}`, options);
    const messages = room.messages();
    await room.send("kept");
    void room.state.set("kept", true);
    await room[Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose")]();
    assert.deepEqual([(await messages.next()).value.data, await messages.next()], ["kept", DONE]);
    assert.equal((await node.call("topic.list", { topic_ids: [room.id] })).topics[0].state === "paused", !remember);
    const again = remember ? (await node.remembered())[0] : await node.join(`dispose ${remember}`, options);
    assert.deepEqual([await again.state.get("kept"), (await again.messages({ past: true }).next()).value.data], [true, "kept"]);
  }
});

test("a view waits for the events that its pages have overtaken, and notices a missing one", () => {
  const both = (value) => ["a", "z"].map((key) => ({ key, value }));
  const pages = [{ version: 5, entries: [both(5)[0]] }, { version: 7, entries: [both(7)[1]] }];
  for (const early of range(5)) {
    const view = new View(0);
    const shown = [];
    for (const version of [4, 5, 6, 7, 8]) {
      if (version === 4 + early) view.fill(pages);
      shown.push(view.take());
      view.hear(version, both(version));
    }
    assert.deepEqual([...shown, view.take(), view.take()], [null, null, null, null, both(7), both(8), null]);
  }
  for (const versions of [[7], [6, 8], [6, 1]]) {
    const view = new View(0);
    view.fill(pages);
    for (const version of versions) view.hear(version, both(version));
    assert.deepEqual([view.isBroken, view.take()], [true, null]);
  }
});
