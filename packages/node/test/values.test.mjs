/** The offline switch, settings, names, schemas and odd values, with two real sidecars that all cases share. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { z } from "zod";

import { Kukuri, TestNetwork } from "../client.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";
import { loadPage } from "../testing/tauri_page.mjs";
import { sendAlone } from "../testing/send_alone.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "values-"));
const open = (name) => Kukuri.open({ app: "values-test", network, dataDir: join(folder, name), command, env, firstPauseMs: 10 });
const [one, two] = await Promise.all([open("ada"), open("ben")]);
const warnings = [];
process.removeAllListeners("warning").on("warning", ({ message }) => warnings.push(message));

const when = (source, name, wanted = () => true) => new Promise((resolve) => source.on(name, (value) => wanted(value) && resolve(value)));
const next = async (loop) => (await loop.next()).value;
const values = (entries) => entries.map(({ value }) => value);

async function until(condition) {
  for (const end = Date.now() + 60_000; !(await condition()); await sleep(20)) assert.ok(Date.now() < end, `never: ${condition}`);
}

async function group(adas, bens) {
  const ada = await one.create("family", adas);
  const ben = await two.join(await ada.invite(), bens);
  await ben.admitted();
  return [ada, ben];
}

async function kill(node, room) {
  const back = when(room, "rejoin");
  killSidecar(node.sidecar.pid);
  await back;
}

after(async () => {
  await Promise.all([one.close(), two.close(), network.close()]);
  await rm(folder, { recursive: true });
});

test("an offline node works on, stays offline through a restart, and catches up", LIMIT, async (t) => {
  t.after(() => network.online(two)); // Else a failure here makes each later case wait a minute for its group.
  const [ada, ben] = await group();
  const told = [];
  const off = two.on("offline", (offline) => told.push(offline));
  await network.offline(two);
  await Promise.all([ben.send("from the train"), ben.state.set("a", 1), ada.state.set("b", 2)]);
  const file = await ben.add(new Uint8Array([7]));
  assert.deepEqual((await ben.fetch(file)).bytes, new Uint8Array([7]));
  await assert.rejects(ben.request(one.id, "ping", null, { timeoutMs: 500 }), { kind: "member_absent" });
  await kill(two, ben);
  assert.equal((await two.call("node.info")).working_offline, true);
  assert.equal((await ben.synced({ timeoutMs: 200 })).state, "alone");
  assert.deepEqual([values(await ada.state.list()), values(await ben.state.list())], [[2], [1]]);
  await network.online(two);
  assert.equal((await next(ada.messages({ past: true }))).data, "from the train");
  await until(async () => (await ada.state.get("a")) && (await ben.state.get("b")));
  assert.deepEqual(told, [false, true, false]);
  await assert.rejects(two.setOffline("false"), TypeError);
  off();
});

test("a room shows its settings and when it was first joined", LIMIT, async () => {
  const before = Date.now();
  const room = await one.join("settings", { state: { maxBytes: 1 << 20 }, mirror: { maxBytes: 5 } });
  const { joinedAt } = room;
  assert.ok(before <= joinedAt && joinedAt <= Date.now());
  const settings = { history: false, state: { maxBytes: 1 << 20 }, mirror: { maxBytes: 5 }, freeFiles: false, remember: false, maxMessageBytes: 262_144 };
  assert.deepEqual(room.settings, settings);
  await one.join("settings", { history: { hours: 3 } });
  assert.equal(room.settings.history.hours, 3);
  assert.equal((await one.call("topic.list", { topic_ids: [room.id] })).topics[0].joined_at_ms, joinedAt);
});

test("names outlast absence and removal, and stay out of the app's state", LIMIT, async () => {
  const ada = await one.create("family", { names: true, schema: { state: z.number() } });
  assert.deepEqual((await one.call("state.list", { topic_id: ada.id })).entries, []);
  await ada.setName(" Ada\n");
  await ada.rename("Lovelaces");
  assert.deepEqual([ada.name, ada.people[0].name], ["Lovelaces", "Ada"]);
  const ben = await two.join(await ada.invite(), { names: true });
  await ben.setName("Ben");
  await when(ben, "name", (name) => name === "Lovelaces");
  for (const room of [ada, ben]) await when(room, "people", (people) => `${people.map(({ name }) => name).sort()}` === "Ada,Ben");
  assert.deepEqual([await ben.state.list(), await next(ben.state.watch())], [[], []]);
  await assert.rejects(ben.state.set(`~${ada.person}/.kukuri/name`, "Eve"));
  await ben.state.set(".kukuri/name", { not: "text" });
  await when(ada, "name", (name) => name === "family");
  for (const bytes of [255, 256]) await ada.setName("a".repeat(bytes));
  for (const bad of ["a".repeat(257), " ", 7, undefined, "\ud800"]) await assert.rejects(ada.setName(bad), TypeError);
  await ada.setName(null);
  const { person } = ben;
  await ada.remove(person);
  assert.deepEqual([ada.people.map(({ name }) => name), await ada.nameOf(person)], [[null], "Ben"]);

  const room = await one.join("no group", { state: true });
  await assert.rejects(room.setName("Ada"), /names: true/);
  await one.join("no group", { names: true });
  await room.setName("Ada");
  assert.equal(await room.nameOf(one.id), "Ada");
  await assert.rejects(room.rename("other"), /only a group/);
});

test("a schema leaves out and reports the values of others, and refuses ours", LIMIT, async () => {
  const Card = z.object({ title: z.string(), done: z.boolean().default(false) });
  const messages = z.string().refine((text) => text !== "throw" || assert.fail("boom")).refine(async () => true);
  const [ada, ben] = await group({ schema: { messages, state: { "card/": Card, "card/count": z.number(), "~/read/": z.number() } } });
  const invalid = [];
  ada.on("invalid", (told) => invalid.push(told));
  const [loop, watch] = [ada.messages(), ada.state.watch({ prefix: "card/" })];
  await ben.send(0, { to: one.id });
  for (const data of ["first", 1, "throw", "last"]) await ben.send(data);
  assert.deepEqual([(await next(loop)).data, (await next(loop)).data], ["first", "last"]);
  assert.deepEqual((await ada.history({ limit: 2 })).messages.map(({ data }) => data), ["last", "first"]);
  assert.deepEqual(invalid.splice(0).map(({ value }) => value), [0, 1, "throw"]);

  await ada.state.setMany({ "card/1": { title: "a" }, "card/count": 1, free: [] });
  assert.deepEqual(values(await next(watch)), [{ title: "a", done: false }, 1]);
  await until(() => ben.state.get("card/1"));
  await ben.state.setMany({ "card/1": { title: 5 }, [`${ben.state.mine}read/x`]: "no" });
  assert.deepEqual(values(await next(watch)), [1]);
  await assert.rejects(ada.state.get("card/1"), { kind: "invalid" });
  assert.deepEqual(values(await ada.state.list({ limit: 2 })), [1, []]);
  assert.deepEqual(invalid.map(({ key, person }) => [key, person]), [["card/1", ben.person], [`${ben.state.mine}read/x`, ben.person]]);
  assert.match(invalid[0].reason, /^title: /);

  await assert.rejects(ada.state.setMany({ free: 1, "card/2": {} }), /"card\/2" does not fit.*title/);
  assert.deepEqual(await ada.state.get("free"), []);
  for (const options of [{}, { keep: false }, { to: two.id }]) await assert.rejects(ada.send(1, options), (error) => error.issues.length === 1);
  for (const schema of [Card, { message: Card }, { state: { a: 1 } }, { state: () => true }]) await assert.rejects(one.join("x", { schema }), /Standard Schema/);
  await two.remembered({ schema: { state: { "card/1": Card } } });
  await assert.rejects(ben.state.get("card/1"), { kind: "invalid" });
  await until(() => warnings.some((text) => text.includes('room.on("invalid")')));
});

test("fault: a value that is edited in place reaches no other reader, and is undone", LIMIT, async () => {
  const room = await one.join("edits", { state: true });
  const [editor, other] = [room.state.watch(), room.state.watch()];
  await Promise.all([next(editor), next(other)]);
  room.on("state", ({ entries }) => entries[0].value.tags?.push("by a listener"));
  await room.state.setMany({ a: { tags: [] }, b: {} });
  const [a, b] = await next(editor);
  a.value.tags.push("x".repeat(300_000));
  await assert.rejects(room.state.set("a", a.value), { kind: "message_too_large" });
  assert.equal((await next(other))[0].value.tags.length, 0);
  const undone = await next(editor);
  assert.deepEqual([undone[0].value, undone[1] === b], [{ tags: [] }, true]);
  b.value.unsaved = true;
  await one.call("state.set", { topic_id: room.id, key: "deep", value_b64: btoa("[".repeat(50_000) + "]".repeat(50_000)) });
  assert.deepEqual((await next(editor))[1].value, {});

  const loops = [room.messages(), room.messages()];
  await sendAlone(room, []);
  (await next(loops[0])).data.push(1);
  assert.deepEqual((await next(loops[1])).data, []);
});

test("fault: every timeoutMs takes Infinity and fractions", LIMIT, async () => {
  const room = await one.join("time-outs", { state: true });
  await room.handle("slow", () => sleep(20, "done"));
  for (const timeoutMs of [Infinity, 60_000.5]) {
    await one.call("ping", {}, { timeoutMs });
    assert.equal(await room.request(one.id, "slow", null, { timeoutMs }), "done");
  }
  const file = await room.add(new Uint8Array(1));
  assert.equal(await room.kept(file, { timeoutMs: 1.5 }), "no_keeper");
  assert.equal(await Promise.race([room.kept(file, { timeoutMs: Infinity }), sleep(200, "waits")]), "waits");
});

test("a page of Tauri has the same, and hears when another window moves the switch", LIMIT, async () => {
  await one.setOffline(true);
  const page = await (await loadPage(folder, one.sidecar, "main")).Kukuri.open();
  assert.equal(page.offline, true);
  const room = await page.create("page", { names: true, schema: { state: z.number() } });
  await room.rename("renamed");
  await assert.rejects(room.state.set("a", "text"), TypeError);
  assert.deepEqual([room.name, room.settings.remember], ["renamed", true]);
  await page.setOffline(false);
  await when(one, "offline", (offline) => !offline);
  await page.close();
});
