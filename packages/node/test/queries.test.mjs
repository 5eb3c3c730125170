/** Filters, counts, private messages and delivery marks in rooms, stores and hooks, with real sidecars. */
import "../testing/dom.mjs";

import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { createElement, StrictMode } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";

import { serve } from "../bridge.mjs";
import { Kukuri, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import { useCount, useMessages } from "../react.mjs";
import { MAX_UNREAD_BYTES } from "../reader.mjs";
import { countStore, messagesStore } from "../stores.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const DOGS = { where: { channel: "dogs" } };
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "queries-"));
const config = { limits: { publish_per_s: 100_000 } };
const open = (name, more) => Kukuri.open({ app: "queries-test", network, config, dataDir: join(folder, name), command, env, firstPauseMs: 10, ...more });
const [adaNode, benNode] = await Promise.all([open("ada"), open("ben")]);
after(async () => {
  await Promise.all([adaNode.close(), benNode.close(), network.close()]);
  await rm(folder, { recursive: true });
});

const range = (from, to) => Array.from({ length: to - from }, (_, at) => from + at);
const numbers = (messages) => messages.map(({ data }) => data.n);
const dog = (n) => ({ channel: "dogs", n });
const next = async (loop) => (await loop.next()).value.data.n;

async function eventually(read, expected = true) {
  for (const end = Date.now() + 15_000; Date.now() < end; await sleep(20)) if (isDeepStrictEqual(await read(), expected)) return;
  assert.deepEqual(await read(), expected);
}

function watch(t, store) {
  t.after(store.subscribe(() => {}));
  return () => (assert.ifError(store.getSnapshot().error), store.getSnapshot());
}

async function group(t) {
  const room = await adaNode.create("test", { index: ["channel"] });
  t.after(() => room.leave({ discard: true }));
  return room;
}

async function pair(t, options) {
  const ada = await group(t);
  const ben = await benNode.join(await ada.invite(), options);
  t.after(() => benNode.setOffline(false).then(() => ben.leave({ discard: true })));
  await ben.admitted();
  return [ada, ben];
}

function restart(node, room) {
  killSidecar(node.sidecar.pid);
  return new Promise((resolve) => room.on("rejoin", resolve));
}

/** Resolves to a page's node, whose events pass through `change`. */
function page(t, permissions, change = (event) => event) {
  const { port1, port2 } = new MessageChannel();
  const post = port1.postMessage.bind(port1);
  const revive = (key, value) => (key === "event" ? change(value) : value);
  port1.postMessage = (sent) => post(typeof sent === "string" ? JSON.stringify(JSON.parse(sent, revive)) : JSON.parse(JSON.stringify(sent), revive));
  serve(adaNode, port1, { permissions });
  t.after(() => port2.close());
  return connect(port2);
}

test("pages and a store go both ways from a message", LIMIT, async (t) => {
  const room = await group(t);
  const ids = [];
  for (const n of range(0, 150)) ids.push((await Promise.all([room.send(dog(n)), room.send({ text: "東京で会議" })]))[0].id);
  const middle = await room.history({ ...DOGS, around: ids[75], limit: 100 });
  const [newer, older] = await Promise.all(["after", "before"].map((side) => room.history({ ...DOGS, [side]: middle[side] })));
  assert.deepEqual(numbers([newer, middle, older].flatMap(({ messages }) => messages)), range(0, 150).reverse());
  assert.deepEqual([middle.messages.length, newer.after, older.before], [100, null, null]);
  assert.deepEqual(await Promise.all(["text", "title"].map((field) => room.count({ search: "会議", searchFields: [field] }))), [150, 0]);

  const list = watch(t, messagesStore(room, { ...DOGS, around: ids[75], pageSize: 21 }));
  await eventually(() => numbers(list().data), range(65, 86));
  await room.send(dog(150));
  await Promise.all([list().loadOlder(), list().loadNewer(), list().loadNewer()]);
  assert.deepEqual(numbers(list().data), range(44, 107));
  while (list().hasNewer) await list().loadNewer();
  await room.send(dog(151));
  await eventually(() => numbers(list().data), range(44, 152));
});

test("loops, stores, counts and marks stay live through absence, a restart and a retraction", LIMIT, async (t) => {
  const [ada, ben] = await pair(t);
  await benNode.setOffline(true);
  const [list, all, others] = [messagesStore(ada, DOGS), countStore(ada), countStore(ada, { ...DOGS, othersOnly: true })].map((store) => watch(t, store));
  const shown = () => [list().data.map(({ data, delivery }) => `${data.n} ${delivery}`), all().data, others().data];
  const loop = ada.messages(DOGS);
  await ben.send(dog(1));
  await ada.send({ n: -1 });
  const { id } = await ada.send(dog(2));
  await eventually(shown, [["2 queued"], 2, 0]);
  assert.equal(await next(loop), 2);
  await restart(adaNode, ada);
  await benNode.setOffline(false);
  await eventually(shown, [["1 null", "2 acked"], 3, 1]);
  await ada.retract(id);
  await eventually(shown, [["1 null"], 2, 1]);
  const later = ada.messages(DOGS);
  await ada.send(dog(3));
  await eventually(shown, [["1 null", "3 acked"], 3, 1]);
  assert.deepEqual([await next(loop), await next(loop), await next(later)], [1, 3, 3]);
  assert.equal(await ada.count({ ...DOGS, read: { [benNode.id]: list().data[0].time } }), 1);
});

test("a page makes up for lost entries and marks", LIMIT, async (t) => {
  const [ada] = await pair(t);
  await benNode.setOffline(true);
  let lost = null;
  const node = await page(t, ["default", "talk"], (event) => (event.type === lost ? ((lost = null), { ...event, type: "lagged", missed: 1 }) : event));
  const [room] = await node.remembered();
  const [list, count] = [messagesStore(room, DOGS), countStore(room, DOGS)].map((store) => watch(t, store));
  const shown = () => [list().data.map(({ delivery }) => delivery), count().data, lost];
  await eventually(() => [list().status, count().status], ["ready", "ready"]);
  lost = "topic.entry";
  await ada.send(dog(1));
  await eventually(shown, [["queued"], 1, null]);
  lost = "topic.published";
  await benNode.setOffline(false);
  await eventually(shown, [["acked"], 1, null]);
});

test("a full filtered loop holds nobody up and loses nothing", LIMIT, async (t) => {
  const room = await group(t);
  const [slow, fast] = [room.messages(DOGS), room.messages()];
  const filler = "x".repeat(MAX_UNREAD_BYTES / 40);
  for (const n of range(0, 45)) {
    await room.send({ ...dog(n), filler });
    assert.equal(await next(fast), n);
  }
  for (const n of range(0, 45)) assert.equal(await next(slow), n);
});

test("private and ordinary messages never mix", LIMIT, async (t) => {
  const validate = (value) => (value.n ? { value } : { issues: [{ message: `not ${value}` }] });
  const [ada, ben] = await pair(t, { schema: { messages: { "~standard": { validate } } } });
  const invalid = new Promise((resolve) => ben.on("invalid", resolve));
  const withAda = { withPerson: ada.person };
  const [ordinary, hidden, count, sent] = [messagesStore(ben), messagesStore(ben, withAda), countStore(ben, withAda), messagesStore(ada, { withPerson: true })].map((store) => watch(t, store));
  const loops = [ben.messages(), ben.messages(DOGS), ben.messages(withAda)];
  const { id } = await ada.sendPrivate(ben.person, dog(1));
  await ada.send(dog(2));
  assert.deepEqual(await Promise.all(loops.map(next)), [2, 2, 1]);
  await eventually(() => sent().data.map(({ toPerson, otherPerson, delivery }) => [toPerson, otherPerson, delivery]), [[ben.person, ben.person, "acked"]]);
  await ada.send(dog(3), { to: benNode.id });
  await ben.sendPrivate(ada.person, dog(4));
  await eventually(() => [numbers(ordinary().data), numbers(hidden().data), count().data], [[2, 3], [1, 4], 2]);
  await restart(benNode, ben);
  await ada.retract(id);
  await eventually(() => [numbers(ordinary().data), numbers(hidden().data), count().data], [[2, 3], [4], 1]);
  await ada.sendPrivate(ben.person, "whisper");
  assert.doesNotMatch(JSON.stringify(await invalid), /whisper/);

  const warned = t.mock.method(process, "emitWarning", () => {});
  const later = ben.messages(withAda);
  const { warnings } = await ben.sendPrivate(ada.person, { n: 5, file: await ben.add(new Uint8Array(3)) }, { sharedFiles: true });
  assert.deepEqual([warnings.length, warned.mock.calls[0].arguments[0], await next(later)], [1, warnings[0], 5]);
});

test("an undefined value does not widen a filter, and a page that only reads cannot send", LIMIT, async (t) => {
  const room = await group(t);
  const wheres = [{ channel: undefined }, { channel: [undefined] }, { n: NaN }, new Map([["n", 1]])].map((where) => ({ where }));
  for (const options of [...wheres, ...[undefined, null, false, ""].map((withPerson) => ({ withPerson }))]) {
    for (const method of ["history", "count", "messages"]) await assert.rejects(async () => room[method](options), TypeError);
    for (const store of [messagesStore, countStore]) {
      assert.throws(() => store(room, options), TypeError);
      assert.equal(store(null, options).getSnapshot().status, "loading");
    }
  }
  const reader = await page(t, ["default"]);
  await assert.rejects(reader.call("group.send_private", { topic_id: room.id, person: room.person, payload_b64: "MQ==" }), { kind: "not_allowed" });
  assert.deepEqual(await reader.call("topic.count", { topic_id: room.id }), { count: 0 });
});

test("hooks keep their stores for equal options, count a burst once, and cancel an abandoned search", LIMIT, async (t) => {
  const room = await group(t);
  const { count } = room;
  let release;
  const released = new Promise((resolve) => (release = resolve));
  const counts = t.mock.method(room, "count", (options) => count.call(room, options).finally(() => released));
  const [pages, loops] = ["history", "messages"].map((name) => t.mock.method(room, name));
  const element = document.createElement("div");
  const root = createRoot(element);
  t.after(() => root.unmount());
  const View = ({ search }) => `${useMessages(room, { search }).data.length} ${useCount(room, { where: { channel: ["dogs"] } }).data}`;
  const show = (search) => flushSync(() => root.render(createElement(StrictMode, null, createElement(View, { search }))));
  for (const search of ["do", "dog", "dog"]) show(search);
  await assert.rejects(pages.mock.calls[0].result, { name: "AbortError" });
  for (const n of range(0, 20)) await room.send(dog(n));
  await eventually(() => element.textContent, "20 0");
  assert.equal(counts.mock.callCount(), 1);
  release();
  await eventually(() => element.textContent, "20 20");
  assert.equal(loops.mock.callCount(), 2);
});
