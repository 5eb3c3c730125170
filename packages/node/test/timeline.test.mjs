/** Edits, reactions, read marks and lists of several rooms, in rooms, stores and hooks, with real sidecars. */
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
import { z } from "zod";

import { Kukuri, TestNetwork } from "../client.mjs";
import { MAX_VALUES } from "../queries.mjs";
import { useCount, useMessages, useName, useRooms, useUnread } from "../react.mjs";
import { countStore, messagesStore, roomsStore, unreadStore } from "../stores.mjs";
import { CatchUp, MAX_TRICKLE } from "../stores/catch_up.mjs";
import { REPOSITORY } from "../testing/project.mjs";
import { command, env, killSidecar, python } from "../testing/real_sidecar.mjs";
import { loadPage } from "../testing/tauri_page.mjs";

const LIMIT = { timeout: 120_000 };
const FOLDED = { folded: true };
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "timeline-"));
const config = { limits: { publish_per_s: 100_000 } };
const open = (more) => Kukuri.open({ app: "timeline-test", network, config, command, env, firstPauseMs: 10, ...more });
const [adaNode, benNode] = await Promise.all([open({ dataDir: join(folder, "ada") }), open({ ephemeral: true })]);
after(async () => {
  await Promise.all([adaNode.close(), benNode.close(), network.close()]);
  await rm(folder, { recursive: true });
});

const range = (from, to) => Array.from({ length: to - from }, (_, at) => from + at);
const end = (room) => room[Symbol.asyncDispose](); // `leave` would wait for a member that has just gone.
const texts = (messages) => messages.map(({ data }) => data.text);
const rows = (messages) => messages.map(({ data, reactions }) => [data.text, ...reactions.map(({ emoji, count, own }) => `${emoji}${count}${own ? "!" : ""}`)].join(" "));

async function eventually(read, expected = true) {
  for (const latest = Date.now() + 30_000; Date.now() < latest; await sleep(10)) if (isDeepStrictEqual(await read(), expected)) return;
  assert.deepEqual(await read(), expected);
}

/** Returns a function that gives what the hook has returned last. */
function mount(t, useHook, ...args) {
  let now;
  const record = (snapshot) => void (now = snapshot);
  const Probe = () => record(useHook(...args));
  const root = createRoot(document.createElement("div"));
  flushSync(() => root.render(createElement(StrictMode, null, createElement(Probe))));
  t.after(() => root.unmount());
  return () => (assert.ifError(now.error), now);
}

async function alone(t, name, options) {
  const room = await adaNode.join(`${t.name} ${name}`, { history: "forever", ...options });
  t.after(() => end(room));
  return room;
}

async function publicPair(t, options, node = benNode) {
  const ada = await alone(t, "pair", options);
  const ben = await node.join(ada.name, { history: "forever", ...options, peers: [(await adaNode.call("node.ticket")).ticket] });
  if (node === benNode) t.after(() => end(ben));
  await eventually(() => ben.members.length, 2);
  return [ada, ben];
}

async function groupPair(t, options) {
  const ada = await adaNode.create("test", options);
  const ben = await benNode.join(await ada.invite());
  t.after(() => Promise.all([ada, ben].map(end)));
  await ben.admitted();
  return [ada, ben];
}

test("a list and a loop get edits and reactions, also through a restart without a profile", LIMIT, async (t) => {
  const [ada, ben] = await publicPair(t);
  const [{ id }] = [await ada.send({ text: "sx", channel: "dogs" }), await ada.send({ text: "other" })];
  await ada.messages().return();
  const [loop, plain] = [ada.messages(FOLDED), ada.messages()];
  const [hers, his] = [ada, ben].map((room) => mount(t, useMessages, room, FOLDED));
  await eventually(() => [hers, his].map((list) => texts(list().data)), [["sx", "other"], ["sx", "other"]]);
  const [, other] = his().data;

  const edit = await ada.edit(id, { text: "six" });
  const { value: again } = await loop.next();
  assert.deepEqual([again.id, again.data, again.edited, again.changed], [id, { text: "six", channel: "dogs" }, edit.id, true]);
  const { value: raw } = await plain.next();
  assert.deepEqual([raw.data.kind, ["edited", "reactions", "changed"].filter((name) => name in raw)], ["edit", []]);
  await Promise.all([ada.react(id, "+"), ben.react(id, "+"), ben.react(id, "+"), ben.react(id, "x")]);
  await eventually(() => rows(hers().data), ["six +2! x1", "other"]);
  await ben.react(id, "x", false);
  for (const list of [hers, his]) await eventually(() => rows(list().data), ["six +2!", "other"]);
  assert.equal(his().data[1], other);
  await assert.rejects(ben.edit(id, { text: "mine" }), { kind: "not_permitted" });

  killSidecar(benNode.sidecar.pid);
  await Promise.all([ada.react(id, "+", false), ada.edit(id, { text: "seven" })]);
  await eventually(() => rows(his().data).map((row) => row.replace("!", "")), ["seven +1", "other"]);
  await ada.retract(id);
  for (const list of [hers, his]) await eventually(() => rows(list().data), ["other"]);
});

test("calls keep their order through Tauri, whose first command here is the slowest", LIMIT, async (t) => {
  let delayMs = 60;
  const call = async (method, params) => {
    if (/^topic\.(react|edit|publish)/.test(method)) await sleep(Math.max(0, (delayMs -= 15)));
    return await adaNode.sidecar.call(method, params);
  };
  const node = await (await loadPage(folder, { call, subscribe: (filter) => adaNode.sidecar.subscribe(filter) }, "main")).Kukuri.open();
  t.after(() => node.close());
  const room = await node.join("tauri", { history: true });
  const { id } = await room.send({ text: "0" });
  const list = mount(t, useMessages, room, FOLDED);
  delayMs = 75;
  await Promise.all([room.react(id, "+"), room.react(id, "+", false), room.edit(id, { text: "1" }), room.edit(id, { text: "2" }), room.send({ text: "3" })]);
  assert.deepEqual(texts((await room.history()).messages), ["3", "2", "1", "0"]);
  await eventually(() => rows(list().data), ["2", "3"]);
});

test("a change that overtakes its page wins, and a search follows edits both ways", LIMIT, async (t) => {
  const room = await alone(t, "");
  const [{ id }, cat] = [await room.send({ text: "dog" }), await room.send({ text: "cat" })];
  const { history } = room;
  const heard = room.messages(FOLDED);
  const slow = async (options) => {
    const page = await history.call(room, options);
    await room.react(id, "+");
    for await (const { changed } of heard) if (changed) break;
    await room.count(); // The entry of the list's cursor has been sent with that of ours.
    return page;
  };
  t.mock.method(room, "history", slow, { times: 1 });
  const list = mount(t, useMessages, room, FOLDED);
  await eventually(() => rows(list().data), ["dog +1!", "cat"]);

  const [hits, count] = [useMessages, useCount].map((hook) => mount(t, hook, room, { ...FOLDED, search: "dog" }));
  const shown = () => [texts(hits().data), count().data];
  await eventually(shown, [["dog"], 1]);
  await room.edit(cat.id, { text: "a dog too" });
  await eventually(shown, [["dog", "a dog too"], 2]);
  await room.edit(id, { text: "wolf" });
  await eventually(shown, [["a dog too"], 1]);
});

test("a schema sees the edited content, before an edit is sent and after it has come", LIMIT, async (t) => {
  const [ada, ben] = await groupPair(t, { schema: { messages: z.object({ text: z.string(), n: z.number() }) } });
  ada.on("invalid", () => {});
  const list = mount(t, useMessages, ada, FOLDED);
  const [open, secret] = [await ada.send({ text: "a", n: 1 }), await ada.sendPrivate(ben.person, { text: "whisper", n: 1 })];
  for (const { id } of [open, secret]) {
    await assert.rejects(ada.edit(id, { text: 7 }), /does not fit the room's schema: text/);
    await ada.edit(id, { text: "hush" });
  }
  await assert.rejects(ada.edit("0".repeat(64), {}), { kind: "unknown_message" });
  await assert.rejects(ada.edit("cut", {}), /message_id/);
  const hush = { withPerson: true, search: "hush" };
  await eventually(() => Promise.all([ben.count(hush), ben.count({ search: "hush" })]), [1, 1]);
  await ada.retract(secret.id);
  await eventually(() => ben.count(hush), 0);

  const { id } = await ben.send({ text: "b", n: 2 });
  await eventually(() => texts(list().data), ["hush", "b"]);
  await ben.edit(id, { n: "two" });
  await eventually(() => texts(list().data), ["hush"]);
  await ben.edit(id, { n: 3 });
  await eventually(() => texts(list().data), ["hush", "b"]);
});

test("badges follow messages and marks, and no reaction counts", LIMIT, async (t) => {
  const [ada, ben] = await groupPair(t);
  const of = (channel) => ({ where: { channel } });
  const [dogs, cats] = ["dogs", "cats"].map((channel) => mount(t, useUnread, ada, channel, of(channel)));
  const [all, whispers] = [mount(t, useUnread, ada), mount(t, useUnread, ada, "", { withPerson: ben.person })];
  const both = mount(t, useCount, ada, { ...of(["dogs", "cats"]), ...FOLDED, by: "channel", unread: true });
  const badges = () => [dogs, cats, all, whispers, both].map((hook) => hook().data);
  assert.deepEqual(badges(), [0, 0, 0, 0, { dogs: 0, cats: 0 }]);
  const first = await ben.send({ channel: "dogs" });
  await Promise.all([ben.react(first.id, "+"), ben.edit(first.id, { text: "" }), ben.send({ channel: "dogs" }), ben.send({ channel: "cats" }), ben.sendPrivate(ada.person, {})]);
  await eventually(badges, [2, 1, 3, 1, { dogs: 2, cats: 1 }]);
  assert.deepEqual([await ada.unread(), await ada.unread("", { folded: false })], [3, 5]);
  await ada.markRead("dogs", { upTo: first.id });
  await eventually(badges, [1, 1, 3, 1, { dogs: 1, cats: 1 }]);
  await ada.markRead("", { withPerson: ben.person });
  await eventually(badges, [1, 1, 3, 0, { dogs: 1, cats: 1 }]);

  await Promise.all(range(0, 55).map(() => ada.send({ channel: "dogs" })));
  await ada.markRead("dogs", { upTo: (await ada.history(of("dogs"))).messages[0].id });
  await ada.markRead();
  await eventually(badges, [0, 1, 0, 0, { dogs: 0, cats: 1 }]);
});

test("filters choose proven senders and look inside lists, and no undefined value widens one", LIMIT, async (t) => {
  const [ada, ben] = await publicPair(t);
  const muted = mount(t, useMessages, ada, { notFrom: [benNode.id] });
  const tagged = mount(t, useCount, ada, { where: { tags: { contains: "dogs" } } });
  await ben.send({ text: "impostor", author: adaNode.id, tags: ["dogs"] });
  await eventually(() => tagged().data, 1);
  await ada.send({ text: "real", tags: ["cats"] });
  await eventually(() => texts(muted().data), ["real"]);
  const found = (filters) => ada.history(filters).then(({ messages }) => texts(messages));
  assert.deepEqual(await Promise.all([{ from: adaNode.id }, { from: [] }, { where: { tags: { contains: ["dogs", "owls"] } } }].map(found)), [["real"], [], ["impostor"]]);

  const lacking = ["from", "notFrom", "unread", "folded"].flatMap((name) => [undefined, null, [undefined]].map((value) => ({ [name]: value })));
  for (const options of [...lacking, ...[{ contains: undefined }, {}, { contains: 1, more: 2 }].map((tags) => ({ where: { tags } }))]) {
    for (const method of ["history", "count", "messages"]) await assert.rejects(async () => ada[method](options), TypeError);
    for (const store of [messagesStore, countStore]) assert.throws(() => store(ada, options), TypeError);
  }
  const { id } = muted().data[0];
  const cut = "👍".slice(0, 1);
  const wrong = [["markRead", "", { upTo: undefined }], ["markRead", "", { withPerson: undefined }], ["markRead", { upTo: id }], ["unread", {}], ["count", { by: "tags" }], ["edit", id, "text"], ["edit", id, { text: cut }], ["react", id, cut], ["react", id]];
  for (const [method, ...args] of wrong) await assert.rejects(ada[method](...args), TypeError);
  await ada.edit(id, { text: "\\ud83d" });
  assert.deepEqual([unreadStore(null, undefined, { from: undefined }).getSnapshot().data, await ada.unread()], [0, 1]);
});

test("in a public room, 51 messages from a fast clock stand where they came", LIMIT, async (t) => {
  const node = await open({ ephemeral: true, command: [python, join(REPOSITORY, "tests/peers/wrong_clock.py"), "7200"] });
  t.after(() => node.close());
  const [ada, fast] = await publicPair(t, {}, node);
  await Promise.all(range(0, 51).map((text) => fast.send({ text })));
  await eventually(() => ada.count(), 51);
  const lists = [mount(t, useMessages, ada), mount(t, useMessages, ada, FOLDED), mount(t, useMessages, [ada])];
  const allShow = (expected) => eventually(() => lists.map((list) => texts(list().data)), lists.map(() => expected));
  await allShow(range(1, 51));
  await sleep(2); // A placed message follows the others of its millisecond.
  await ada.send({ text: "mine" });
  await allShow([...range(1, 51), "mine"]);
  await Promise.all(lists.map((list) => list().loadOlder()));
  await allShow([...range(0, 51), "mine"]);
  const [mine, last] = (await ada.history({ limit: 2 })).messages;
  assert.ok(!("sortTime" in mine) && last.sortTime < mine.time && mine.time < last.time);
  assert.deepEqual([await ada.count({ sinceMs: mine.time }), await ada.count({ untilMs: mine.time })], [1, 51]);
  const since = mount(t, useMessages, ada, { sinceMs: mine.time });
  await eventually(() => texts(since().data), ["mine"]);
  for (const sinceMs of [undefined, new Date(), -1, 0.5, "1"]) await assert.rejects(async () => ada.count({ sinceMs }), /sinceMs must be a Unix time/);
  for (const name of ["sinceMs", "untilMs"]) {
    const seconds = { [name]: Math.floor(Date.now() / 1000) };
    for (const read of [() => ada.count(seconds), () => ada.history(seconds), () => ada.messages(seconds).next()]) await assert.rejects(read, { kind: "invalid_params", message: /looks like seconds/ });
  }
});

test("a list opens at an unread message from a clock that was reset to 1970", LIMIT, async (t) => {
  const node = await open({ ephemeral: true, command: [python, join(REPOSITORY, "tests/peers/wrong_clock.py"), String(2e6 - Math.floor(Date.now() / 1000))] });
  t.after(() => node.close());
  const [ada, reset] = await publicPair(t, { history: "forever" }, node);
  await reset.send({ text: "early" });
  await eventually(() => ada.count(), 1);
  const list = mount(t, useMessages, ada, { fromUnread: true });
  await eventually(() => texts(list().data), ["early"]);
});

test("a list at its newest end shows a live message behind 51 from a clock that is a little fast", LIMIT, async (t) => {
  const node = await open({ ephemeral: true, command: [python, join(REPOSITORY, "tests/peers/wrong_clock.py"), "55"] });
  t.after(() => node.close());
  const [ada, fast] = await publicPair(t, {}, node);
  await Promise.all(range(0, 51).map((text) => fast.send({ text })));
  await eventually(() => ada.count(), 51);
  const lists = [mount(t, useMessages, ada), mount(t, useMessages, ada, FOLDED), mount(t, useMessages, [ada])];
  const allShow = (expected) => eventually(() => lists.map((list) => texts(list().data)), lists.map(() => expected));
  await allShow(range(1, 51));
  await ada.send({ text: "mine" });
  await allShow(["mine", ...range(1, 51)]);
  await Promise.all(lists.map((list) => list().loadOlder()));
  await allShow(["mine", ...range(0, 51)]);
});

test("a fetched post from next year notifies no newcomer", LIMIT, async (t) => {
  const fast = await open({ ephemeral: true, command: [python, join(REPOSITORY, "tests/peers/wrong_clock.py"), String(365 * 86_400)] });
  const node = await open({ ephemeral: true });
  t.after(() => Promise.all([fast.close(), node.close()]));
  const ben = await benNode.join("year", { history: "forever" });
  t.after(() => end(ben));
  const options = { history: "forever", peers: [(await benNode.call("node.ticket")).ticket] };
  await (await fast.join("year", options)).send("old");
  await eventually(() => ben.count(), 1);
  await fast.close();
  const news = node.notifications();
  const ada = await node.join("year", options);
  await eventually(async () => (await ada.history()).messages.map(({ sortTime }) => sortTime), [0]);
  await ben.send("live");
  assert.equal((await news.next()).value.message.data, "live");
});

test("what was live before an absence leaves no hole in the list", LIMIT, async (t) => {
  const [ada, ben] = await publicPair(t);
  const list = mount(t, useMessages, ada, { pageSize: 2 });
  await eventually(() => list().status, "ready");
  await ben.send({ text: 0 });
  await eventually(() => texts(list().data), [0]);
  await adaNode.setOffline(true);
  await eventually(async () => (await benNode.call("topic.list", { topic_ids: [ben.id] })).topics[0].state !== "joined");
  await Promise.all(range(1, 9).map((text) => ben.send({ text })));
  await adaNode.setOffline(false);
  await eventually(() => ada.count(), 9);
  await eventually(() => isDeepStrictEqual(texts(list().data), range(9 - list().data.length, 9)));
});

test("few rows pass through a list that catches up, which then has no hole and grows again", LIMIT, async (t) => {
  const [ada, ben] = await groupPair(t);
  await benNode.setOffline(true);
  await eventually(async () => (await adaNode.call("topic.list", { topic_ids: [ada.id] })).topics[0].state !== "joined");
  await Promise.all(range(0, 2000).map((text) => ada.send({ text })));
  await sleep(1000); // Younger messages count as live.
  const [store, passed] = [messagesStore(ben, FOLDED), new Set()];
  const shown = () => texts(store.getSnapshot().data);
  t.after(store.subscribe(() => shown().forEach((text) => passed.add(text))));
  await benNode.setOffline(false);
  await eventually(async () => [await ben.count(), shown().slice(-50)], [2000, range(1950, 2000)]);
  t.diagnostic(`${passed.size} rows`);
  assert.ok(passed.size < 500);
  await store.getSnapshot().loadOlder();
  const [oldest] = shown();
  await ben.send({ text: 2000 });
  await eventually(shown, range(oldest, 2001));
});

test("a list waits only in a flood of missed messages, and never with a live one", () => {
  for (const count of [MAX_TRICKLE - 1, MAX_TRICKLE, MAX_TRICKLE + 1]) {
    const pace = new CatchUp();
    for (const now of range(0, count)) pace.missed(now);
    pace.shown(count);
    assert.equal(pace.dueAt > count, count > MAX_TRICKLE);
    pace.live();
    assert.equal(pace.dueAt, 0);
    for (const n of range(0, 100)) assert.equal(pace.missed(60_000 + 200 * n), 1); // a talk with a slow clock
  }
});

test("several rooms are one list, in pages without holes", LIMIT, async (t) => {
  const rooms = await Promise.all(["busy", "quiet", "empty"].map((name) => alone(t, name)));
  const roomOf = (n) => rooms[Number([0, 1, 11].includes(n))];
  const ids = [];
  for (const text of range(0, 14)) ids.push(await sleep(2).then(async () => (await roomOf(text).send({ text })).id)); // Rooms are merged by the millisecond.
  const list = mount(t, useMessages, rooms, { ...FOLDED, pageSize: 4 });
  await eventually(() => texts(list().data), range(10, 14));
  await roomOf(14).send({ text: 14 });
  await rooms[1].react(ids[11], "+");
  await eventually(() => rows(list().data), ["10", "11 +1!", "12", "13", "14"]);
  const [ten] = list().data;
  for (const oldest of [6, 2, 0]) {
    await Promise.all([list().loadOlder(), list().loadOlder()]);
    await eventually(() => [texts(list().data), list().hasOlder, list().isLoadingOlder], [range(oldest, 15), oldest > 0, false]);
  }
  assert.ok(list().data[10] === ten && list().data.every(({ data, room }) => room === roomOf(data.text)));
  await end(rooms[2]);
  await rooms[1].retract(ids[0]);
  await eventually(() => texts(list().data), range(1, 15));

  assert.equal(messagesStore([...rooms]), messagesStore([...rooms].reverse()));
  assert.deepEqual([[], [rooms[0], null]].map((some) => mount(t, useMessages, some)).map((hook) => hook().data), [[], []]);
  await eventually(() => [[], [null]].map((some) => messagesStore(some).getSnapshot().status), ["ready", "loading"]);
  assert.throws(() => messagesStore(rooms, { around: ids[1] }), /one room/);
});

test("counts in every row share their calls and take no cursor, and by takes any number of values", LIMIT, async (t) => {
  const room = await alone(t, "", { index: ["target"] });
  const targets = range(0, 500).map((n) => `post ${n}`);
  const sent = await Promise.all([0, 0, MAX_VALUES - 1, MAX_VALUES, 499].map((n) => room.send({ kind: "reply", target: targets[n] })));
  for (const [size, sum] of [[0, 0], [MAX_VALUES - 1, 2], [MAX_VALUES, 3], [MAX_VALUES + 1, 4]]) {
    const counts = Object.values(await room.count({ where: { target: [...targets.slice(0, size), ...targets.slice(0, Math.min(1, size))] }, by: "target" }));
    assert.deepEqual([counts.length, counts.reduce((a, b) => a + b, 0)], [size, sum]);
  }

  const [calls, loops] = ["count", "messages"].map((name) => t.mock.method(room, name));
  const stores = targets.map((target) => countStore(room, { where: { kind: "reply", target } }));
  for (const store of stores) t.after(store.subscribe(() => {}));
  const shown = () => [0, 1, 499].map((n) => stores[n].getSnapshot().data);
  await eventually(shown, [2, 0, 1]);
  await room.retract(sent[0].id);
  await eventually(shown, [1, 0, 1]);
  await Promise.all([room.send({ kind: "post" }), room.send({ kind: "reply", target: targets[1] })]);
  await eventually(shown, [1, 1, 1]);
  assert.deepEqual([calls.mock.calls.map(({ arguments: [{ where }] }) => [where.target].flat().length), loops.mock.callCount()], [[500, 500, 1], 0]);

  const page = (size) => ({ where: { target: targets.slice(0, size) }, by: "target" });
  const replies = mount(t, useCount, room, page(1));
  await eventually(() => replies().data, { "post 0": 1 });
  assert.deepEqual(countStore(room, page(2)).getSnapshot().data, { "post 0": 1, "post 1": 0 });
  calls.mock.resetCalls();
  const longer = mount(t, useCount, room, page(3));
  await eventually(() => longer().data, { "post 0": 1, "post 1": 1, "post 2": 0 });
  const { id } = await room.send({ target: targets[2] });
  await eventually(() => longer().data["post 2"], 1);
  assert.deepEqual(calls.mock.calls.map(({ arguments: [{ where }] }) => where.target), [targets.slice(1, 3), [targets[2]]]);
  await room.retract(id);
  await eventually(() => longer().data["post 2"], 0);
});

test("a name in a public room stays current, and other options for the list of rooms warn", LIMIT, async (t) => {
  const [ada, ben] = await publicPair(t, { names: true, state: true });
  await ada.synced();
  const name = mount(t, useName, ada, benNode.id);
  await eventually(() => name().status, "ready");
  for (const text of ["Ben", "Benjamin"]) await ben.setName(text).then(() => eventually(() => name().data, text));

  const warned = t.mock.method(process, "emitWarning", () => {});
  mount(t, useRooms, adaNode, { names: true, schema: { messages: z.any() } });
  roomsStore(adaNode, { schema: { messages: z.any() }, names: true, mirror: undefined });
  assert.equal(warned.mock.callCount(), 0);
  roomsStore(adaNode, { names: true });
  assert.match(warned.mock.calls[0].arguments[0], /pass the same everywhere/);
});
