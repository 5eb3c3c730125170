/** A leave that would lose a last copy is refused, and the room goes on, in Node and in a page. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as dial, createServer } from "node:net";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { connect, userMessage } from "../page.mjs";
import { entryStore } from "../stores.mjs";
import { groupOf, startNodes } from "../testing/nodes.mjs";
import { until } from "../testing/ports.mjs";
import { killSidecar } from "../testing/real_sidecar.mjs";
import { newKey } from "../testing/room_secrets.mjs";

const LIMIT = { timeout: 120_000 };
const DEVICE = { deviceOnly: true };
const { nodes: [host, friend], close } = await startNodes(2);
after(close);
const refusedFor = (reason) => (error) => error.kind === "last_copy" && error.details.reasons.includes(reason);

async function windowOn(t, { id }, permissions = ["default", "talk"]) {
  const { port1, port2 } = new MessageChannel();
  const served = serve(host, port1, { permissions });
  t.after(() => served.close().then(() => port1.close()));
  return (await (await connect(port2)).remembered()).find((one) => one.id === id);
}

/** Returns a check that the loops, the watch and the store that are begun now still get what `writer` writes. */
function follow(t, room) {
  const loops = [room.messages(), room.messages({ where: { kind: "probe" } })];
  const [watch, store] = [room.state.watch({ prefix: "probe" }), entryStore(room, "probe")];
  t.after(store.subscribe(() => {}));
  return async (text) => {
    for (const loop of loops) assert.equal((await loop.next()).value.data.text, text);
    while ((await watch.next()).value[0]?.value !== text);
    await until(() => store.getSnapshot().data?.value === text);
  };
}

async function probe(writer, checks, text) {
  await writer.send({ kind: "probe", text });
  await writer.state.set("probe", text);
  for (const check of checks) await check(text);
}

test("after a refusal the room goes on in every window, also through a restart", LIMIT, async (t) => {
  const [ada, ben] = await groupOf([host, friend]);
  const windows = [ada, await windowOn(t, ada), await windowOn(t, ada)];
  const ends = [];
  for (const room of windows) room.on("end", (end) => ends.push(end));
  const checks = windows.map((room) => follow(t, room));
  // The kill below may reset a connection.
  const server = createServer((socket) => socket.on("error", () => {}).end("served")).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  await ada.expose("web", server.address().port);
  await windows[1].handle("ask", () => "answered");
  const forward = await ben.forward(host.id, "web");
  await probe(ben, checks, "first");

  for (const room of windows.slice(0, 2)) {
    assert.deepEqual((await room.previewLeave()).reasons, ["last_admin"]);
    await assert.rejects(room.leave(), refusedFor("last_admin"));
    await probe(room, checks, "after a refusal");
  }
  assert.deepEqual((await ada.previewRemove(host.id, DEVICE)).reasons, ["last_admin"]);
  await assert.rejects(ada.remove(host.id, DEVICE), refusedFor("last_admin"));
  assert.equal(await ben.request(host.id, "ask"), "answered");
  assert.equal(`${await dial(forward.port, "127.0.0.1").toArray()}`, "served");

  const rejoined = Promise.all(windows.map((room) => new Promise((resolve) => room.on("rejoin", resolve))));
  killSidecar(host.sidecar.pid);
  await rejoined;
  await probe(ada, checks, "after a restart");
  assert.deepEqual(ends, []);

  await windows[1].leave({ discard: true });
  assert.deepEqual((await host.call("topic.list", { topic_ids: [ada.id] })).topics, []);
  await assert.rejects(windows[1].send("x"), /was left/);
});

test("a room goes on after any other failure of its leave", LIMIT, async (t) => {
  const room = await host.create("kept");
  const reader = await windowOn(t, room, ["default", "topic.join"]);
  const checks = [room, reader].map((one) => follow(t, one));
  await assert.rejects(reader.leave(), { kind: "not_allowed" });
  await assert.rejects(room.leave({ discard: "yes" }), { kind: "invalid_params" });
  await probe(room, checks, "still here");
});

test("an unsent message is refused in words for the user, and kept", LIMIT, async () => {
  const room = await host.join("alone", { key: newKey(), history: "forever" });
  void room.send("only here");
  const error = await room.leave().then(assert.fail, (refusal) => refusal);
  assert.deepEqual([error.kind, error.details.reasons, await room.count()], ["last_copy", ["unsent"], 1]);
  assert.match(userMessage(error), /^Some changes have not reached anybody/);
  const texts = [["last_reader"], ["last_admin"], ["last_key"], ["keeper_files"], ["a later one"], []].map((reasons) => userMessage({ kind: "last_copy", details: { reasons } }));
  assert.equal(new Set(texts).size, 5);
  await room.leave({ discard: true });
});

test("a write beside a leave is not accepted and then erased", LIMIT, async () => {
  const room = await host.join("beside", { key: newKey(), history: "forever", state: true });
  const [call, writes] = [host.call, []];
  host.call = (method, ...rest) => {
    if (method !== "topic.leave") return call(method, ...rest);
    writes.push(Promise.allSettled([room.send("late"), room.state.set("late", 1)]));
    // The leave is slow on its way to the sidecar.
    return call("ping").then(() => call("ping")).then(() => call(method, ...rest));
  };
  await room.leave({ discard: true }).finally(() => (host.call = call));
  assert.deepEqual((await writes[0]).map(({ reason }) => reason?.message), Array(2).fill("this room was left"));
});

test("removing oneself and leaving the account take discard", LIMIT, async () => {
  const [ada] = await groupOf([host, friend]);
  await ada.remove(host.id, { ...DEVICE, discard: true });
  assert.equal(ada.standing, "removed");
  await host.account.create();
  assert.deepEqual((await host.account.previewLeave()).reasons, []);
  await host.account.leave({ discard: true });
  assert.equal((await host.account.get()).standing, null);
});
