/** Stores and hooks, with real React under StrictMode and real sidecars. */
import { fromGuide } from "../testing/dom.mjs";

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cp, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { isDeepStrictEqual } from "node:util";

import { Kukuri, TestNetwork } from "kukuri-sidecar";
import { useConnectionLost, useEntries, useEntry, useFileUrl, useJoinRequests, useMembers, useMessages, useName, useOffline, usePeople, useRoom, useRooms, useSync } from "kukuri-sidecar/react";
import { entriesStore, entryStore, messagesStore } from "kukuri-sidecar/stores";
import { createElement, memo, StrictMode, useEffect } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";

import { FOLLOW } from "../inside.mjs";
import { MAX_APPENDED, MAX_UNREAD_REACH, MAX_UNSTORED } from "../stores/messages.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";
import { sendAlone } from "../testing/send_alone.mjs";
import { bury, cap } from "../testing/slow_state.mjs";

const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "hooks-"));
const open = (name) => Kukuri.open({ app: "hooks-test", network, dataDir: join(folder, name), command, env, firstPauseMs: 10 });
const [adaNode, benNode] = await Promise.all([open("ada"), open("ben")]);
after(async () => {
  await Promise.all([adaNode.close(), benNode.close(), network.close()]);
  await rm(folder, { recursive: true });
});

const range = (from, to) => Array.from({ length: to - from }, (_, at) => from + at);
const dataOf = (hook) => () => hook.now.data.map(({ data }) => data);

async function eventually(read, expected = true) {
  for (const end = Date.now() + 90_000; Date.now() < end; await sleep(20)) if (isDeepStrictEqual(await read(), expected)) return;
  assert.deepEqual(await read(), expected);
}

function render(t, Component, props) {
  const element = document.createElement("div");
  const root = createRoot(element);
  const update = (next) => flushSync(() => root.render(createElement(StrictMode, null, createElement(Component, next))));
  update(props);
  t.after(() => root.unmount());
  return { element, update, unmount: () => root.unmount() };
}

/** `now` is what the hook has returned last, and `statuses` has each change of its status. */
function mount(t, useHook, ...args) {
  const hook = { statuses: [] };
  const record = (snapshot) => {
    if (snapshot.status !== hook.now?.status) hook.statuses.push(snapshot.status);
    hook.now = snapshot;
  };
  const Probe = (props) => record(useHook(...props.args));
  return Object.assign(hook, render(t, Probe, { args }));
}

async function group(t, options) {
  const room = await adaNode.create("test", options);
  t.after(() => room.leave({ discard: true }));
  return room;
}

test("a newcomer is not admitted, ready, removed, and fails once it has left", async (t) => {
  const ada = await group(t, { names: true });
  await ada.state.set("task/1", "Water");
  const [rooms, offline] = [mount(t, useRooms, Promise.resolve(benNode), { names: true }), mount(t, useOffline, benNode)];
  const [people, members, sync] = [usePeople, useMembers, useSync].map((hook) => mount(t, hook, ada));
  await offline.now.setOffline(true);
  const ben = await rooms.now.join(await ada.invite());
  await eventually(() => [offline.now.data, rooms.now.data[0] === ben, sync.now.data?.state], [true, true, "alone"]);
  const hooks = [[useEntries, "task/"], [useEntry, "task/1"], [useRoom], [useMessages], [useSync], [usePeople], [useMembers]].map(([hook, more]) => mount(t, hook, ben, more));
  const [entries, entry, room] = hooks;
  const allAre = (status) => eventually(() => hooks.map(({ now }) => now.status), hooks.map(() => status));
  await allAre("not_admitted");
  const [owner] = people.now.data;

  await offline.now.setOffline(false);
  await allAre("ready");
  await ben.setName("Ben");
  const { person } = ben;
  await eventually(() => [entries.now.data[0]?.value, entry.now.data?.value, room.now.data.mine], ["Water", "Water", `~${person}/`]);
  await eventually(() => [people.now.data.some(({ name }) => name === "Ben"), members.now.data.length, sync.now.data.state], [true, 2, "synced"]);
  assert.ok(people.now.data.includes(owner));

  await ada.remove(person);
  await allAre("not_admitted");
  const name = mount(t, useName, ada, person);
  await eventually(() => [room.now.data.standing, name.now.data, sync.now.data.state], ["removed", "Ben", "alone"]);
  assert.ok(hooks.every(({ statuses }) => !statuses.includes("failed")));

  await ben.leave({ discard: true });
  hooks.push(mount(t, useEntries, ben, "mounted afterwards"));
  await allAre("failed");
  assert.deepEqual([entries.now.error.kind, rooms.now.data], ["closed", []]);
});

test("an effect's default does not replace the group's value on a newcomer", async (t) => {
  const ada = await group(t);
  await ada.state.set("budget", 500);
  await bury(ada.state);
  await cap(adaNode, 16_384);
  const ben = await benNode.join(await ada.invite());
  t.after(() => ben.leave({ discard: true }));
  function useSetting(key) {
    const entry = useEntry(ben, key);
    useEffect(() => void (entry.status === "ready" && !entry.data && ben.state.set(key, 0)), [entry, key]);
    return entry;
  }
  const [budget, rent, sync] = [mount(t, useSetting, "budget"), mount(t, useSetting, "rent"), mount(t, useSync, ben)];
  await ben.admitted();
  await eventually(() => sync.now.data?.partial);
  await ben.state.list({ partial: true });
  await cap(adaNode, 0);
  await eventually(() => ada.state.get("rent"), 0);
  assert.deepEqual([await ada.state.get("budget"), budget.now.data.value, rent.now.data.value], [500, 500, 0]);
});

test("a hook loads without a room, fails with the cause, and can try again", async (t) => {
  const room = await adaNode.join("no state yet");
  t.after(() => room.leave({ discard: true }));
  const entries = mount(t, useEntries, null);
  assert.deepEqual([entries.now.status, entries.now.data], ["loading", []]);
  entries.update({ args: [room] });
  await eventually(() => entries.now.error?.kind, "mode_mismatch");
  await adaNode.join("no state yet", { state: true });
  entries.now.retry();
  await eventually(() => entries.statuses, ["loading", "failed", "loading", "ready"]);

  const [live, rooms] = [mount(t, useMessages, room), mount(t, useRooms, Promise.reject(new Error("no host")))];
  await sendAlone(room, "without history");
  await eventually(dataOf(live), ["without history"]);
  assert.equal(rooms.now.error.message, "no host");
  assert.throws(() => entriesStore(Promise.resolve(room)), /not a room/);
  assert.throws(() => entriesStore(room, { prefix: "a" }), /prefix is text/);
  assert.throws(() => messagesStore(room, { pageSize: 0 }), /at least 1/);
});

test("one change among 5,000 entries renders one row, also after a restart of the sidecar", async (t) => {
  const room = await group(t);
  for (let from = 0; from < 5000; from += 250) await room.state.setMany(range(from, from + 250).map((n) => [`row/${n}`, { text: "old" }]));
  const watch = t.mock.method(room.state, FOLLOW);
  const rendered = new Set();
  const Row = memo(({ entry }) => rendered.add(entry.key) && entry.value.text);
  const List = () => createElement("p", null, useEntries(room, "row/").data.map((entry) => createElement(Row, { key: entry.key, entry })));
  const [list, same, one] = [render(t, List), mount(t, useEntries, room, "row/"), mount(t, useEntry, room, "row/1")];
  await eventually(() => [rendered.size, one.now.status], [5000, "ready"]);
  const untouched = one.now;
  async function change(key) {
    rendered.clear();
    await adaNode.call("state.set", { topic_id: room.id, key, value_b64: btoa(JSON.stringify({ text: key })) });
    await eventually(() => list.element.textContent.includes(key));
    assert.deepEqual([...rendered], [key]);
  }
  await change("row/1234");

  const back = new Promise((resolve) => room.on("rejoin", resolve));
  killSidecar(adaNode.sidecar.pid);
  const meanwhile = [mount(t, useMessages, room), mount(t, useEntry, room, "row/2"), mount(t, useSync, room)];
  await back;
  await change("row/4321");
  for (const hook of [same, ...meanwhile]) await eventually(() => hook.statuses, ["loading", "ready"]);
  assert.equal(one.now, untouched);
  await room.state.delete("row/1");
  await eventually(() => one.now.data === undefined);

  assert.equal(watch.mock.callCount(), 2); // one for both lists, and one for the single keys
  for (const mounted of [list, same]) mounted.unmount();
  await eventually(() => watch.mock.calls[0].arguments[0].signal.aborted);

  // More reads than the sidecar takes at once.
  const stores = range(1000, 1400).flatMap((n) => [entryStore(room, `row/${n}`), entriesStore(room, `row/${n}`)]);
  const removers = stores.map((store) => store.subscribe(() => {}));
  await eventually(() => stores.every((store) => store.getSnapshot().status === "ready"));
  for (const remove of removers) remove();
});

test("the connection is lost while the sidecar restarts", async (t) => {
  const told = [];
  const hook = mount(t, () => {
    const snapshot = useConnectionLost(adaNode);
    if (snapshot.data !== told.at(-1)) told.push(snapshot.data);
    return snapshot;
  });
  await eventually(() => hook.now.status, "ready");
  killSidecar(adaNode.sidecar.pid);
  await eventually(() => told, [false, true, false]);
});

test("a list reaches back to its first unread message, up to a bound", async (t) => {
  const ada = await group(t);
  const ben = await benNode.join(await ada.invite());
  t.after(() => ben.leave({ discard: true }));
  await ben.admitted();
  async function opened(room, numbers) {
    const live = ada.messages();
    await Promise.all(numbers.map((n) => room.send(n)));
    // A message whose event comes after the store has opened would lengthen its list.
    for await (const { data } of live) if (data === numbers.at(-1)) break;
    await eventually(() => ada.count(), numbers.at(-1) + 1);
    const store = messagesStore(ada, { fromUnread: true, pageSize: 3 });
    const stop = store.subscribe(() => {});
    await eventually(() => store.getSnapshot().status, "ready");
    const { data, firstUnread } = store.getSnapshot();
    stop();
    return [data.length, data.find(({ id }) => id === firstUnread)?.data];
  }
  assert.deepEqual(await opened(ada, range(0, 10)), [3, undefined]);
  assert.deepEqual(await opened(ben, range(10, 14)), [9, 10]);
  assert.deepEqual(await opened(ada, range(14, 24)), [19, 10]);
  assert.deepEqual(await opened(ben, range(24, 10 + MAX_UNREAD_REACH)), [MAX_UNREAD_REACH, 10]);
  assert.deepEqual(await opened(ben, [10 + MAX_UNREAD_REACH]), [MAX_UNREAD_REACH, 11]);
  for (const [room, more] of [[[ada], {}], [ada, { around: "id" }], [ada, { fromUnread: 1 }]]) assert.throws(() => messagesStore(room, { fromUnread: true, ...more }), /fromUnread/);
});

test("the guide's components list a request with its greeting as text, and say why one cannot write", async (t) => {
  const [{ Requests, Composer }, ada, greeting] = [await fromGuide("jsx"), await group(t), '<img src="x">'];
  const [list, hook] = [render(t, Requests, { room: ada }).element, mount(t, useJoinRequests, ada)];
  const ben = await benNode.join((await ada.invite({ approval: true, withNotes: true })).invitation, { greeting });
  t.after(() => ben.leave({ discard: true }));
  const composer = render(t, Composer, { room: ben }).element;
  await eventually(() => [list.querySelector("q")?.textContent, hook.now.data.length, composer.textContent], [greeting, 1, "An admin has to let you in."]);
  assert.equal(list.querySelector("img"), null);
  list.querySelector("button").click();
  await eventually(() => [list.textContent, composer.textContent.includes("Send")], ["", true]);
  await ada.setAdminsOnly();
  await eventually(() => composer.textContent, "Only admins can post.");
});

test("messages come in pages, each once and in one order, and retracted ones go", async (t) => {
  const ada = await group(t);
  for (const n of range(0, 12)) await ada.send(n);
  const hers = mount(t, useMessages, ada, { pageSize: 5 });
  await eventually(dataOf(hers), range(7, 12));
  const [seven] = hers.now.data;
  const [{ id }] = await Promise.all([ada.send(12), hers.now.loadOlder(), hers.now.loadOlder()]);
  await eventually(dataOf(hers), range(2, 13));
  await Promise.all([ada.retract(id), hers.now.loadOlder()]);
  await eventually(() => [dataOf(hers)(), hers.now.hasOlder], [range(0, 12), false]);
  assert.equal(hers.now.data[7], seven);

  const ben = await benNode.join(await ada.invite());
  t.after(() => ben.leave({ discard: true }));
  const his = mount(t, useMessages, ben, { pageSize: 5 });
  await eventually(async () => (await ben.history()).messages.length, 12);
  await benNode.setOffline(true);
  await ben.send(12);
  await sleep(2); // Messages are ordered by the millisecond.
  await ada.send(13);
  await benNode.setOffline(false);
  for (const hook of [hers, his]) await eventually(() => hook.now.loadOlder().then(dataOf(hook)), range(0, 14));
});

test("the list of messages is bounded, and what has left it can be loaded again", async (t) => {
  const room = await group(t);
  const hook = mount(t, useMessages, room, { pageSize: 2 });
  await eventually(() => hook.now.status, "ready");
  const bound = 2 + MAX_APPENDED;
  await Promise.all(range(0, bound - 2).map((n) => room.send(n)));
  for (const count of [bound - 1, bound, bound + 1]) {
    await room.send(count - 1);
    await eventually(() => [dataOf(hook)(), hook.now.hasOlder], [range(0, count).slice(-bound), count > bound]);
  }
  await hook.now.loadOlder();
  await eventually(dataOf(hook), range(0, bound + 1));
});

for (const [kind, history] of [["signals", true], ["signals", false], ["direct messages", true]]) {
  test(`${kind} have a bound of their own, ${history ? "with" : "without"} history`, async (t) => {
    const ada = await adaNode.join(`${kind} ${history}`, { history });
    const ben = await benNode.join(ada.name, { history, peers: [(await adaNode.call("node.ticket")).ticket] });
    t.after(() => Promise.all([ada.leave({ discard: true }), ben.leave({ discard: true })]));
    const hook = mount(t, useMessages, ada, { pageSize: 2 });
    await eventually(() => [hook.now.status, ben.members.length], ["ready", 2]);
    const real = range(0, 30).map(String);
    await Promise.all(real.map((text) => ben.send(text)));
    await eventually(dataOf(hook), real);
    let sent = 0;
    for (const count of [MAX_UNSTORED - 1, MAX_UNSTORED, MAX_UNSTORED + 1, MAX_UNSTORED + 100]) {
      while (sent < count) await ben.send(sent++, kind === "signals" ? { keep: false } : { to: adaNode.id });
      await eventually(() => [dataOf(hook)(), hook.now.hasOlder], [[...real, ...range(0, count).slice(-MAX_UNSTORED)], false]);
    }
  });
}

test("a file's URL is shared, and lasts until its last component goes", async (t) => {
  const room = await group(t);
  const bytes = randomBytes(1e6);
  const file = await room.add(new File([bytes], "rose.png"));
  const [first, second, none, bad] = [file, { ...file }, null, { ticket: 7 }].map((one) => mount(t, useFileUrl, room, one));
  await eventually(() => [first, second, none, bad].map(({ now }) => now.status), ["ready", "ready", "ready", "failed"]);
  const url = first.now.data;
  assert.deepEqual([second.now.data, second.now.progress], [url, { bytes: 1e6, size: 1e6 }]);
  first.unmount();
  await sleep(0);
  assert.ok(bytes.equals(Buffer.from(await (await fetch(url)).arrayBuffer())));
  second.unmount();
  await sleep(0);
  await assert.rejects(fetch(url));
});

test("the Tauri package has the same hooks and stores", async (t) => {
  const copy = join(folder, "tauri");
  await cp(new URL("../../../host-example/tauri-plugin-kukuri/guest-js", import.meta.url), copy, { recursive: true, dereference: true });
  await symlink(new URL("../../node_modules", import.meta.url), join(folder, "node_modules"));
  await writeFile(join(copy, "app.mjs"), 'export * from "tauri-plugin-kukuri-api/react"; export * from "tauri-plugin-kukuri-api/stores";');
  const tauri = await import(pathToFileURL(join(copy, "app.mjs")));
  const room = await group(t);
  const hook = mount(t, tauri.useEntry, room, "title");
  await room.state.set("title", "Garden");
  await eventually(() => hook.now.data?.value, "Garden");
  assert.equal(tauri.entryStore(room, "title").getSnapshot(), hook.now);
});

test("the guide's components work in React, Svelte and Vue", async (t) => {
  const { App, Chat } = await fromGuide("jsx");
  const app = render(t, App, { node: adaNode }).element;
  app.querySelector("button").click();
  await eventually(async () => (await adaNode.remembered()).length, 1);
  const [room] = await adaNode.remembered();
  const chat = render(t, Chat, { room }).element;
  const [inSvelte, inVue] = [document.createElement("div"), document.createElement("div")];
  const svelte = await import("svelte");
  svelte.mount((await fromGuide("svelte")).default, { target: inSvelte, props: { room } });
  (await import("vue")).createApp((await fromGuide("vue")).default, { room }).mount(inVue);

  const text = "<img src=x onerror=alert(1)>";
  await Promise.all([room.state.set("task/1", text), room.send({ text })]);
  for (const element of [app, chat, inSvelte, inVue]) await eventually(() => element.querySelector("p")?.textContent, text);
  await room.share(new File(["x"], "rose.png"));
  await eventually(() => chat.querySelector("img[src^=blob]")?.alt, "rose.png");
});

test("useMembers shows a member's path, but none while the sidecar restarts or the topic is paused", async (t) => {
  const ada = await group(t);
  const ben = await benNode.join(await ada.invite());
  t.after(() => ben.leave({ discard: true }));
  const pathsOf = (members) => members.map(({ connected, path }) => `${connected} ${path}`).join();
  const [members, seen] = [mount(t, useMembers, ada), []];
  await eventually(() => pathsOf(members.now.data), "false null,true direct");
  ada.on("members", (list) => seen.push(pathsOf(list)));
  killSidecar(adaNode.sidecar.pid);
  await eventually(() => seen.find((one) => one !== "false null,true direct"), "false null,false null");
  await eventually(() => [seen.at(-1), pathsOf(members.now.data)], ["false null,true direct", "false null,true direct"]);
  await adaNode.call("topic.leave", { topic_id: ada.id, forget: false });
  await eventually(() => pathsOf(members.now.data), "false null,false null");
  await adaNode.call("topic.join", { topic_id: ada.id, access: "private" });
});
