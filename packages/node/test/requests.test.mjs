/** Requests and messages to one member, with real sidecars. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { HandlerError, Kukuri, RpcError, TestNetwork } from "../client.mjs";
import * as page from "../page.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";
import { loadPage } from "../testing/tauri_page.mjs";

const LIMIT = { timeout: 120_000 };
const key = randomBytes(32).toString("hex");
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "requests-"));
after(() => Promise.all([network.close(), rm(folder, { recursive: true })]));

async function open(t) {
  const node = await Kukuri.open({ app: "requests-test", network, command, env, firstPauseMs: 10 });
  t.after(() => node.close());
  return node;
}

const when = (room, name, wanted = () => true) => new Promise((resolve) => room.on(name, (value) => wanted(value) && resolve(value)));

/** Sets a handler that waits until nobody wants its answer. `began` gives its signal. */
async function waiter(room) {
  let begin;
  const began = new Promise((resolve) => (begin = resolve));
  await room.handle("wait", (_data, _from, signal) => (begin(signal), once(signal, "abort")));
  return { began };
}

const aborted = async (signal) => (signal.aborted || (await once(signal, "abort")), signal.reason.name);

test("members ask each other, and send to one alone", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t), open(t)]);
  const ada = await one.join("shop", { key, history: true });
  const ben = await two.join(await ada.invite());
  await Promise.all([ada, ben].map((room) => when(room, "members", (members) => members.length === 2)));
  await ben.handle("echo", async (data, from) => (data instanceof Uint8Array ? data : { data, from }));
  await ben.handle("fail", (text) => Promise.reject(new HandlerError(`${text}\ud83d`)));
  await ben.handle("repeat", (count) => (count ? "x".repeat(count) : undefined));

  assert.deepEqual(await ada.request(two.id, "echo", { sku: 7 }), { data: { sku: 7 }, from: one.id });
  assert.deepEqual(await ben.request(two.id, "echo"), { data: null, from: two.id });
  const bytes = new Uint8Array(randomBytes(250_000));
  assert.deepEqual(await ada.request(two.id, "echo", bytes), bytes);
  assert.equal(await ada.request(two.id, "repeat", 0), null);
  await assert.rejects(ada.request(two.id, "fail", "sold out"), { kind: "handler_failed", details: { reason: "sold out\ufffd" } });
  for (const count of [300_000, 2_000_000]) {
    await assert.rejects(ada.request(two.id, "repeat", count), { kind: "handler_failed" });
    await assert.rejects(ada.request(two.id, "echo", "x".repeat(count)), { kind: "message_too_large" });
  }
  await ben.handle("echo", null);
  await assert.rejects(ben.handle("x".repeat(65), () => {}), { kind: "invalid_params" });
  await assert.rejects(ada.request(two.id, "echo"), { kind: "no_handler" });

  const [controller, { began }] = [new AbortController(), await waiter(ben)];
  const cancelled = assert.rejects(ada.request(two.id, "wait", null, { signal: controller.signal, timeoutMs: 100_000 }), { kind: "cancelled" });
  const signal = await began;
  controller.abort();
  await cancelled;
  assert.equal(await aborted(signal), "AbortError");
  await assert.rejects(ada.request(two.id, "wait", null, { signal: controller.signal }), RpcError);
  const late = await waiter(ben);
  await assert.rejects(ben.request(two.id, "wait", null, { timeoutMs: 1 }), { kind: "request_timeout" });
  assert.equal(await aborted(await late.began), "TimeoutError");

  const [own, heard] = [ada.messages(), ben.messages()];
  await assert.rejects(ada.send("lost", { to: undefined }), TypeError);
  for (const [number, sent] of (await Promise.all([0, 1, 2].map((number) => ada.send(number, { to: two.id })))).entries()) {
    const { id, data, author, direct, own } = (await heard.next()).value;
    assert.deepEqual([sent, data, author, direct, own], [{ id, state: "delivered" }, number, one.id, true, false]);
  }
  await ada.send("to all");
  for (const loop of [own, heard]) {
    const { data, direct } = (await loop.next()).value;
    assert.deepEqual([data, direct], ["to all", false]);
  }
  for (const room of [ada, ben]) assert.deepEqual((await room.history()).messages.map(({ data }) => data), ["to all"]);
  await heard.return();
  await assert.rejects(ada.send("unread", { to: two.id }), { kind: "not_delivered", details: { reason: "not_listening" } });

  killSidecar(two.sidecar.pid);
  await when(ben, "rejoin");
  assert.equal(await ben.request(one.id, "none", null, { timeoutMs: 100_000 }).catch(({ kind }) => kind), "no_handler");
  assert.equal(await ada.request(two.id, "repeat", 2, { timeoutMs: 100_000 }), "xx");

  const last = await waiter(ben);
  const gone = assert.rejects(ada.request(two.id, "wait", null, { timeoutMs: 100_000 }), { kind: "member_absent" });
  const lastSignal = await last.began;
  await ben.leave();
  await gone;
  assert.ok(lastSignal.aborted);
});

/** Collects the warnings about handlers. */
function warnings(t) {
  const texts = [];
  const hear = ({ message }) => message.includes("handler") && texts.push(message);
  process.on("warning", hear);
  t.after(() => process.off("warning", hear));
  return texts;
}

for (const host of ["Node", "a page"]) {
  test(`in ${host}, only the text of a HandlerError reaches the caller`, LIMIT, async (t) => {
    const [one, two, { port1, port2 }] = [await open(t), await open(t), new MessageChannel()];
    const bridge = serve(two, port1, { permissions: ["default", "talk"] });
    t.after(() => bridge.close().then(() => port2.close()));
    const [node, Meant] = host === "Node" ? [two, HandlerError] : [await page.connect(port2), page.HandlerError];
    const ada = await one.join("shop", { key });
    const ben = await node.join(await ada.invite());
    await Promise.all([ada, ben].map((room) => room.members.length === 2 || when(room, "members", (members) => members.length === 2)));
    const warned = warnings(t);
    const reasonOf = async (handler) => {
      await ben.handle("ask", handler);
      const { kind, details } = await ada.request(two.id, "ask").then(assert.fail, (error) => error);
      assert.equal(kind, "handler_failed");
      return details.reason;
    };

    class SoldOut extends Meant {}
    for (const Class of [Meant, SoldOut]) assert.equal(await reasonOf(() => Promise.reject(new Class("sold out"))), "sold out");
    for (const wait of [(signal) => once(signal, "never", { signal }), (signal) => aborted(signal).then(() => signal.throwIfAborted())]) {
      const controller = new AbortController();
      let waiting;
      await ben.handle("wait", (_data, _from, signal) => (controller.abort(), (waiting = wait(signal))));
      await assert.rejects(ada.request(two.id, "wait", null, { signal: controller.signal }), { kind: "cancelled" });
      await assert.rejects(waiting, { name: "AbortError" });
    }
    assert.equal(await reasonOf(() => Promise.reject(new Meant("later"))), "later");
    assert.deepEqual(warned, []);

    const accidents = [
      [() => readFile(join(folder, "diary")), /ENOENT.*diary/],
      [() => Promise.reject("a secret"), /a secret/],
      [() => Promise.reject(null), /null/],
      [() => Promise.reject(Object.assign(new Error("a secret"), { name: "HandlerError" })), /a secret/],
      [() => ({ secret: new Set() }), /an answer has at \.secret/],
      [() => "x".repeat(2_000_000), /bytes are too many/],
    ];
    for (const [handler, words] of accidents) {
      assert.equal(await reasonOf(handler), "failed");
      assert.match(warned.shift(), new RegExp(`^the handler of "ask" has failed.*${words.source}`));
    }
  });
}

test("a handler that was aborted with its room gives no answer", LIMIT, async (t) => {
  const asker = await open(t);
  const node = await Kukuri.open({ app: "requests-test", network, command, env, dataDir: join(folder, "ending") });
  t.after(() => node.close());
  const kinds = [];
  for (const remember of [false, true]) {
    const room = await node.join("ending", { key: randomBytes(32).toString("hex"), remember });
    const { began } = await waiter(room);
    const asked = (await asker.join(await room.invite())).request(node.id, "wait").catch(({ kind }) => kind);
    await began;
    await room[Symbol.asyncDispose]();
    kinds.push(await asked);
  }
  assert.deepEqual(kinds, ["member_absent", "handler_failed"]);
});

test("handlers outlive the sidecar, and running ones are aborted", LIMIT, async (t) => {
  const node = await open(t);
  const room = await node.join("restart", { key });
  void room.handle("double", (number) => 2 * number);
  assert.equal(await room.request(node.id, "double", 1), 2);
  const { began } = await waiter(room);
  const lost = assert.rejects(room.request(node.id, "wait", null, { timeoutMs: 100_000 }), { name: "SidecarExit" });
  const signal = await began;
  killSidecar(node.sidecar.pid);
  await Promise.all([lost, when(room, "rejoin")]);
  assert.ok(signal.aborted);
  assert.equal(await room.request(node.id, "double", 2), 4);
  await room.send("note", { to: node.id });
  const { data, own, direct } = (await room.messages().next()).value;
  assert.deepEqual([data, own, direct], ["note", true, true]);
});

test("windows of Tauri have handlers of their own, within kukuri:talk", LIMIT, async (t) => {
  const { sidecar, id } = await open(t);
  const called = new Set();
  const enter = async (label) => (await (await loadPage(folder, sidecar, label, called)).Kukuri.open()).join("windows");
  const [main, second] = [await enter("main"), await enter("second")];
  await second.handle("who", () => "second");
  assert.equal(await main.request(id, "who"), "second");
  await main.messages().return();
  assert.equal((await main.send("hello", { to: id })).state, "delivered");
  assert.equal((await second.messages().next()).value.data, "hello");

  const [controller, { began }] = [new AbortController(), await waiter(second)];
  const cancelled = assert.rejects(main.request(id, "wait", null, { signal: controller.signal }), { name: "KukuriError", kind: "cancelled" });
  const signal = await began;
  controller.abort();
  await Promise.all([cancelled, aborted(signal)]);
  await enter("second"); // a reload
  await assert.rejects(main.request(id, "who"), { kind: "no_handler" });
  const permissions = await readFile(new URL("../../../host-example/tauri-plugin-kukuri/permissions/default.toml", import.meta.url), "utf8");
  const allowed = permissions.split("[[permission]]").filter((one) => /identifier = "(look|talk)"/.test(one)).join();
  assert.deepEqual([...called].filter((method) => !allowed.includes(`"${method}"`)), []);
});
