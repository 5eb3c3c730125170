/** An unknown option, or a value that JSON cannot hold, is refused before anything happens. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";

import { listen, serve } from "../bridge.mjs";
import { Kukuri, Sidecar, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import * as stores from "../stores.mjs";
import { until } from "../testing/ports.mjs";
import { command, env } from "../testing/real_sidecar.mjs";
import { bind, config, startNodes } from "../testing/tables.mjs";
import { bindStore } from "../tinybase.mjs";
import { kukuri } from "../vite.mjs";

const { nodes: [host], folder, close } = await startNodes(1);
const { port1, port2 } = new MessageChannel();
const served = serve(host, port1, { permissions: ["default", "talk", "groups", "files"] });
after(() => served.close().then(() => port1.close()).then(close));
await host.account.create();
const NODES = { Node: host, "a page": await connect(port2) };
const BYTES = Uint8Array.of(1);
const FILE = { ticket: "none", size: 1, hash: "none" };

/** Each call takes the options, and must name the known option beside it. */
async function checkRefusals(calls) {
  for (const [known, call] of calls) {
    await assert.rejects(async () => call({ startsWith: "a" }), { name: "TypeError", message: new RegExp(`has no option "startsWith": .*${known}`) }, `${call}`);
    await assert.rejects(async () => call(true), TypeError, `${call}`);
  }
}

for (const [where, node] of Object.entries(NODES)) {
  test(`an unknown option changes nothing in ${where}`, async () => {
    const room = await node.create("kept");
    await room.state.set("a", 1);
    const { account } = node;
    for (const wrong of [{ dryRun: true }, { forget: false }]) await assert.rejects(room.leave(wrong), /^TypeError: leave has no option "\w+": use discard, removeFiles$/);
    await assert.rejects(room.state.list("a"), /^TypeError: list takes its options as an object: use prefix/);
    await checkRefusals([
      ["password", (wrong) => node.join("other", wrong)],
      ["keeper", (wrong) => node.create("other", wrong)],
      ["history", (wrong) => node.remembered(wrong)],
      ["history", (wrong) => node.on("room", () => {}, wrong)],
      ["none", (wrong) => node.on("offline", () => {}, wrong)],
      ["none", (wrong) => room.state.set("a", 2, wrong)],
      ["none", (wrong) => room.state.setMany({ a: 2 }, wrong)],
      ["none", (wrong) => room.state.delete("a", wrong)],
      ["none", (wrong) => room.edit("id", {}, wrong)],
      ["none", (wrong) => room.retract("id", wrong)],
      ["none", (wrong) => room.removeFile(FILE, wrong)],
      ["none", (wrong) => room.withdraw("id", wrong)],
      ["mark", (wrong) => node.notifications(wrong)],
      ["signal", (wrong) => node.subscribe({}, wrong)],
      ["timeoutMs", (wrong) => node.call("ping", {}, wrong)],
      ["password", (wrong) => node.backup(join(folder, "backup"), wrong)],
      ["keep", (wrong) => room.send("x", wrong)],
      ["sharedFiles", (wrong) => room.sendPrivate(room.person, "x", wrong)],
      ["upTo", (wrong) => room.markRead("", wrong)],
      ["signal", (wrong) => room.unread("", wrong)],
      ["timeoutMs", (wrong) => room.request(node.id, "ask", null, wrong)],
      ["fields", (wrong) => room.share(BYTES, wrong)],
      ["fields", (wrong) => room.sharePrivate(room.person, BYTES, wrong)],
      ["name", (wrong) => room.add(BYTES, wrong)],
      ["force", (wrong) => room.setRole(room.person, "admin", wrong)],
      ...Object.entries({ messages: "past", history: "limit", count: "signal", synced: "sent", diagnose: "timeoutMs", admitted: "timeoutMs", invite: "uses", link: "expires", exportKey: "forget", leave: "discard" }).map(([name, known]) => [known, (wrong) => room[name](wrong)]),
      ...Object.entries({ kept: "timeoutMs", fetch: "path", blob: "wait", url: "wait" }).map(([name, known]) => [known, (wrong) => room[name](FILE, wrong)]),
      ...["remove", "previewRemove"].map((name) => ["deviceOnly", (wrong) => room[name](room.person, wrong)]),
      ...[room.state, account.settings].flatMap((state) => ["list", "watch"].map((name) => ["prefix", (wrong) => state[name](wrong)])),
      ...Object.entries({ create: "name", link: "role", leave: "discard" }).map(([name, known]) => [known, (wrong) => account[name](wrong)]),
      ...Object.entries({ join: "peers", fetch: "signal", remove: "none" }).map(([name, known]) => [known, (wrong) => account[name](node.id, wrong)]),
    ]);
    assert.deepEqual([await room.state.get("a"), await room.count(), (await room.fileUsage()).files, (await host.account.get()).standing], [1, 0, 0, "active"]);
  });

  test(`a value that JSON cannot hold replaces nothing in ${where}`, async (t) => {
    const room = await node.create("values", { me: { x: 1 } });
    await Promise.all([room.state.set("k", "good"), host.account.settings.set("k", "good")]);
    const { id } = await room.send({ a: "good" });
    const [store, shown] = [stores.entriesStore(room), new Set()];
    t.after(store.subscribe(({ data }) => data.forEach(({ value }) => shown.add(value))));
    await until(() => shown.size > 0);
    const lost = { Map: new Map(), Set: new Set(), Blob: new Blob([]), Promise: Promise.resolve(), NaN, Infinity, RegExp: /x/, Error: new Error(), function: () => {}, symbol: Symbol(), BigInt: 1n, Date: new Date(NaN), undefined, bytes: Buffer.of(1) };
    const calls = {
      'the value of "k"': [(value) => room.state.set("k", value), (value) => room.state.setMany({ other: 1, k: value }), (value) => host.account.settings.set("k", value)],
      "a message": [(value) => room.send(value), (value) => room.send(value, { to: node.id }), (value) => room.sendPrivate(room.person, value)],
      "an edit": [(value) => room.edit(id, value)],
      "a request": [(value) => room.request(node.id, "ask", value)],
      me: [(value) => room.setMe(value), (me) => node.join("other", { me }), (me) => stores.roomsStore(node, { me })],
      fields: [(fields) => room.share(BYTES, { fields }), (fields) => room.sharePrivate(room.person, BYTES, { fields })],
    };
    for (const [name, value] of Object.entries(lost)) {
      for (const [what, some] of Object.entries(calls)) {
        const refusal = { name: "TypeError", message: new RegExp(`^${what} has at \\.a\\[1\\]\\.b\\[0\\] .*${name}`) };
        for (const call of some) await assert.rejects(async () => call({ before: [{}], a: [{ c: [] }, { b: [value] }] }), refusal, `${call}`);
      }
    }
    await assert.rejects(room.state.set("k", new Set()), /the value of "k" is a Set/);
    await assert.rejects(room.state.setMany(Promise.resolve({ k: 1 })), TypeError);
    await assert.rejects(node.join("other", { history: { max_age_ms: Infinity } }), /history has at \.max_age_ms Infinity/);
    await room.handle("ask", () => new Set());
    const warned = new Promise((resolve) => process.on("warning", ({ message }) => message.startsWith("the handler") && resolve(message)));
    await assert.rejects(room.request(node.id, "ask"), { kind: "handler_failed", details: { reason: "failed" } });
    assert.match(await warned, /an answer is a Set/);

    const { messages } = await room.history({ folded: true });
    assert.deepEqual([messages.map(({ data }) => data), [...shown], room.me, (await room.fileUsage()).files], [[{ a: "good" }], ["good"], { x: 1 }, 0]);
    assert.deepEqual([(await room.state.list()).map(({ value }) => value), await host.account.settings.get("k")], [["good"], "good"]);
    await room.state.set("k", { at: new Date(0), no: undefined });
    assert.deepEqual(await room.state.get("k"), { at: "1970-01-01T00:00:00.000Z" });
  });
}

test("hosts, stores and tables refuse an unknown option, also before they have a room", async (t) => {
  const room = await host.create("stores");
  const table = await bind(room);
  t.after(table.destroy);
  const program = (wrong) => (wrong === true ? wrong : { command, env, ...wrong });
  const app = (wrong) => (wrong === true ? wrong : { app: "test", ephemeral: true, config, ...program(wrong) });
  await checkRefusals([
    ["storageKey", (wrong) => Kukuri.open(app(wrong))],
    ["newDevice", (wrong) => Kukuri.restore(join(folder, "backup"), app(wrong))],
    ["binary", (wrong) => Sidecar.spawn(program(wrong))],
    ["onDown", (wrong) => Sidecar.keep(async () => {}, program(wrong))],
    ["binary", (wrong) => TestNetwork.start(program(wrong))],
    ["highWaterMark", (wrong) => host.sidecar.subscribe({}, wrong)],
    ["onError", (wrong) => host.provide("mine", {}, wrong)],
    ["inspector", (wrong) => kukuri(app(wrong))],
    ["allowPath", (wrong) => serve(host, port1, wrong)],
    ["origins", (wrong) => listen(host, wrong)],
    ["port", (wrong) => room.forward(host.id, "web", wrong)],
    ["invitationOnly", (wrong) => stores.roomsStore(host, wrong)],
    ["password", (wrong) => stores.roomsStore(host).getSnapshot().join("other", wrong)],
    ["pageSize", (wrong) => stores.messagesStore(null, wrong)],
    ["othersOnly", (wrong) => stores.countStore(null, wrong)],
    ["where", (wrong) => stores.unreadStore(null, "", wrong)],
    ["where", (wrong) => stores.markSeen({}, room, [], "", wrong)],
    ["prefix", (wrong) => bindStore(table.store, room, wrong)],
    ["olderThanMs", (wrong) => table.sweep(wrong)],
  ]);
});

test("a table refuses a transaction with a cell that JSON cannot hold", async (t) => {
  const table = await bind(await host.create("tables"));
  t.after(table.destroy);
  const { store } = table;
  await table.saved(store.setRow("t", "a", { n: 1 }).setValue("title", "good"));
  for (const [write, place] of [
    [() => store.setCell("t", "a", "n", NaN), /"t\/a\/n" was not saved: it is NaN/],
    [() => store.setRow("t", "b", { n: 2, tags: new Set() }), /"t\/b\/tags" was not saved: it is a Set/],
    [() => store.setValue("title", new Map()), /"title" was not saved: it is a Map/],
  ]) {
    write();
    await assert.rejects(table.saved(), { kind: "invalid", message: place });
  }
  assert.deepEqual([await table.stored(), table.rows()], [{ "t/a": true, "t/a/n": 1, title: "good" }, { a: { n: 1 } }]);
});
