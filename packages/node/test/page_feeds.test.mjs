/** `node.subscribe` in pages of the bridge, with a real sidecar. */
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { after, afterEach, test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { connect } from "../page.mjs";
import { pageClient } from "../page/client.mjs";
import { portLink } from "../page/port.mjs";
import { config } from "../testing/nodes.mjs";
import { holds, until } from "../testing/ports.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const DONE = { value: undefined, done: true };
const STATES = { types: ["topic.state"] };
const host = await Kukuri.open({ app: "page-feeds-test", ephemeral: true, config, command, env, firstPauseMs: 10 });
const ports = [];

afterEach(async () => {
  for (const port of ports.splice(0)) port.close();
  await holds(host, 0, 1);
  await until(async () => (await used("passive_subscriptions")) === 0);
});
after(() => host.close());

function served(permissions = ["default"]) {
  const { port1, port2 } = new MessageChannel();
  ports.push(port2);
  serve(host, port1, { permissions });
  return port2;
}

const used = async (limit = "subscriptions") => (await host.call("metrics.get")).limits[limit].used;
const next = async (events) => (await events.next()).value;
const join = async (topic) => (await host.call("topic.join", { topic, rendezvous: { schemes: [] } })).topic_id;

async function restart() {
  const { pid } = host.sidecar;
  killSidecar(pid);
  await until(() => host.sidecar.state.phase === "running" && host.sidecar.pid !== pid);
}

test("each call is a feed of its own, with its whole filter", LIMIT, async () => {
  const node = await connect(served());
  const [first, second, passive] = await Promise.all([STATES, STATES, { ...STATES, passive: true }].map((filter) => node.subscribe(filter)));
  assert.deepEqual([await used(), await used("passive_subscriptions")], [4, 1]);
  const roses = await join("roses");
  for (const events of [first, second, passive]) assert.equal((await next(events)).topic_id, roses);
  const others = await node.subscribe({ ...STATES, topic_ids: ["ab".repeat(32)] });
  await join("tulips");
  await host.call("topic.join", { topic_id: "ab".repeat(32), rendezvous: { schemes: [] } });
  assert.equal((await next(others)).topic_id, "ab".repeat(32));
});

test("a wrong filter, the number of the host's subscription and a missing permission are refused", LIMIT, async () => {
  const node = await connect(served());
  for (const filter of [{ types: 5 }, { type: ["topic.state"] }, { cursor_prefix: 5 }, { subscription: 1 }]) {
    await assert.rejects(node.subscribe(filter), { kind: "invalid_params" });
  }
  await assert.rejects(node.subscribe("topic.*"), TypeError);
  await assert.rejects(portLink(served(["talk"])).invoke("subscribe", { filter: {} }), { kind: "not_allowed" });
  assert.equal(await used(), 2);
});

test("a feed ends with return, with break and with its node", LIMIT, async () => {
  const node = await connect(served());
  const [unread, waiting, looped, left] = await Promise.all([{}, { types: [] }, STATES, { types: [] }].map((filter) => node.subscribe(filter)));
  const pending = [waiting.next(), waiting.next(), left.next()];
  await join("lilies");
  assert.deepEqual([await unread.return(), await unread.next(), await waiting.return()], [DONE, DONE, DONE]);
  for await (const _ of looped) break;
  assert.equal(await used(), 3);
  const late = assert.rejects(node.subscribe(), { kind: "closed" });
  await Promise.all([node.close(), late]);
  assert.deepEqual(await Promise.all(pending), [DONE, DONE, DONE]);
  assert.equal(await used(), 1);
  await assert.rejects(node.subscribe(), { kind: "closed" });
});

for (const where of ["Node", "a page"]) {
  test(`a signal ends a feed in ${where}`, LIMIT, async () => {
    const node = where === "Node" ? host : await connect(served());
    const before = await used();
    const stop = new AbortController();
    const options = { signal: stop.signal };
    await (await node.subscribe(STATES, options)).return();
    assert.equal(getEventListeners(stop.signal, "abort").length, 0);
    const waiting = (await node.subscribe({ types: ["blob.progress"] }, options)).next();
    const late = node.subscribe(STATES, options);
    stop.abort();
    await assert.rejects(late, { name: "AbortError" });
    await assert.rejects(node.subscribe(STATES, options), { name: "AbortError" });
    assert.deepEqual(await waiting, DONE);
    await holds(host, 0, before);
  });
}

test("a page is warned of a type that matches no event", LIMIT, async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const link = portLink(served());
  const client = pageClient(() => link);
  const filter = { types: ["topic.mesage"] };
  await (await client.open()).subscribe(filter);
  await client.subscribe(filter);
  assert.deepEqual(warn.mock.calls.map(({ arguments: [text] }) => /did you mean 'topic.message'/.test(text)), [true, true]);
  assert.equal(typeof (await link.invoke("subscribe", { filter })), "number");
});

test("a provider stays while a window or the host holds its name", LIMIT, async () => {
  const endpoint_id = "ab".repeat(32);
  const name = "directory";
  const window = async () => {
    const { port1, port2 } = new MessageChannel();
    const { close } = serve(host, port1, { permissions: ["default", "provide"] });
    ports.push(port2);
    const { call } = await connect(port2);
    await call("provider.register", { name, kinds: ["rendezvous"] });
    return { close, call };
  };
  const provider = await host.provide(name, { resolve: () => [`${endpoint_id}@127.0.0.1:1`] });
  const [first, second] = [await window(), await window()];
  await second.close();
  assert.equal(await used("providers"), 1);
  assert.deepEqual(await first.call("provider.unregister", { name }), { was_registered: true });
  assert.equal((await host.call("discovery.resolve", { endpoint_id, sources: ["provider"] })).addresses.length, 1);

  const third = await window();
  await assert.rejects(first.call("provider.register", { name, kinds: [] }), { kind: "invalid_params" });
  await provider.stop();
  assert.equal(await used("providers"), 1);
  await third.close();
  assert.equal(await used("providers"), 0);
});

test("a reload on the same port leaves no feed, and gets no replay", LIMIT, async () => {
  const port = served();
  const old = portLink(port);
  for (const _ of [1, 2]) await old.invoke("subscribe", { filter: STATES });
  const before = await join("before");
  await host.call("topic.leave", { topic_id: before });
  const events = await (await connect(port)).subscribe(STATES);
  assert.equal(await used(), 3);
  const since = await join("since");
  let event;
  do assert.notEqual((event = await next(events)).topic_id, before);
  while (event.topic_id !== since);
});

for (const [filter, most, message] of [[{}, 14, /end a feed or close another window/], [{ passive: true }, 4, /4 passive subscriptions at most$/]]) {
  test(`a page gets ${most} feeds of ${JSON.stringify(filter)}`, LIMIT, async () => {
    const node = await connect(served());
    const feeds = await Promise.all(Array.from({ length: most }, () => node.subscribe(filter)));
    await assert.rejects(node.subscribe(filter), { kind: "limit_reached", message });
    await feeds[0].return();
    await node.subscribe(filter);
  });
}

test("a restart is told once, between the events of the two processes", LIMIT, async () => {
  await restart(); // This ends the topics of the other tests.
  const node = await connect(served());
  const [slow, silent, unread] = await Promise.all([STATES, { types: [] }, { types: [] }].map((filter) => node.subscribe(filter)));
  const old = await join("old");
  await host.call("ping"); // Its answer follows the event.
  const waiting = next(silent);
  await restart();
  for (const event of [await waiting, await next(unread)]) assert.deepEqual({ ...event, ts_ms: typeof event.ts_ms }, { type: "restarted", ts_ms: "number" });
  const young = await join("young");
  const seen = [];
  while (seen.at(-1) !== young) seen.push(await next(slow).then((event) => event.topic_id ?? event.type));
  assert.deepEqual(seen.slice(seen.lastIndexOf(old)), [old, "restarted", young]);
  const second = silent.next();
  await node.call("ping");
  await silent.return();
  assert.deepEqual(await second, DONE);
});

test("a page's room shows how a member is connected, and no path while the sidecar restarts", LIMIT, async (t) => {
  const friend = await Kukuri.open({ app: "page-feeds-test", ephemeral: true, config, command, env });
  t.after(() => friend.close());
  await friend.join("paths");
  const node = await connect(served(["default", "talk"]));
  const room = await node.join("paths", { peers: [(await friend.call("node.ticket")).ticket] });
  const seen = [];
  room.on("members", ([, other]) => seen.push(`${other?.connected} ${other?.path}`));
  await until(() => seen.at(-1) === "true direct");
  assert.deepEqual((await node.call("peer.list", { endpoint_id: friend.id })).peers[0].found_by, ["bootstrap"]);
  await restart();
  await until(() => seen.includes("false null") && seen.at(-1) === "true direct");
  await node.close();
});
