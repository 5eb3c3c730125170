import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { Kukuri, Sidecar, TestNetwork } from "../client.mjs";
import { decode, encode } from "../payload.mjs";
import { costOf, MAX_UNREAD_BYTES, Reader } from "../reader.mjs";
import { MAX_SESSIONS, Seen } from "../seen.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";
import { newKey, PASSWORD } from "../testing/room_secrets.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "rooms-"));
after(() => Promise.all([network.close(), rm(folder, { recursive: true })]));

async function open(t, options) {
  const node = await Kukuri.open({ app: "rooms-test", network, command, env, firstPauseMs: 10, ...options });
  t.after(() => node.close());
  return node;
}

const when = (room, name, wanted = () => true) => new Promise((resolve) => room.on(name, (value) => wanted(value) && resolve(value)));
const names = (members) => members.map(({ state }) => state.name).sort().join();
const present = (room, wanted) => when(room, "members", (members) => names(members) === wanted);

async function take(messages, count) {
  const taken = [];
  while (taken.length < count) taken.push((await messages.next()).value.data);
  return taken;
}

async function pair(t, options) {
  const nodes = await Promise.all([open(t), open(t)]);
  const ada = await nodes[0].join(t.name, { ...options, me: { name: "Ada" } });
  const ben = await nodes[1].join(await ada.invite(), { me: { name: "Ben" } });
  await Promise.all([present(ada, "Ada,Ben"), present(ben, "Ada,Ben")]);
  return { nodes, ada, ben };
}

test("members meet by name and password, and exchange every kind of data", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t), open(t)]);
  const ada = await one.join("ばら", { password: PASSWORD, history: true, me: { name: "Ada" } });
  assert.equal((await ada.send({ text: "alone" })).state, "queued");
  assert.deepEqual(await ada.send({ x: 1 }, { keep: false }), { id: null, state: "alone" });
  const ben = await two.join(" ばら ".normalize("NFD"), { password: PASSWORD, history: true, me: { name: "Ben" } });
  const heard = ben.messages({ past: true });
  assert.deepEqual(await take(heard, 1), [{ text: "alone" }]);
  await present(ada, "Ada,Ben");

  const sent = ["こんにちは", "12", 12, null, [1, { a: true }], new Uint8Array([0, 255]), new Uint8Array(), "x".repeat(100_000)];
  await Promise.all(sent.map((data) => ada.send(data)));
  assert.deepEqual(await take(heard, sent.length), sent);
  assert.deepEqual(await take(ada.messages({ past: true }), sent.length + 1), [{ text: "alone" }, ...sent]);

  await ben.setMe({ name: "Benedict" });
  await present(ada, "Ada,Benedict");
  await ben.leave();
  assert.equal((await heard.next()).done, true);
  await present(ada, "Ada");
  await assert.rejects(ben.send("late"), /this room was left/);
});

test("the stored past is read in order, and a late joiner gets it once", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t), open(t)]);
  const ada = await one.join("past", { history: true });
  const past = Array.from({ length: 150 }, (_, at) => at);
  for (const number of past) await ada.send(number);
  assert.deepEqual(await take(ada.messages({ past: true }), past.length), past);
  const heard = (await two.join(await ada.invite())).messages({ past: true });
  const first = await take(heard, past.length);
  await ada.send("live");
  assert.deepEqual(first.toSorted((a, b) => a - b), past);
  assert.deepEqual(await take(heard, 1), ["live"]);
});

test("a room survives a killed sidecar, and repeats no message", LIMIT, async (t) => {
  const { nodes, ada, ben } = await pair(t, { password: PASSWORD, history: true });
  const heard = ben.messages({ past: true });
  await ada.send("before");
  assert.deepEqual(await take(heard, 1), ["before"]);
  await ben.send("mine");
  assert.deepEqual(await take(ada.messages(), 2), ["before", "mine"]);
  const id = nodes[1].id;
  const back = when(ben, "rejoin");
  killSidecar(nodes[1].sidecar.pid);
  await ada.send("meanwhile");
  await back;
  assert.deepEqual(await take(heard, 2), ["mine", "meanwhile"]);
  await ada.send("after");
  assert.deepEqual(await take(heard, 1), ["after"]);
  assert.equal(nodes[1].id, id);
  await present(ben, "Ada,Ben");
});

test("a private file is stored encrypted", LIMIT, async (t) => {
  const room = await (await open(t)).create("family");
  const bytes = randomBytes(100);
  const file = await room.sharePrivate(room.person, bytes);
  assert.notEqual(file.hash, (await room.add(bytes)).hash);
  assert.deepEqual(await readFile((await room.fetch(file)).path), bytes);
  await assert.rejects(room.send({ file }), { kind: "invalid_params", message: /sendPrivate/ });
  await assert.rejects(room.state.set("cover", file), { kind: "invalid_params", message: /sendPrivate/ });
  const forAll = { file: await room.add(bytes) };
  await assert.rejects(room.sendPrivate(room.person, forAll), { kind: "invalid_params", message: /sharePrivate/ });
  await room.sendPrivate(room.person, forAll, { sharedFiles: true });
});

test("stored messages whose events were lost come all the same, once and in order", LIMIT, async (t) => {
  const large = "x".repeat(200_000);
  const node = await open(t);
  const full = await node.join("stuck", { history: { max_bytes: 20_000_000 } });
  const room = await node.join("lagging", { history: { max_bytes: 20_000_000 } });
  const [stuck, heard, gap] = [full.messages(), room.messages(), when(room, "gap")];
  for (let at = 0; at <= Math.ceil(MAX_UNREAD_BYTES / large.length); at++) await full.send(large);
  const count = 310; // The client queues 256 events, and the sidecar 8 MiB.
  for (let number = 0; number < count; number++) await room.send([number, number < 260 ? "" : large]);
  await stuck.return();
  assert.equal((await gap).author, null);
  await room.send([count]);
  for (let number = 0; number <= count; number++) assert.equal((await heard.next()).value.data[0], number);
});

test("a loop that reads late gets more than its queue holds", LIMIT, async (t) => {
  const { ada, ben } = await pair(t);
  const heard = ben.messages();
  const count = Math.ceil((1.2 * MAX_UNREAD_BYTES) / 200_000);
  for (let at = 0; at < count; at++) await ada.send([at, "x".repeat(200_000)]);
  assert.deepEqual((await take(heard, count)).map(([at]) => at), [...Array(count).keys()]);
  const gap = when(ada, "gap");
  ada.messages();
  assert.ok((await gap).count > 0, "the first loop is told what did not fit before it began");
});

test("files are shared and fetched, as paths and as bytes", LIMIT, async (t) => {
  const { ada, ben } = await pair(t, { key: newKey() });
  const content = randomBytes(3_000_000);
  await writeFile(join(folder, "rose.jpg"), content);
  await ada.share(join(folder, "rose.jpg"), { fields: { text: "look" } });
  const own = ada.messages();
  const { file, id } = await ada.share(new Uint8Array([1, 2, 3]), { name: "small", withId: true });
  await own.next();
  const { value: message } = await own.next();
  assert.deepEqual([message.id, message.data], [id, { file }]);
  const [large, small] = await take(ben.messages(), 2);
  assert.deepEqual([large.text, large.file.name, large.file.size], ["look", "rose.jpg", content.length]);
  await assert.rejects(ben.fetch({ ...large.file, size: 10 }), (error) => error.is("blob_too_large"));
  let onProgress;
  const progress = new Promise((resolve) => (onProgress = resolve));
  const { path } = await ben.fetch(large.file, { path: join(folder, "copy.jpg"), onProgress });
  assert.ok(content.equals(await readFile(path)));
  assert.equal((await progress).size, content.length);
  assert.deepEqual((await ben.fetch(small.file)).bytes, new Uint8Array([1, 2, 3]));
});

test("a listener learns what became of a message", LIMIT, async (t) => {
  const { ada } = await pair(t);
  const told = when(ada, "delivery");
  const { id } = await ada.send("hello");
  assert.deepEqual(await told, { id, state: "acked" });
});

test("a profile remembers a private room with its past", LIMIT, async (t) => {
  const dataDir = join(folder, "profile");
  const first = await open(t, { dataDir });
  await (await first.join("diary", { password: PASSWORD, history: true, remember: true })).send("dear diary");
  await first.close();
  const [room, ...others] = await (await open(t, { dataDir })).remembered({ me: { name: "Ada" } });
  assert.deepEqual([room.name, room.access, names(room.members), others], ["diary", "private", "Ada", []]);
  assert.deepEqual(await take(room.messages({ past: true }), 1), ["dear diary"]);
});

test("mistakes are named, and none of them joins a public room", LIMIT, async (t) => {
  const node = await open(t);
  await assert.rejects(node.join("a", { pasword: "x" }), /no option "pasword"/);
  await assert.rejects(node.join("a", { password: undefined }), /password is empty/);
  const room = await node.join("a", { password: PASSWORD });
  await assert.rejects(node.join((await room.invite()).slice(0, 40)), (error) => error.is("invalid_params"));
  assert.equal(await node.join(`"${await room.invite()}"\n`), room);
  assert.equal((await node.call("topic.list")).topics.length, 1);
  await assert.rejects(room.send({ picture: Buffer.from("x") }), /has at .picture bytes/);
  await assert.rejects(room.send(), /cannot send undefined/);
  await assert.rejects(room.send("x".repeat(300_000)), /max_message_bytes.*blob\.add/s);
  await assert.rejects(room.send("x".repeat(2_000_000)), /blob\.add/);
  await assert.rejects(node.call("topic.publish", { topic_id: room.id, payload_b64: Buffer.from("x") }), /base64/);
  assert.throws(() => room.on("message", () => {}), /messages\(\)/);
  async function myOwnFunction() {
    await node.call("topic.leave", { topic_id: "0".repeat(64) });
  }
  await assert.rejects(myOwnFunction(), (error) => error.stack.includes("myOwnFunction"));
});

test("a call says that start() was forgotten", LIMIT, async () => {
  const kept = Sidecar.keep(async () => {}, { command, env });
  const warned = new Promise((resolve) => process.once("warning", resolve));
  const giveUp = new AbortController();
  const waiting = kept.call("ping", {}, { signal: giveUp.signal }).catch(() => {});
  await assert.rejects(kept.call("ping", {}, { timeoutMs: 10 }), /await start\(\) first/);
  assert.match((await warned).message, /await start\(\) first/);
  giveUp.abort();
  await waiting;
});

test("payloads of hosts without rooms are text or bytes", () => {
  assert.equal(decode(new TextEncoder().encode("hello")), "hello");
  assert.deepEqual(decode(new Uint8Array([255, 1])), new Uint8Array([255, 1]));
  assert.deepEqual(encode(new Uint16Array([1, 2, 3]).subarray(1, 2)), new Uint8Array([0, 2, 0]));
});

test("the filter of repeats passes each number once, in whatever order it comes", () => {
  const seen = new Seen();
  const numbers = Array.from({ length: 2000 }, (_, at) => (at * at + 7 * at) % 499);
  assert.deepEqual(numbers.filter((seq) => seen.add({ author: "a", session: 1, seq })), [...new Set(numbers)]);
});

test("the filter of repeats forgets the oldest session above its bound", () => {
  for (const over of [-1, 0, 1]) {
    const seen = new Seen();
    for (let session = 0; session < MAX_SESSIONS + over; session++) seen.add({ author: "a", session, seq: 1 });
    assert.equal(seen.add({ author: "a", session: 0, seq: 1 }), over > 0);
  }
});

test("a reader holds events up only above its bound", async () => {
  for (const [over, expected] of [[-1, "room"], [0, "room"], [1, "full"]]) {
    const reader = new Reader(() => true);
    reader.push({ size: MAX_UNREAD_BYTES - costOf({ size: 0 }) + over, seq: null });
    const full = new Promise((resolve) => setImmediate(resolve, "full"));
    assert.equal(await Promise.race([reader.hasRoom().then(() => "room"), full]), expected);
  }
});

test("what is meant for one person does not go to everybody", LIMIT, async (t) => {
  const room = await (await open(t)).create("family");
  const { person } = room;
  for (const options of [{ withPerson: person }, { toPerson: person }, person, room.people[0], [person]]) {
    await assert.rejects(room.send("psst", options), { name: "TypeError", message: /sendPrivate/ });
  }
  for (const options of [{ to: person }, { toPerson: person }, person]) {
    await assert.rejects(room.share(new Uint8Array(3), options), { name: "TypeError", message: /sharePrivate/ });
  }
  assert.deepEqual([await room.count(), (await room.fileUsage()).files], [0, 0]);
});

test("setMe is one call, keeps the others in the list, and lasts through a restart", LIMIT, async (t) => {
  const node = await open(t);
  const ada = await node.join(t.name, { me: { name: "Ada" } });
  const ben = await (await open(t)).join(await ada.invite(), { me: { name: "Ben" } });
  await present(ada, "Ada,Ben");
  const { mock } = t.mock.method(node.sidecar, "call");
  await ada.setMe({ name: "Adele" });
  assert.deepEqual(mock.calls.map(({ arguments: [method] }) => method).filter((method) => method !== "ping"), ["topic.join"]);
  assert.equal(names(ada.members), "Adele,Ben");
  await present(ben, "Adele,Ben");
  const rejoined = when(ada, "rejoin");
  killSidecar(node.sidecar.pid);
  await rejoined;
  assert.deepEqual(ada.me, { name: "Adele" });
});
