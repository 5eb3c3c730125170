/** What a late first `messages()` gives, and what the host holds until then, with real sidecars. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { SharedBound } from "../early.mjs";
import { connect } from "../page.mjs";
import { config, groupOf, range, startNodes } from "../testing/nodes.mjs";
import { holds, until } from "../testing/ports.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const FOREVER = { history: "forever" };
const { nodes, close } = await startNodes(2);
const [node] = nodes;
after(close);

const when = (room, name) => new Promise((resolve) => room.on(name, resolve));
const dataOf = (messages) => messages.map(({ data }) => data);

async function take(messages, count) {
  const taken = [];
  while (taken.length < count) taken.push((await messages.next()).value);
  return taken;
}

/** Returns a loop that sees what comes from now on, and does not count as the room's first. */
const witness = (room) => room.messages({ notFrom: "00".repeat(32) });

/** Sends each value, as a signal if it is a string, and waits until the host has heard of it. */
async function send(from, to, values) {
  const seen = witness(to);
  await to.count();
  const messages = [];
  for (const value of values) {
    await from.send(value, { keep: typeof value !== "string" });
    messages.push(...(await take(seen, 1)));
  }
  await seen.return();
  return messages;
}

/** Sends numbered messages of which 41 fit into 8 MiB. */
async function sendLarge(room, count) {
  await send(room, room, range(count).map((number) => [number, "x".repeat(200_000)]));
}

/** Lets each permanent message count like one of `sendLarge`, as those are slow to send. */
function weighHeavily(t) {
  const { add } = SharedBound.prototype;
  t.mock.method(SharedBound.prototype, "add", function (early, cost) {
    add.call(this, early, Math.sign(cost) * 201_000);
  });
}

const sendSmall = (room, count) => send(room, room, range(count).map((number) => [number]));

async function rest(messages) {
  const taken = [];
  for await (const { data } of messages) taken.push(Array.isArray(data) ? data[0] : data);
  return taken;
}

function gapsOf(room) {
  const counts = [];
  room.on("gap", ({ count }) => counts.push(count));
  return counts;
}

function restart(of, room) {
  killSidecar(of.sidecar.pid);
  return when(room, "rejoin");
}

async function pageOf(t, host) {
  const { port1, port2 } = new MessageChannel();
  const served = serve(host, port1, { permissions: ["default", "talk"] });
  t.after(() => served.close().then(() => port1.close()));
  return port2;
}

test("a room that has given way holds no stored message, and its first loop gives more than 8 MiB", LIMIT, async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc");
  const used = () => (collect(), collect(), process.memoryUsage().heapUsed + process.memoryUsage().external);
  const room = await node.join("tray", FOREVER);
  const before = used();
  const gaps = gapsOf(room);
  await sendLarge(room, 45);
  assert.ok(used() - before < 2 << 20, `${used() - before} bytes`);
  await restart(node, room);
  const loop = room.messages();
  await room.send([45]);
  assert.deepEqual(dataOf(await take(loop, 46)).map(([number]) => number), range(46));
  await room.leave({ discard: true });
  await holds(node, 0, 1);
  assert.deepEqual(gaps, []);
});

for (const fromDisk of [false, true]) {
  test(`after a catch-up, an edit comes behind its target, from ${fromDisk ? "disk" : "memory"}`, LIMIT, async (t) => {
    weighHeavily(t);
    const ben = await nodes[1].join(`lunch ${fromDisk}`, FOREVER);
    const { id } = await ben.send({ text: "lunch at 12" });
    await ben.send({ text: "who comes?" });
    await restart(nodes[1], ben); // Only the history has the messages of a session that has ended.
    const ada = await node.join(await ben.invite());
    const seen = witness(ada);
    assert.deepEqual((await take(seen, 2)).map(({ late }) => late), [true, true]);
    await ben.edit(id, { text: "lunch at 1" });
    await ben.send({ text: "I do" });
    await take(seen, 2);
    await seen.return();
    if (fromDisk) await sendSmall(ada, 42);
    const texts = dataOf(await take(ada.messages(), 4)).map((data) => data.text ?? data.fields.text);
    assert.deepEqual(texts, ["lunch at 12", "who comes?", "lunch at 1", "I do"]);
    await Promise.all([ada.leave({ discard: true }), ben.leave({ discard: true })]);
  });
}

test("loops that close ends get all, and later ones what their rooms have held", LIMIT, async (t) => {
  weighHeavily(t);
  const own = await startNodes(1);
  t.after(own.close);
  const rooms = [];
  for (const name of ["ended, disk", "later, disk", "ended, memory", "later, memory"]) rooms.push(await own.nodes[0].join(name, FOREVER));
  const gaps = rooms.map(gapsOf);
  // The first gives way to the second, and that to the third. The other node's room takes nothing from them.
  for (const [at, count] of [22, 22, 20, 2].entries()) await sendSmall(rooms[at], count);
  const other = await node.join("other", FOREVER);
  await sendSmall(other, 20);
  const ended = [rooms[0].messages(), rooms[2].messages()];
  await own.nodes[0].close();
  const loops = [ended[0], rooms[1].messages(), ended[1], rooms[3].messages()];
  assert.deepEqual(await Promise.all(loops.map(rest)), [range(22), [], range(20), range(2)]);
  assert.deepEqual(gaps, [[], [22], [], []]);
  await other.leave({ discard: true });
});

test("a late first loop gives what a live one has got, also after a restart", LIMIT, async () => {
  const [ada, ben] = await groupOf(nodes);
  await until(() => ada.members.length === 2 && ben.members.length === 2);
  const live = await send(ben, ada, ["first", 1, 2, "between"]);
  await ben.sendPrivate(ada.person, "private");
  const [own, gone] = await send(ada, ada, [3, { text: "oops" }]);
  live.push(own, ...(await send(ben, ada, [4, "last"])));
  await ada.edit(gone.id, { text: "still" });
  const told = when(ada, "retracted");
  await ada.retract(gone.id);
  await told;
  await restart(node, ada);
  const loop = ada.messages();
  await ada.send(5);
  const late = await take(loop, 8);
  assert.deepEqual(dataOf(late), ["first", 1, 2, "between", 3, 4, "last", 5]);
  const fields = ({ position: _position, delivery: _delivery, ...rest }) => rest;
  assert.deepEqual(late.slice(0, 7).map(fields), live.map(fields));
  assert.equal(late[1].via, nodes[1].id);
  assert.deepEqual(dataOf(await take(ada.messages({ after: late[3].position }), 3)), [3, 4, 5]);
  await ada.send(6);
  assert.deepEqual(dataOf(await take(loop, 1)), [6]);
});

test("late arrivals come once, and the schema leaves out the same", LIMIT, async () => {
  const ben = await nodes[1].join("late", { ...FOREVER, key: createHash("sha256").update("late").digest("hex") });
  for (const value of [1, "invalid", 2]) await ben.send(value);
  const messages = { "~standard": { version: 1, validate: (value) => (typeof value === "number" ? { value } : { issues: [{ message: "no number" }] }) } };
  const ada = await node.join(await ben.invite(), { schema: { messages } });
  const live = await take(witness(ada), 2);
  const loop = ada.messages();
  const late = await take(loop, 2);
  await ben.send(3);
  assert.deepEqual(dataOf([...late, ...(await take(loop, 1))]), [1, 2, 3]);
  assert.deepEqual(late.map((one) => one.late), live.map((one) => one.late));
});

test("what a full history drops, or a node without a profile forgets, is still given", LIMIT, async (t) => {
  const full = await node.join("full", { history: { forever: true, max_bytes: 1 << 20 } });
  const ben = await nodes[1].join(await full.invite(), { history: { forever: true, max_bytes: 1 << 24 } });
  await until(() => ben.members.length === 2);
  await send(ben, full, range(30).map((number) => [number, "x".repeat(50_000)]));
  assert.ok((await full.count()) < 30);
  const loop = full.messages();
  await ben.send([30]);
  assert.deepEqual(dataOf(await take(loop, 31)).map(([number]) => number), range(31));

  const ephemeral = await Kukuri.open({ app: "test", ephemeral: true, config, command, env, firstPauseMs: 10 });
  t.after(() => ephemeral.close());
  const room = await ephemeral.join("ephemeral", FOREVER);
  await send(room, room, [1, 2]);
  await restart(ephemeral, room);
  assert.deepEqual(dataOf(await take(room.messages(), 2)), [1, 2]);
});

for (const isAllowed of [true, false]) {
  test(`a page that may ${isAllowed ? "" : "not "}open a cursor gets the early messages`, LIMIT, async (t) => {
    const call = node.sidecar.call.bind(node.sidecar);
    let follows = 0;
    // Only a Tauri capability can deny this one method.
    t.mock.method(node.sidecar, "call", (method, params, ...rest) => {
      if (method === "topic.follow" && !isAllowed) return Promise.reject(Object.assign(new Error("denied"), { kind: "not_allowed" }));
      if (method === "topic.follow" && params.topic_id) follows++;
      return call(method, params, ...rest);
    });
    const room = await (await connect(await pageOf(t, node))).join(`page ${isAllowed}`, FOREVER);
    const told = when(room, "retracted");
    for (const number of [1, 2]) await room.send(number);
    await room.retract((await room.send(3)).id);
    await told;
    // Without a cursor, the room must not give way, but keeps the newest 8 MiB.
    const gaps = gapsOf(room);
    if (isAllowed) weighHeavily(t);
    for (const number of range(42)) await room.send([number, isAllowed ? "" : "x".repeat(200_000)]);
    const last = when(room, "retracted");
    await room.retract((await room.send(4)).id);
    await last;
    const got = dataOf(await take(room.messages(), isAllowed ? 44 : 41)).map((data) => data[0] ?? data);
    assert.deepEqual([got, gaps], isAllowed ? [[1, 2, ...range(42)], []] : [range(42).slice(1), [4]]);
    assert.equal(follows, Number(isAllowed));
  });
}

test("limits that were lowered meanwhile leave what the history still has", LIMIT, async () => {
  const room = await node.join("lowered", FOREVER);
  await send(room, room, [1, 2]);
  await node.join("lowered", { history: { hours: 1 } });
  await send(room, room, [3]);
  const loop = room.messages();
  await room.send(4);
  assert.deepEqual(dataOf(await take(loop, 4)), [1, 2, 3, 4]);
});

test("a first loop after a leave gets what the room has held", LIMIT, async () => {
  const room = await node.join("left", FOREVER);
  await send(room, room, [1, 2]);
  await room.leave({ discard: true });
  assert.deepEqual(await rest(room.messages()), [1, 2]);
});

test("a first loop that reads from disk has no gap after a retraction and a hiding", LIMIT, async (t) => {
  weighHeavily(t);
  const [room, other] = await groupOf(nodes);
  const gaps = gapsOf(room);
  await sendSmall(room, 45);
  const [mistake] = await send(room, room, [["mistake"]]);
  const [spam] = await send(other, room, [["spam"]]);
  for (const change of [() => room.retract(mistake.id), () => room.remove(spam.person, { hideMessages: true })]) await Promise.all([when(room, "retracted"), change()]);
  const messages = room.messages();
  const got = await take(messages, 45);
  await room.leave({ discard: true });
  assert.deepEqual([got.map(({ data }) => data[0]), await rest(messages), gaps], [range(45), [], []]);
});
