/** Many state writes at once, and watches of many keys, with real sidecars. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { serve } from "../bridge.mjs";
import { Kukuri, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import { tauriLink } from "../page/port.mjs";
import { MAX_MORE } from "../page/tauri_writes.mjs";
import { command, env } from "../testing/real_sidecar.mjs";
import { View } from "../watch.mjs";
import { MAX_AHEAD, MAX_ROUND_CHARS, Writes } from "../writes.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const node = await Kukuri.open({ app: "writes-test", network, command, env, firstPauseMs: 10 });
after(() => node.close().then(() => network.close()));

const range = (count) => [...Array(count).keys()];
const kinds = (writes) => Promise.all(writes.map((write) => write.then(() => "ok", (error) => error.kind ?? error.name)));
const entry = (value) => ({ key: "count", value_b64: btoa(value) });

function heardUntil(room, last) {
  const values = [];
  return new Promise((resolve) => room.on("state", ({ entries }) => values.push(...entries.map(({ value }) => value)) && values.includes(last) && resolve(values)));
}

test("writes at once keep their order and their own errors, with a schema that takes its time", LIMIT, async () => {
  const validate = async (value) => (value % 50 === 0 && (await sleep(5)), value === 7 ? { issues: [{ message: "no" }] } : { value });
  const room = await node.join("order", { state: true, schema: { state: { "~standard": { validate } } } });
  const heard = heardUntil(room, 399);
  const refused = { 7: "TypeError", 8: "not_owner", 9: "message_too_large" };
  const writes = range(400).map((at) => room.state.set(at === 8 ? `~${"0".repeat(64)}/a` : "count", at === 9 ? "x".repeat(2 << 20) : at));
  assert.deepEqual(await Promise.all([kinds(writes), room.state.get("count")]), [range(400).map((at) => refused[at] ?? "ok"), 399]);
  assert.deepEqual(await heard, range(400).filter((at) => !refused[at]));
});

test("writes that find the room gone are repeated in order, and a death fails only one round", LIMIT, async () => {
  const room = await node.join("gone", { state: true });
  const first = room.state.set("count", 100);
  const left = first.then(() => node.call("topic.leave", { topic_id: room.id, discard: true }));
  let writes = range(300).map((at) => room.state.set("count", at));
  await Promise.all([left, kinds(writes), ...writes.slice(2 * MAX_AHEAD + 2)]);
  assert.equal(await room.state.get("count"), 299);

  writes = range(400).map((at) => room.state.set("count", at));
  void writes[10].then(() => process.kill(node.sidecar.pid, "SIGKILL"));
  assert.ok((await kinds(writes)).filter((kind) => kind !== "ok").length <= MAX_AHEAD + 1);
  assert.equal(await room.state.get("count"), 399);
});

test("the rooms of a node share a bound on open writes, and large writes go alone", LIMIT, async () => {
  const { id } = await node.join("bounds", { state: true });
  async function mostOpen(rooms, count, params = entry(1)) {
    let [open, most] = [0, 0];
    const call = (...args) => ((most = Math.max(most, ++open)), node.call(...args).finally(() => open--));
    const all = range(rooms).map(() => new Writes({ call, openTopic: () => id }));
    await Promise.all(all.flatMap((writes) => range(1 + count).map(() => writes.add("state.set", params)))); // The first goes at once.
    return most;
  }
  for (const ahead of [MAX_AHEAD - 1, MAX_AHEAD, MAX_AHEAD + 1]) assert.equal(await mostOpen(1, 1 + ahead), 1 + Math.min(ahead, MAX_AHEAD));
  assert.ok((await mostOpen(4, 70)) <= 4 + MAX_AHEAD);
  const value_b64 = "A".repeat(MAX_ROUND_CHARS / 2 - 100);
  const spare = MAX_ROUND_CHARS / 2 - JSON.stringify({ key: "", value_b64 }).length;
  for (const over of [-1, 0, 1]) assert.equal(await mostOpen(1, 2, { key: "k".repeat(spare + over), value_b64 }), over > 0 ? 1 : 2);
});

test("a page's sets and deletions keep their order through the bridge", LIMIT, async (t) => {
  const { port1, port2 } = new MessageChannel();
  t.after(() => port2.close());
  serve(node, port1, { permissions: ["default", "talk"] });
  const room = await (await connect(port2)).join("page", { state: true });
  const [heard, values] = [heardUntil(room, 199), range(200).map((at) => (at % 3 === 2 ? undefined : at))];
  await Promise.all(values.map((value) => (value === undefined ? room.state.delete("count") : room.state.set("count", value))));
  assert.deepEqual(await heard, values);
});

test("the order holds where Tauri's commands overtake each other", LIMIT, async () => {
  const room = await node.join("tauri", { state: true });
  const count = MAX_MORE + 2;
  let commands = 0;
  const link = tauriLink(async (_, { method, params, more }) => {
    if (++commands % 2) await sleep(3);
    if (!more) return await node.call(method, params);
    return await Promise.all([params, ...more].map((one) => node.call(method, one).then((Ok) => ({ Ok }), (Err) => ({ Err }))));
  });
  const heard = heardUntil(room, count - 1);
  const writes = range(count).map((at) => link.invoke("call", { method: "state.set", params: { topic_id: room.id, ...entry(at), ...(at === 0 && { key: "" }) } }));
  assert.deepEqual(await kinds(writes), range(count).map((at) => (at ? "ok" : "invalid_params")));
  assert.deepEqual([await heard, commands], [range(count).slice(1), 2]);
});

test("a frozen watch cannot be edited, and freezes nothing of other readers", LIMIT, async () => {
  const { state } = await node.join("frozen", { state: true });
  const [frozen, other] = [state.watch({ frozen: true }), state.watch()];
  await Promise.all([frozen.next(), other.next()]);
  await state.setMany({ a: { tags: [] }, b: new Uint8Array(1) });
  const [a] = (await frozen.next()).value;
  assert.throws(() => a.value.tags.push(1), TypeError);
  (await other.next()).value[0].value.tags.push(1);
  await state.delete("b");
  assert.deepEqual((await frozen.next()).value.map((one) => one === a), [true]);
});

test("a view agrees with a map, however many changes lie between two reads", () => {
  const [view, model] = [new View(0), new Map()];
  view.fill([{ version: 0, entries: [] }]);
  let shown;
  for (let version = 1, random = 1; version < 3000; version++) {
    random = (random * 48_271) % 2_147_483_647;
    const [key, value] = [`k${random % 41}`, random % 3 ? version : undefined];
    view.hear(version, [{ key, value }]);
    model.set(key, value);
    if (random % 17) continue;
    shown = view.take() ?? shown;
    assert.deepEqual(shown, [...model.keys()].sort().map((key) => ({ key, value: model.get(key) })).filter(({ value }) => value));
  }
});

test("messages that nobody takes go to the sidecar together, and keep their order around an edit", LIMIT, async (t) => {
  const room = await node.join("alone", { history: true });
  const { id } = await room.send({ at: 0 });
  const call = node.sidecar.call.bind(node.sidecar);
  const methods = [];
  let [open, most] = [0, 0];
  t.mock.method(node.sidecar, "call", (method, ...rest) => {
    methods.push(method);
    most = Math.max(most, ++open);
    return call(method, ...rest).finally(() => open--);
  });
  await Promise.all(range(60).map((at) => (at === 50 ? room.edit(id, { at }) : room.send({ at }))));
  assert.ok(most > 16, `${most} at once`);
  assert.equal(methods.filter((method) => /publish|edit/.test(method)).indexOf("topic.edit"), 50);
  const { messages } = await call("topic.history", { topic_id: room.id, limit: 64 });
  const sent = messages.sort((one, other) => one.author_seq - other.author_seq).map((one) => JSON.parse(atob(one.payload_b64)));
  assert.deepEqual(sent.slice(1).toSpliced(50, 1), range(60).toSpliced(50, 1).map((at) => ({ at })));
});
