/** Loops on the sidecar's cursors, pages, catching up and retraction, with real sidecars. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { Kukuri, TestNetwork } from "../client.mjs";
import { Loops, MAX_RETRACTED } from "../loops.mjs";
import { MAX_UNREAD_BYTES } from "../reader.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";
import { loadPage } from "../testing/tauri_page.mjs";
import { sendAlone } from "../testing/send_alone.mjs";

const LIMIT = { timeout: 120_000 };
const LARGE = "x".repeat(200_000);
const key = randomBytes(32).toString("hex");
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "loops-"));
after(() => Promise.all([network.close(), rm(folder, { recursive: true })]));

async function open(t, options) {
  const node = await Kukuri.open({ app: "loops-test", network, command, env, firstPauseMs: 10, ...options });
  t.after(() => node.close());
  return node;
}

const range = (count) => [...Array(count).keys()];
const when = (room, name, wanted = () => true) => new Promise((resolve) => room.on(name, (value) => wanted(value) && resolve(value)));
const met = (...rooms) => Promise.all(rooms.map((room) => when(room, "members", (members) => members.length === 2)));

async function take(messages, count, pick = ({ data }) => data) {
  const taken = [];
  while (taken.length < count) taken.push(pick((await messages.next()).value));
  return taken;
}

function restart(node, room) {
  killSidecar(node.sidecar.pid);
  return when(room, "rejoin");
}

test("a saved position goes on in a later run, and pages lead back to the first message", LIMIT, async (t) => {
  const dataDir = join(folder, "position");
  const first = await open(t, { dataDir });
  const before = await first.join("diary", { key, history: "forever" });
  for (const number of range(150)) await before.send(number);
  const positions = await take(before.messages({ past: true, after: null }), 100, ({ position }) => position);
  await first.close();

  const room = await (await open(t, { dataDir })).join("diary", { key, history: true });
  const heard = room.messages({ past: true, after: positions.at(-1) });
  await room.send(150);
  assert.deepEqual(await take(heard, 51), range(151).slice(100));
  const newest = await room.history({ limit: 130 });
  const oldest = await room.history({ before: newest.before });
  assert.deepEqual([newest.messages.length, oldest.before], [130, null]);
  assert.deepEqual([...newest.messages, ...oldest.messages].map(({ data }) => data), range(151).reverse());
  await assert.rejects(room.messages({ after: "nonsense" }).next(), { kind: "invalid_params" });
  await assert.rejects(room.history({ limit: 0 }), TypeError);
});

test("forever and other limits end each other, also through a restart", LIMIT, async (t) => {
  const node = await open(t);
  const room = await node.join("limits", { history: { hours: 48 } });
  const limits = async () => (await node.call("topic.join", { topic_id: room.id })).history;
  await node.join("limits", { history: { forever: true, max_bytes: 5_000_000 } });
  await restart(node, room);
  assert.deepEqual(await limits(), { forever: true, hours: null, max_messages: null, max_bytes: 5_000_000 });
  await node.join("limits", { history: { hours: 3 } });
  await restart(node, room);
  assert.deepEqual([(await limits()).forever, (await limits()).hours], [false, 3]);
});

test("a loop gets what is sent from its beginning on, through another join and a restart", LIMIT, async (t) => {
  const node = await open(t, { dataDir: join(folder, "plain") });
  const room = await node.join("plain", { remember: true });
  await sendAlone(room, "early");
  const first = room.messages({ past: true });
  await sendAlone(room, "between");
  const second = room.messages();
  await Promise.all([sendAlone(room, "joining"), node.join("plain"), node.join(await room.invite()), sendAlone(room, "joined")]);
  await restart(node, room);
  await sendAlone(room, "back");
  assert.deepEqual(await take(first, 5), ["early", "between", "joining", "joined", "back"]);
  assert.deepEqual(await take(second, 3), ["joining", "joined", "back"]);
});

test("loops hear a room without presence, one that a call has left, and the last words", LIMIT, async (t) => {
  const node = await open(t);
  const auto = await node.join("auto", { params: { mode: "auto" } });
  await sendAlone(auto, "heard");
  assert.deepEqual(await take(auto.messages(), 1), ["heard"]);
  for (const [name, end] of [["left", (room) => room.leave({ discard: true })], ["closed", () => node.close()]]) {
    const room = await node.join(name, { history: true });
    const heard = room.messages();
    await node.call("topic.leave", { topic_id: room.id, discard: true });
    await node.join(name, { history: true });
    await room.send("last");
    await room.send("words");
    await end(room);
    assert.deepEqual(await take(heard, 2), ["last", "words"]);
  }
});

test("full loops of a lasting room hold up no other room, and lose nothing in a restart", LIMIT, async (t) => {
  const node = await open(t, { dataDir: join(folder, "full") });
  const [room, other] = [await node.join("full", { history: "forever" }), await node.join("other")];
  const count = Math.ceil((2.5 * MAX_UNREAD_BYTES) / LARGE.length);
  const live = room.messages();
  for (const number of range(count)) await room.send([number, LARGE]);
  const past = room.messages({ past: true });
  const number = ({ data }) => data[0];
  assert.deepEqual(await take(past, 1, number), [0]);
  await sendAlone(other, "through");
  assert.deepEqual(await take(other.messages(), 1), ["through"]);
  await restart(node, room);
  await room.send([count]);
  assert.deepEqual(await take(past, count, number), range(count + 1).slice(1));
  assert.deepEqual(await take(live, count + 1, number), range(count + 1));
});

test("a loop that was dropped holds nobody up", LIMIT, async (t) => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc");
  const room = await (await open(t)).join("dropped", { history: { max_bytes: 20_000_000 } });
  const count = Math.ceil((1.2 * MAX_UNREAD_BYTES) / LARGE.length);
  let isDone = false;
  const heard = take(room.messages(), count, ({ data }) => data[0]).finally(() => (isDone = true));
  room.messages();
  for (const number of range(count)) await room.send([number, LARGE]);
  for (; !isDone; await sleep(50)) collect();
  assert.deepEqual(await heard, range(count));
});

test("more loops than the sidecar has cursors can follow one another", LIMIT, async (t) => {
  const room = await (await open(t)).join("many", { history: true });
  await room.send("one");
  await room.send("two");
  for (const _ of range(260)) for await (const { data } of room.messages({ past: true })) if (data === "one") break;
  assert.deepEqual(await take(room.messages({ past: true }), 2), ["one", "two"]);
});

test("a newcomer learns when it has caught up, and a member when it is alone", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t), open(t)]);
  const ada = await one.join("synced", { key, history: "forever" });
  for (const number of range(150)) await ada.send(number);
  assert.deepEqual(await ada.synced({ timeoutMs: 50 }), { state: "alone", complete: false, older: false, messages: 150, unsent: true, unsentFiles: [] });
  const ben = await two.join(await ada.invite());
  const [told, progress] = [when(ben, "synced"), []];
  const result = await ben.synced({ timeoutMs: Infinity, onProgress: (one) => progress.push(one) });
  assert.deepEqual(result, { state: "synced", complete: true, older: false, messages: 150, unsent: false, unsentFiles: [] });
  assert.equal((await ada.synced({ sent: true })).unsent, false);
  assert.deepEqual(await told, { complete: true, older: false });
  assert.ok(progress.every(({ fetched, expected }) => fetched <= 150 && expected >= 0));
  await assert.rejects((await two.join("no history")).synced(), { kind: "mode_mismatch" });
});

test("a retraction is told once, also to a program that was away", LIMIT, async (t) => {
  const dataDir = join(folder, "retract");
  const [one, two] = await Promise.all([open(t), open(t, { dataDir })]);
  const ada = await one.join("retract", { key, history: "forever" });
  const ben = await two.join(await ada.invite());
  await met(ada, ben);
  const [own, heard] = [[], ben.messages()];
  ada.on("retracted", (told) => own.push(told));
  const { id } = await ada.send("oops");
  const [position] = await take(heard, 1, (message) => message.position);
  await assert.rejects(ben.retract(id), { kind: "unknown_message" });
  const told = when(ben, "retracted");
  await ada.retract(id);
  assert.deepEqual(await told, { id, author: one.id });
  await ada.send("kept");
  assert.deepEqual(await take(heard, 1), ["kept"]);
  assert.deepEqual(await take(ada.messages({ past: true }), 1), ["kept"]);
  assert.deepEqual(own, [{ id, author: one.id }]);
  await two.close();

  const [later, missed] = [await (await open(t, { dataDir })).join("retract", { key, history: true }), []];
  later.on("retracted", (one) => missed.push(one.id));
  for (const _ of range(2)) assert.deepEqual(await take(later.messages({ after: position }), 1), ["kept"]);
  assert.deepEqual(missed, [id]);
});

test("a keeper's loops are empty, and end with the room", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t), open(t)]);
  const keeper = await two.join(await (await one.join("kept", { key, history: "forever" })).invite("keeper"));
  const next = keeper.messages({ past: true }).next();
  await restart(two, keeper);
  await keeper.leave({ discard: true });
  assert.deepEqual([keeper.access, (await next).done], ["keeper", true]);
});

test("windows of Tauri have cursors of their own, which a reload replaces", LIMIT, async (t) => {
  const { sidecar } = await open(t);
  const [called, entries] = [new Set(), sidecar.subscribe({ types: ["topic.entry"] })];
  const enter = async (label) => (await (await loadPage(folder, sidecar, label, called)).Kukuri.open()).join("windows", { history: true });
  await enter("main");
  const rooms = [await enter("main"), await enter("second")];
  const loops = rooms.map((room) => room.messages());
  await rooms[0].send("one");
  const { id } = await rooms[1].send("two");
  for (const loop of loops) assert.deepEqual(await take(loop, 2), ["one", "two"]);
  const cursors = new Set(await take(entries, 4, ({ cursor }) => cursor));
  assert.equal(cursors.size, 2);

  await rooms[1].retract(id);
  await rooms[0].synced({ timeoutMs: 1 });
  assert.deepEqual(await take(rooms[0].messages({ past: true }), 1), ["one"]);
  const permissions = await readFile(new URL("../../../host-example/tauri-plugin-kukuri/permissions/default.toml", import.meta.url), "utf8");
  const [look, talk] = ["look", "talk"].map((name) => permissions.split("[[permission]]").find((one) => one.includes(`identifier = "${name}"`)));
  assert.deepEqual([...called].filter((method) => !look.includes(`"${method}"`)).sort(), ["topic.handle", "topic.join", "topic.publish", "topic.retract"]);
  assert.ok(talk.includes('"topic.retract"'));
});

test("a room remembers so many retractions", async () => {
  for (const over of [-1, 0, 1]) {
    let told = 0;
    const loops = new Loops({}, { hears: () => true, emit: () => told++ });
    for (const id of [...range(MAX_RETRACTED + over), 0]) await loops.pass({ kind: "retraction", message_id: id });
    assert.equal(told, MAX_RETRACTED + over + (over > 0));
  }
});
