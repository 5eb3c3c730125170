/** A host's own directory instead of every public source, with real sidecars. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { Sidecar } from "../client.mjs";
import { command, env, initialize } from "../testing/real_sidecar.mjs";

const config = { ...initialize.config, enable_dht: false };

/** What a server would keep: tickets by endpoint id, and by topic. */
const directory = () => {
  const tickets = new Map();
  const topics = new Map();
  const members = (topic_id) => topics.get(topic_id) ?? topics.set(topic_id, new Map()).get(topic_id);
  return {
    tickets,
    resolve: ({ endpoint_id }) => (tickets.has(endpoint_id) ? [tickets.get(endpoint_id)] : []),
    publish: ({ endpoint_id, ticket }) => void tickets.set(endpoint_id, ticket),
    rendezvous: ({ topic_id, endpoint_id, ticket }) => {
      members(topic_id).set(endpoint_id, ticket);
      return members(topic_id).values();
    },
  };
};

const start = async (t) => {
  const sidecar = Sidecar.spawn({ command, env });
  t.after(() => sidecar.close());
  const events = await sidecar.subscribe({ types: ["discovery.*", "topic.neighbor_up"] });
  const { endpoint_id } = await sidecar.call("initialize", { ...initialize, config });
  return { sidecar, events, endpoint_id };
};
const first = async (events, type) => {
  for (;;) {
    const { value } = await events.next();
    if (value.type === type) return value;
  }
};

test("two sidecars that know nobody meet through their host's directory, by id and by topic", async (t) => {
  const { resolve, publish, rendezvous } = directory();
  const [a, b] = await Promise.all([start(t), start(t)]);
  await b.sidecar.provide("directory", { publish });
  assert.deepEqual((await first(b.events, "discovery.published")).sink, "provider");
  await a.sidecar.provide("directory", { resolve });
  const found = await a.sidecar.call("discovery.resolve", { endpoint_id: b.endpoint_id });
  assert.deepEqual(found.addresses[0].sources, ["provider"]);
  await a.sidecar.call("peer.connect", { peer: b.endpoint_id });

  const c = await start(t);
  await Promise.all([b, c].map(({ sidecar }) => sidecar.call("topic.join", { topic: "here" })));
  await Promise.all([b, c].map(({ sidecar }) => sidecar.provide("directory", { rendezvous })));
  assert.equal((await first(c.events, "topic.neighbor_up")).endpoint_id, b.endpoint_id);
});

test("answers may come bit by bit, and what is thrown is told", async (t) => {
  const { sidecar } = await start(t);
  const endpoint_id = "ab".repeat(32);
  const errors = [];
  const onError = (error, { kind }) => errors.push([kind, error.kind ?? error.message]);
  async function* resolve() {
    yield `${endpoint_id}@198.51.100.4:1`;
    yield `${endpoint_id}@198.51.100.4:2`;
  }
  const provider = await sidecar.provide("slow", { resolve }, { onError });
  const found = await sidecar.call("discovery.resolve", { endpoint_id, until: "all" });
  assert.deepEqual(
    found.addresses.map(({ address }) => address),
    ["198.51.100.4:1", "198.51.100.4:2"],
  );
  await provider.stop();

  const fails = () => {
    throw new Error("the directory is closed");
  };
  for (const [resolve, expected] of [
    [fails, "the directory is closed"],
    [() => ["not-a-peer"], "invalid_peer"],
  ]) {
    const bad = await sidecar.provide("bad", { resolve }, { onError });
    await assert.rejects(sidecar.call("discovery.resolve", { endpoint_id }), (error) => {
      assert.deepEqual(error.details, { source_errors: { provider: "refused" } });
      return error.kind === "no_addresses";
    });
    assert.deepEqual(errors.pop(), ["resolve", expected]);
    await bad.stop();
  }
});

const ID = "ab".repeat(32);
const resolved = async (sidecar) => (await sidecar.call("discovery.resolve", { endpoint_id: ID, until: "all" })).addresses.map(({ address }) => address);

test("many entries go in parts, and bad ones are skipped and reported", async (t) => {
  const { sidecar } = await start(t);
  const bad = [null, "", "\ud83c", "endpointab", `${ID}@localhost:1`, `${"cd".repeat(32)}@127.0.0.1:1`];
  const found = [...bad.slice(0, 4), ...Array(200).fill(`${ID}@127.0.0.1:1`), ...bad.slice(4), `${ID}@127.0.0.1:2`];
  async function* yielding() {
    yield* found;
  }
  for (const resolve of [() => found, yielding]) {
    let onError;
    const reported = new Promise((report) => (onError = report));
    await sidecar.provide("directory", { resolve }, { onError });
    assert.deepEqual(await resolved(sidecar), ["127.0.0.1:1", "127.0.0.1:2"]);
    const { kind, details } = await reported;
    assert.deepEqual([kind, details.skipped], ["invalid_peer", bad.length]);
  }
});

test("the 65th member of a topic is met", async (t) => {
  const [a, b] = await Promise.all([start(t), start(t)]);
  await Promise.all([a, b].map(({ sidecar }) => sidecar.call("topic.join", { topic: "crowded" })));
  const { ticket } = await b.sidecar.call("node.ticket");
  const met = first(a.events, "topic.neighbor_up");
  const failed = new Promise((_, onError) => a.sidecar.provide("directory", { rendezvous: () => [...Array(64).fill(a.endpoint_id), ticket] }, { onError }));
  assert.equal((await Promise.race([met, failed])).endpoint_id, b.endpoint_id);
});

test("publish may return anything, and resolve a single peer", async (t) => {
  const { sidecar, events } = await start(t);
  const handlers = { publish: async () => new Response("stored"), resolve: () => `${ID}@127.0.0.1:1` };
  const failed = new Promise((_, onError) => sidecar.provide("directory", handlers, { onError }));
  assert.equal((await Promise.race([first(events, "discovery.published"), failed])).sink, "provider");
  assert.deepEqual(await resolved(sidecar), ["127.0.0.1:1"]);
});

test("a failure is a warning if onError is missing or fails too", async (t) => {
  const { sidecar } = await start(t);
  const resolve = () => Promise.reject(new Error("closed \ud83c"));
  for (const [onError, text] of [[undefined, /provider "directory" has failed at resolve: Error: closed/], [() => Promise.reject(new Error("worse")), /onError.*worse/]]) {
    await sidecar.provide("directory", { resolve }, { onError });
    const warned = once(process, "warning");
    await assert.rejects(resolved(sidecar), { details: { source_errors: { provider: "refused" } } });
    assert.match((await warned)[0].message, text);
  }
});
