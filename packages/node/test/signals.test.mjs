/** Signals in Node, in pages of the bridge and in React, with real sidecars. */
import "../testing/dom.mjs";

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { createElement, StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { z } from "zod";

import { serve } from "../bridge.mjs";
import { pageClient } from "../page/client.mjs";
import { portLink } from "../page/port.mjs";
import { useSignals } from "../react.mjs";
import { signalsStore } from "../stores.mjs";
import { eventually, range, startNodes } from "../testing/nodes.mjs";
import { until } from "../testing/ports.mjs";
import { killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const CURSOR = { key: "cursor" };
const { nodes, close } = await startNodes(2);
const [adaNode, benNode] = nodes;
const warnings = [];
process.on("warning", ({ message }) => warnings.push(message));
after(close);

let count = 0;
async function pair(t, bensOptions) {
  const ada = await adaNode.join(`room ${++count}`, { key: "3f9a0c51d7e2b8644a1f0e9d5c7b2a86e4d1093f7c5b8a2d6e0f4193b7a5c8d2" });
  const invitation = await ada.invite();
  const ben = await benNode.join(invitation, bensOptions);
  t.after(() => Promise.all([ada, ben].map((room) => room.leave({ discard: true }))));
  await until(() => ada.members.length === 2 && ben.members.length === 2);
  return { ada, ben, invitation };
}

function listen(t, room) {
  const heard = [];
  const stop = room.on("signal", (signal) => heard.push(signal));
  t.after(stop);
  return { heard, stop, data: (key = "cursor") => heard.filter((signal) => signal.key === key).map(({ data }) => data) };
}

function shown(t, room, key = "cursor", options = {}) {
  const store = signalsStore(room, key, options);
  t.after(store.subscribe(() => {}));
  return () => store.getSnapshot().data.map(({ data }) => data);
}

async function openPage(t, invitation, permissions = ["default", "talk"]) {
  const { port1, port2 } = new MessageChannel();
  serve(benNode, port1, { permissions });
  t.after(() => port2.close());
  const link = portLink(port2);
  const node = await pageClient(() => link).open();
  return { room: await node.join(invitation), unload: () => port2.close() };
}

const reaches = (room, listeners) => eventually(() => room.signal(null, { key: "probe" }), { listeners, reached: listeners });
const subscriptions = async (node) => (await node.call("metrics.get")).limits.subscriptions.used;

test("a room listens exactly while it has listeners, beside its handlers", LIMIT, async (t) => {
  const { ada, ben } = await pair(t);
  await ben.handle("echo", (data) => data);
  assert.deepEqual([await ada.signal(1), await subscriptions(benNode)], [{ listeners: 0, reached: 0 }, 1]);
  const [first, second] = [listen(t, ben), listen(t, ben)];
  await reaches(ada, 1);
  await ben.handle("other", () => 2);
  await ada.signal({ x: 1 }, CURSOR);
  await ada.signal(Uint8Array.of(0, 255));
  await eventually(() => [second.data(), second.data(null)], [[{ x: 1 }], [Uint8Array.of(0, 255)]]);
  const { author, time } = first.heard.at(-1);
  assert.ok(author === adaNode.id && Math.abs(time - Date.now()) < 60_000);
  assert.equal(await ada.request(benNode.id, "echo", 7), 7);
  first.stop();
  await ada.signal({ x: 2 }, CURSOR);
  await eventually(() => [first.data(), second.data()], [[{ x: 1 }], [{ x: 1 }, { x: 2 }]]);
  second.stop();
  await reaches(ada, 0);
  assert.deepEqual([await subscriptions(adaNode), await subscriptions(benNode), await ada.request(benNode.id, "other")], [1, 1, 2]);
  await eventually(listen(t, ben).data, [{ x: 2 }]);
});

test("a component that mounts later has the standing values, until the member goes", LIMIT, async (t) => {
  const { ada, ben } = await pair(t);
  const early = listen(t, ben);
  await ada.signal("here", CURSOR);
  await ada.signal(true, { key: "typing" });
  await eventually(() => [early.data(), early.data("typing")], [["here"], [true]]);
  const element = document.createElement("div");
  const root = createRoot(element);
  t.after(() => root.unmount());
  const Cursors = () => useSignals(ben, "cursor").data.map(({ data }) => data).join();
  root.render(createElement(StrictMode, null, createElement(Cursors)));
  await eventually(() => element.textContent, "here");
  await ada.signal("there", CURSOR);
  await eventually(() => element.textContent, "there");
  await ada.leave({ discard: true });
  await eventually(() => element.textContent, "");
  const late = listen(t, ben);
  await sleep(0);
  assert.deepEqual(late.heard, []);
  assert.throws(() => signalsStore(ben), TypeError);
});

test("a second page and a reloaded one get the standing values", LIMIT, async (t) => {
  const { ada, ben, invitation } = await pair(t);
  await ada.signal("here", CURSOR);
  const { setImmediate } = globalThis;
  delete globalThis.setImmediate; // A browser has none.
  t.after(() => Object.assign(globalThis, { setImmediate }));
  const first = await openPage(t, invitation);
  await eventually(shown(t, first.room), ["here"]);
  const second = await openPage(t, invitation);
  await eventually(shown(t, second.room), ["here"]);
  const host = listen(t, ben);
  await eventually(host.data, ["here"]);
  host.stop();
  for (const page of [first, second]) page.unload();
  await reaches(ada, 0);
  const reloaded = await openPage(t, invitation);
  await eventually(shown(t, reloaded.room), ["here"]);
  const ofPage = shown(t, ada);
  await reloaded.room.signal("from a page", CURSOR);
  await eventually(ofPage, ["from a page"]);
});

test("a window that never said goodbye costs a later one no value, and no listener gets one twice", LIMIT, async (t) => {
  const { ada, ben, invitation } = await pair(t);
  await benNode.call("topic.handle", { topic_id: ben.id, owner: "a closed window", signals: true });
  await ada.signal("here", CURSOR);
  await reaches(ada, 1);
  await sleep(500); // The value has settled.
  const host = listen(t, ben);
  await eventually(host.data, ["here"]);
  await eventually(shown(t, (await openPage(t, invitation)).room), ["here"]);
  await ada.signal("here", CURSOR);
  await ada.signal("there", { key: "last" });
  await eventually(() => [host.data(), host.data("last")], [["here", "here"], ["there"]]);
  const numbers = host.heard.filter(({ key }) => key === "cursor").map(({ number }) => number);
  assert.ok(numbers[0] < numbers[1], `${numbers}`);
});

test("a store with maxAgeMs forgets each value at that age, also one that it gets late", LIMIT, async (t) => {
  const { ada, ben } = await pair(t);
  const [lasting, brief] = [shown(t, ben), shown(t, ben, "cursor", { maxAgeMs: 1500 })];
  await reaches(ada, 1);
  await ada.signal("first", CURSOR);
  await eventually(brief, ["first"]);
  await sleep(500);
  const sentAt = Date.now();
  await ada.signal("second", CURSOR);
  await eventually(brief, ["second"]);
  await eventually(brief, []);
  assert.ok(Date.now() - sentAt >= 1490);
  const [late, endless] = [shown(t, ben, "cursor", { maxAgeMs: 1000 }), shown(t, ben, "cursor", { maxAgeMs: 2 ** 40 })];
  await sleep(0);
  assert.deepEqual([lasting(), late(), endless()], [["second"], [], ["second"]]);
  for (const options of [{ maxAgeMs: 0 }, { maxAgeMs: "5" }, { maxAgeMs: NaN }, { maxAge: 5 }]) assert.throws(() => signalsStore(ben, "cursor", options), TypeError);
});

test("a page without the permission cannot signal, and its store says why", LIMIT, async (t) => {
  const { invitation } = await pair(t);
  const { room } = await openPage(t, invitation, ["default", "topic.join"]);
  await assert.rejects(room.signal(1), { kind: "not_allowed" });
  const store = signalsStore(room, "cursor");
  t.after(store.subscribe(() => {}));
  await eventually(() => store.getSnapshot().error?.kind, "not_allowed");
});

test("calls that nobody awaits pile up nowhere, and warn once", LIMIT, async (t) => {
  const { ada, ben } = await pair(t);
  const { data, heard } = listen(t, ben);
  await reaches(ada, 1);
  await ada.signal("first", CURSOR);
  await eventually(data, ["first"]);
  for (const x of range(5000)) void ada.signal(x, CURSOR);
  await eventually(() => data().at(-1), 4999);
  const numbers = heard.filter(({ key }) => key === "cursor").map(({ number }) => number);
  assert.equal(numbers.at(-1) - numbers[0], 2);
  const frames = await Promise.all(range(66).map((n) => ada.signal(n)));
  assert.deepEqual(frames.slice(0, 2).map(({ reached }) => reached), [1, 0]); // One is under way, and 64 may wait.

  for (const _ of range(50)) void ada.signal("x".repeat(2000));
  await assert.rejects(ada.signal("x".repeat(2000), CURSOR), { kind: "message_too_large" });
  for (const options of [{ key: "" }, { key: 5 }, { kye: "cursor" }]) await assert.rejects(ada.signal(1, options), TypeError);
  await ada.leave({ discard: true });
  await assert.rejects(ada.signal(1), /this room was left/);
  assert.equal(warnings.filter((text) => /was not sent.*1024 bytes/.test(text)).length, 1, warnings.join("\n"));
});

test("a schema checks signals in both directions", LIMIT, async (t) => {
  const { ada, ben } = await pair(t, { schema: { signals: { cursor: z.object({ x: z.number().default(0) }) } } });
  const invalid = [];
  ben.on("invalid", ({ signal, key, author, value }) => invalid.push({ signal, key, author, value }));
  const { data } = listen(t, ben);
  await ada.signal({ x: "far" }, CURSOR);
  await eventually(() => invalid, [{ signal: true, key: "cursor", author: adaNode.id, value: { x: "far" } }]);
  await ada.signal({}, CURSOR);
  await ada.signal("anything", { key: "other" });
  await eventually(() => [data(), data("other")], [[{ x: 0 }], ["anything"]]);
  await assert.rejects(ben.signal({ x: "far" }, CURSOR), /the signal does not fit/);
});

test("a slow listener gets the newest value, and loses no other event", LIMIT, async (t) => {
  const { ada, ben } = await pair(t);
  const [seen, gaps, messages] = [[], [], ben.messages()];
  ben.on("gap", (gap) => gaps.push(gap));
  const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
  t.after(ben.on("signal", ({ key, data }) => key === "cursor" && seen.push(data)));
  await reaches(ada, 1);
  // This process, which is also Ben's host, writes to Ada's sidecar but reads nothing meanwhile.
  const sent = [];
  for (const x of range(40)) {
    sent.push(adaNode.call("topic.signal", { topic_id: ada.id, key: "cursor", payload_b64: btoa(`${x}`) }));
    await new Promise((resolve) => process.nextTick(resolve));
    block(20);
  }
  block(300);
  await Promise.all([...sent, ada.send("a message")]);
  await eventually(() => seen.at(-1), 39);
  assert.ok(seen.length < 10, `${seen}`);
  assert.deepEqual([(await messages.next()).value.data, gaps], ["a message", []]);
});

test("listening resumes after a pause and a crash, and nothing stale is sent", LIMIT, async (t) => {
  const { ada, ben } = await pair(t);
  const [adas, bens] = [listen(t, ada), listen(t, ben)];
  await reaches(ada, 1);
  await benNode.call("topic.leave", { topic_id: ben.id, forget: false });
  await ben.signal("back", { key: "paused" });
  await ada.signal("after the pause", CURSOR);
  await eventually(() => [bens.data(), adas.data("paused")], [["after the pause"], ["back"]]);

  const rejoined = new Promise((resolve) => ben.on("rejoin", resolve));
  killSidecar(benNode.sidecar.pid);
  const lost = [ben.signal("stale", CURSOR), ben.signal("stale", CURSOR), ben.signal("stale")];
  await until(() => benNode.sidecar.state.phase !== "running");
  for (const result of await Promise.all([...lost, ben.signal("stale", CURSOR)])) assert.deepEqual(result, { listeners: 0, reached: 0 });
  await rejoined;
  await ada.signal("after the crash", CURSOR);
  await ben.signal("fresh", CURSOR);
  await eventually(() => [bens.data().at(-1), adas.data(), adas.data(null)], ["after the crash", ["fresh"], []]);
});
