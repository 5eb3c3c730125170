import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Kukuri, SidecarClosed, SidecarExit, TestNetwork } from "../client.mjs";
import { Joins, MAX_PEERS, MAX_WAYS } from "../joins.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";
import { loadPage } from "../testing/tauri_page.mjs";

const LIMIT = { timeout: 120_000 };
const key = randomBytes(32).toString("hex");
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "rooms-"));
after(() => Promise.all([network.close(), rm(folder, { recursive: true })]));

async function open(t, options) {
  const node = await Kukuri.open({ app: "rooms-test", network, command, env, firstPauseMs: 10, ...options });
  t.after(() => node.close());
  return node;
}

function warnings(t) {
  const emit = t.mock.method(process, "emitWarning", () => {});
  return () => emit.mock.calls.map(({ arguments: [warning] }) => warning.message ?? warning);
}

function restart(node, room) {
  killSidecar(node.sidecar.pid);
  return new Promise((resolve) => room.on("rejoin", resolve));
}

async function take(messages, count) {
  const taken = [];
  while (taken.length < count) taken.push((await messages.next()).value);
  return taken;
}

const settings = (node, room) => node.call("topic.join", { topic_id: room.id, access: room.access });

for (const hasProfile of [false, true]) {
  test(`a room keeps its key and options ${hasProfile ? "with" : "without"} a profile`, LIMIT, async (t) => {
    let onDown;
    const dataDir = hasProfile ? join(folder, "options") : undefined;
    const [inviter, node] = await Promise.all([open(t), open(t, { dataDir, onDown: () => onDown?.() })]);
    const theirs = await inviter.join("staff", { key, history: { max_messages: 5000 }, params: { max_message_bytes: 9000 } });
    const [member, keeper] = [await theirs.invite(), await theirs.invite("keeper")];
    await theirs.leave();
    const { topic_id } = await inviter.call("topic.join", { topic_id: theirs.id, mode: "signed" });
    const { invitation: twin } = await inviter.call("topic.invite", { topic_id });

    const room = await node.join(member, { me: { name: "Ada" }, history: { hours: 48 }, params: { author_per_s: 1 } });
    for (const lesser of [keeper, twin]) assert.equal(await node.join(lesser, { history: true }), room);
    const before = await settings(node, room);
    assert.deepEqual([before.history.hours, before.history.max_messages, before.presence.state], [48, 5000, { name: "Ada" }]);

    // This join waits for the next process, and must not get there before the key.
    const isDown = new Promise((resolve) => (onDown = resolve));
    const isBack = restart(node, room);
    await isDown;
    assert.equal(await node.join(twin), room);
    await isBack;
    assert.deepEqual({ ...(await settings(node, room)), state: null }, { ...before, state: null });
    assert.deepEqual([room.access, room.me], ["private", { name: "Ada" }]);
    const publish = () => node.call("topic.publish", { topic_id, payload_b64: "", if_isolated: "queue" });
    await assert.rejects(Promise.all(Array.from({ length: 60 }, publish)), { kind: "rate_limited" });
  });
}

test("`remembered` keeps the name and the limits, and a note is a warning once", LIMIT, async (t) => {
  const dataDir = join(folder, "remembered");
  const first = await open(t, { dataDir });
  await first.join("diary", { key, remember: true, me: { name: "Ada" }, history: { max_messages: 5000 } });
  await first.close();
  const [node, told] = [await open(t, { dataDir }), warnings(t)];
  const [room] = await node.remembered({ history: true });
  const weak = await node.join("weak", { key: "0".repeat(64), checkSecret: false });
  await restart(node, weak);
  assert.deepEqual([room.me, (await settings(node, room)).history.max_messages], [{ name: "Ada" }, 5000]);
  assert.deepEqual([room.note, told()], [null, [weak.note]]);
});

test("members see the same time, session and number of a message", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t), open(t)]);
  const ada = await one.join("order", { history: true });
  const ben = await two.join(await ada.invite());
  const loops = [ada.messages({ past: true }), ben.messages({ past: true })];
  await Promise.all([1, 2, 3].flatMap((number) => [ada.send(number), ben.send(number)]));
  const stamps = async (loop) => (await take(loop, 6)).map((m) => `${m.time} ${m.author} ${m.session} ${m.seq}`).sort();
  assert.deepEqual(await stamps(loops[0]), await stamps(loops[1]));
});

/** What holds in Node and in a page alike. `isClosed` is the error after `close`. */
async function checkMistakes(node, isClosed) {
  const room = await node.join("mistakes", { key, history: true });
  const size = 900 * 1024;
  const limit = (await settings(node, room)).max_payload_bytes;
  await assert.rejects(room.send(new Uint8Array(size)), { kind: "message_too_large", details: { size: size + 1, limit }, message: /share/ });
  await assert.rejects(room.share(new Uint8Array(size)), { kind: "blob_too_large", details: { size, limit: 750 * 1024 }, message: /path/ });
  await assert.rejects(room.setMe({ name: "x".repeat(1 << 20) }), { kind: "invalid_params" });

  await room.leave();
  const again = await node.join("mistakes", { key });
  await assert.rejects(room.send("x"), /this room was left/);
  await node.close();
  const calls = [again.send("x"), again.share(new Uint8Array(1)), again.invite(), again.setMe({}), node.join("a"), node.remembered()];
  await Promise.all(calls.map((call) => assert.rejects(call, isClosed)));
}

test("large data and calls after the end are named", LIMIT, async (t) => {
  const node = await open(t);
  const isClosed = (error) => error instanceof SidecarClosed && error instanceof SidecarExit && /was closed$/.test(error.message);
  await checkMistakes(node, isClosed);
  await assert.rejects(node.call("ping"), isClosed);
});

test("so they are in a page of Tauri", LIMIT, async (t) => {
  const guest = await loadPage(folder, (await open(t)).sidecar, "main");
  assert.throws(() => guest.Kukuri.open({ profile: 1 }), /has no option "profile"/);
  await checkMistakes(await guest.Kukuri.open(), { name: "KukuriError", kind: "closed" });
});

test("a room keeps so many spellings and peers, and never drops the first spelling or a key", () => {
  for (const over of [-1, 0, 1]) {
    const joins = new Joins();
    const ways = [{ topic_id: "first" }, { key_hex: key }, ...Array.from({ length: MAX_WAYS - 2 + over }, (_, at) => ({ invitation: `${at}` }))];
    for (const way of [...ways, ways.at(-1)]) joins.add(way, { access: "private" });
    for (let at = 0; at < MAX_PEERS + over; at++) joins.add({ ...ways[0], bootstrap: [`${at}`] }, { access: "private" });
    const repeats = joins.repeats();
    assert.deepEqual([repeats.length, repeats[0].bootstrap.length], [MAX_WAYS, MAX_PEERS].map((most) => most + Math.min(0, over)));
    assert.deepEqual([repeats[0].topic_id, repeats[1].key_hex, repeats.at(-1).invitation], ["first", key, ways.at(-1).invitation]);
  }
});

test("a room warns when a limit that was left out drops a message", LIMIT, async (t) => {
  const [dataDir, options, large, told] = [join(folder, "full"), { key, history: { hours: 720 } }, new Uint8Array(255 << 10), warnings(t)];
  const trimmed = () => told().filter((text) => text.includes("`history.max_bytes` was left out"));
  const first = await open(t, { dataDir });
  const room = await first.join("diary", options);
  for (let count = 0; count < 256; count++) await room.send(large); // So many fit into 64 MiB.
  await first.close(); // A node that is alone refuses to push out what still waits in its queue.
  assert.deepEqual(trimmed(), []);

  await (await (await open(t, { dataDir })).join("diary", options)).send(large);
  while (!trimmed().length) await sleep(10, undefined, { signal: t.signal });
  assert.match(trimmed()[0], /^room "diary": /);
});

test("a plain topic is no remembered room, and keeps its unsigned members", LIMIT, async (t) => {
  const dataDir = join(folder, "plain");
  const first = await open(t, { dataDir });
  const { topic_id } = await first.call("topic.join", { topic: "plain", remember: true });
  await first.call("topic.join", { topic: "signed", mode: "signed", remember: true });
  await first.join("mixed", { remember: true, params: { allow_unsigned: true } });
  await first.close();
  const node = await open(t, { dataDir });
  assert.deepEqual((await node.remembered()).map(({ name }) => name).sort(), ["mixed", "signed"]);
  assert.equal((await node.call("topic.list", { topic_ids: [topic_id] })).topics[0].allow_unsigned, true);
});
