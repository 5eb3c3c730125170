/** What a host has set up outlives the death of the sidecar: settings, feeds and providers. With the real one. */
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { Kukuri, Sidecar, SidecarExit } from "../client.mjs";
import { config, range } from "../testing/nodes.mjs";
import { holds, until } from "../testing/ports.mjs";
import { command, env, initialize, killSidecar } from "../testing/real_sidecar.mjs";

const ID = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"; // a public key of RFC 8032

async function open(t, options = {}) {
  const node = await Kukuri.open({ app: "test", ephemeral: true, config, command, env, firstPauseMs: 1, ...options });
  t.after(() => node.close());
  return node;
}

/** Kills the process, and resolves while no other runs. */
function kill(kept) {
  killSidecar(kept.pid);
  return new Promise((resolve) => kept.onState.add(resolve));
}

const set = (node, patch, options) => node.call("config.set", { patch }, options);
const configOf = async (node) => (await node.call("config.get")).config;

/** Kills the process, and sends it patches before the client has noticed. */
const cutOff = (node, patches) => Promise.all([kill(node.sidecar), ...patches.map((patch) => assert.rejects(set(node, patch), SidecarExit))]);

for (const seed of [1, 2]) {
  test(`the configuration is the same after random patches and a kill, seed ${seed}`, async (t) => {
    let state = seed;
    const pick = (list) => list[(state = (state * 48_271) % 2_147_483_647) % list.length];
    const parts = [
      () => ({ enable_dht: pick([true, false, null]) }),
      () => ({ max_peers: pick([20, 30, null, "many"]) }),
      () => ({ offline: pick([true, false, null]) }),
      () => ({ connect: pick([null, {}, 5, { timeout_ms: pick([4000, null]) }, { backoff_min_ms: pick([2000, 9000]) }, { backoff_max_ms: pick([3000, 20_000]) }]) }),
      () => ({ bandwidth: pick([null, { adaptive: pick([false, null]) }, { up_bytes_per_s: pick([1, 90_000, null]) }]) }),
      () => ({ relay: { mode: pick(["only", "disabled", "sometimes"]) } }),
      () => ({ net: { bind_v6: "off", advertise: pick([[], ["127.0.0.1:7"], null]) } }),
      () => pick([{}, { colour: pick(["red", null]) }]),
    ];
    const node = await open(t, { config: { ...config, max_peers: 25, connect: { timeout_ms: 7000 }, relay: { mode: "disabled", urls: [] } } });
    const change = () => {
      const caller = pick([node, node.sidecar]);
      if (pick(range(6)) === 0) return caller.call("node.set_offline", { offline: pick([true, false, null]) });
      return caller.call("config.set", { patch: { ...pick(parts)(), ...pick(parts)() }, dry_run: pick([true, false, false, false]) });
    };
    const outcomes = new Set();
    for (const _ of range(3)) {
      for (const _ of range(8)) for (const { status } of await Promise.allSettled(range(4).map(change))) outcomes.add(status);
      const before = await node.call("config.get");
      await kill(node.sidecar);
      assert.deepEqual(await node.call("config.get"), before);
    }
    assert.equal(outcomes.size, 2);
  });
}

/** A UDP socket whose `heard` returns how many packets have come since the last time. */
async function listener(t) {
  const socket = createSocket("udp4");
  t.after(() => socket.close());
  await once(socket.bind(0, "127.0.0.1"), "listening");
  const packets = [];
  socket.on("message", (packet) => packets.push(packet));
  const heard = async () => {
    socket.send("", socket.address().port, "127.0.0.1"); // It comes after all that was sent before.
    await until(() => packets.some(({ length }) => length === 0));
    return packets.splice(0).length - 1;
  };
  return { address: `127.0.0.1:${socket.address().port}`, heard };
}

for (const [patch, expected] of [
  [{}, { dht: true, peer: true }],
  [{ enable_dht: false }, { dht: false, peer: true }],
  [{ relay: { mode: "only" } }, { dht: false, peer: false }],
]) {
  test(`after the patch ${JSON.stringify(patch)} and a kill, direct packets reach ${JSON.stringify(expected)}`, async (t) => {
    const [dht, peer] = [await listener(t), await listener(t)];
    const bootstrap_peers = [`${ID}@${peer.address}`];
    const node = await open(t, { config: { ...config, bootstrap_peers, dht: { bootstrap_nodes: [dht.address] }, relay: { urls: [] } } });
    await set(node, patch);
    await kill(node.sidecar);
    await Promise.all([dht.heard(), peer.heard()]);
    await assert.rejects(node.call("peer.connect", { peer: bootstrap_peers[0], timeout_ms: 300 }));
    await assert.rejects(node.call("discovery.resolve", { endpoint_id: "ab".repeat(32), timeout_ms: 300 }));
    await node.close();
    assert.deepEqual({ dht: (await dht.heard()) > 0, peer: (await peer.heard()) > 0 }, expected);
  });
}

test("no part of a refused patch lets a packet out after a kill", async (t) => {
  const dht = await listener(t);
  const isReachedAfter = async (patch) => {
    const quiet = { ...config, enable_dht: false, dht: { bootstrap_nodes: [dht.address] } };
    const node = await open(t, { config: quiet, env: { ...env, KUKURI_SIDECAR_PERSIST_PEERS: "true" } });
    await node.call("ping"); // Until the rooms have their subscription, calls are held back.
    await cutOff(node, [patch]);
    await assert.rejects(node.call("discovery.resolve", { endpoint_id: "ab".repeat(32), timeout_ms: 300 }));
    await node.close();
    return (await dht.heard()) > 0;
  };
  assert.equal(await isReachedAfter({ enable_dht: true, persist_peers: false }), false);
  assert.equal(await isReachedAfter({ enable_dht: true }), true);
});

test("of the patches that a kill has left unanswered, only the wrong ones are dropped", async (t) => {
  const node = await open(t);
  const taken = await listener(t);
  await node.call("ping"); // Until the rooms have their subscription, calls are held back.
  const conflicting = [{ connect: { backoff_max_ms: 3000 } }, { connect: { backoff_min_ms: 9000 } }];
  await cutOff(node, [...conflicting, { enable_dht: false }]);
  const before = await configOf(node);
  assert.deepEqual([before.connect.backoff_max_ms, before.enable_dht], [3000, false]);
  await cutOff(node, [{ max_peers: "many", persist_peers: false }, { net: { bind_v4: taken.address } }, { colour: "red" }, { offline: true }, { relay: 5 }, { bandwidth: { adaptive: false } }]);
  assert.deepEqual(await configOf(node), { ...before, offline: true, bandwidth: { ...before.bandwidth, adaptive: false } });
});

test("patches that would not fit into the start are refused at once, and cost no other", async (t) => {
  const downs = [];
  const node = await open(t, { onDown: (reason) => downs.push(reason) });
  const kindOf = (patch) => set(node, patch).then(() => "accepted", (error) => error.kind ?? error.name);
  const kindsAtKill = async (...patches) => {
    await node.call("ping");
    return (await Promise.all([kill(node.sidecar), ...patches.map(kindOf)])).slice(1);
  };
  // Each quote takes two bytes in its own call, and four in `initialize`.
  const [alone, large] = [300_000, 100_000].map((count) => ({ relay: { token: '"'.repeat(count) } }));
  assert.deepEqual(await kindsAtKill(alone, large, large, large, { max_peers: 7 }), ["invalid_params", "SidecarExit", "limit_reached", "limit_reached", "SidecarExit"]);
  assert.equal((await configOf(node)).max_peers, 7);

  const spare = 512 * 1024 - JSON.stringify({ method: "config.set", params_json: '{"patch":{"a":""}}' }).length;
  const [full, above] = [spare, spare + 1].map((count) => ({ a: "a".repeat(count) }));
  assert.deepEqual([await kindOf(full), await kindOf(full)], ["invalid_config", "invalid_config"]);
  assert.deepEqual(await kindsAtKill(above, full, {}), ["invalid_params", "SidecarExit", "limit_reached"]);
  assert.equal((await configOf(node)).max_peers, 7);
  assert.equal(downs.length, 2);
});

test("a patch whose call has given up is kept if the sidecar has applied it, and only then", async (t) => {
  const node = await open(t);
  const before = await configOf(node);
  const calls = [set(node, { max_peers: 7 }, { timeoutMs: 0 }), set(node, { offline: true }, { signal: AbortSignal.abort() })];
  await Promise.allSettled([...calls, set(node, { limits: { topics: 9 } })]);
  const now = await configOf(node);
  assert.deepEqual([now.offline, now.limits.topics], [before.offline, 9]);
  await kill(node.sidecar);
  assert.deepEqual(await configOf(node), now);
});

test("a patch made while no process runs is in the next initialize, unless its call has given up", async (t) => {
  const given = { ...initialize, config: { ...structuredClone(config), max_peers: 25 } };
  const untouched = structuredClone(given);
  let atStart;
  const prepare = async (sidecar) => {
    await sidecar.call("initialize", given);
    atStart = await configOf(sidecar);
  };
  const kept = Sidecar.keep(prepare, { command, env: { ...env, KUKURI_SIDECAR_PERSIST_PEERS: "true" }, firstPauseMs: 1 });
  t.after(() => kept.close());
  await kept.start();
  const before = atStart;
  await kill(kept);
  const patch = { enable_dht: false, net: { advertise: ["127.0.0.1:7"] } };
  const giveUp = new AbortController();
  const calls = [
    set(kept, patch),
    assert.rejects(set(kept, { offline: true }, { signal: giveUp.signal }), { name: "AbortError" }),
    assert.rejects(set(kept, { relay: { mode: "sometimes" } }), { kind: "invalid_config" }),
    assert.rejects(set(kept, { max_peers: 40, persist_peers: false }), { kind: "env_locked" }),
  ];
  patch.net.advertise.push("later");
  giveUp.abort();
  await Promise.all(calls);
  const expected = { ...before, enable_dht: false, net: { ...before.net, advertise: ["127.0.0.1:7"] } };
  assert.deepEqual([atStart.enable_dht, atStart.offline], [false, false]);
  assert.deepEqual(await configOf(kept), expected);
  await kill(kept);
  assert.deepEqual(await configOf(kept), expected);
  assert.deepEqual(given, untouched);
});

const TABLE = JSON.parse(readFileSync(new URL("../../../tests/packages/settings_after_a_crash.json", import.meta.url), "utf8"));

for (const { name, config: own, answered = [], cut_off = [], waiting = [], changed } of TABLE.cases) {
  test(`a case of all clients: ${name}`, async (t) => {
    const downs = [];
    const prepare = (sidecar) => sidecar.call("initialize", { ...initialize, config: { ...TABLE.config, ...own } });
    const kept = Sidecar.keep(prepare, { command, env: { ...env, ...TABLE.env }, firstPauseMs: 1, onDown: (reason) => downs.push(reason) });
    t.after(() => kept.close());
    await kept.start();
    const expected = await configOf(kept);
    for (const [path, value] of Object.entries(changed)) {
      const [field, section] = path.split(".").reverse();
      (section ? expected[section] : expected)[field] = value;
    }
    const make = async ({ error, ...params }) => assert.equal(await kept.call("config.set", params).then(() => undefined, ({ kind }) => kind), error);
    for (const call of answered) await make(call);
    await cutOff({ sidecar: kept, call: kept.call.bind(kept) }, cut_off.map(({ patch }) => patch));
    await Promise.all(waiting.map(make));
    assert.deepEqual(await configOf(kept), expected);
    assert.equal(downs.length, 1);
    await kill(kept);
    assert.deepEqual(await configOf(kept), expected);
  });
}

test("each feed goes on after a kill, and says so once before the new events", async (t) => {
  const node = await open(t);
  await node.join("roses");
  const topics = await node.subscribe({ types: ["topic.state"] });
  const quiet = await node.subscribe({ types: ["blob.progress"], passive: true });
  const released = node.sidecar.subscribe({ types: ["topic.state"] });
  const { topic_id } = await node.call("topic.join", { topic: "only for this process" });
  const { value: last } = await topics.next();
  await kill(node.sidecar);
  await until(() => node.sidecar.run() === 1);
  await kill(node.sidecar); // This process never gets ready.

  const { value: mark } = await quiet.next();
  assert.deepEqual(mark, { type: "restarted", ts_ms: Number(mark.ts_ms) });
  assert.equal(node.sidecar.state.phase, "running");
  await assert.rejects(node.call("topic.leave", { topic_id }), { kind: "unknown_topic" });
  const upToNew = async (events) => {
    const marks = [];
    for (let event; !event?.subscription || event.subscription < 2e9; marks.push(event.type)) event = (await events.next()).value;
    return marks.filter((type) => type === "restarted").length;
  };
  assert.ok(last.subscription < 1e9);
  assert.deepEqual([await upToNew(topics), await upToNew(released)], [1, 0]);

  await assert.rejects(node.subscribe({ subscription: last.subscription, after_seq: last.seq + 1000 }), RangeError);
  await assert.rejects(node.subscribe({ subscription: last.subscription, types: [] }), TypeError);
  await assert.rejects(node.subscribe({ subscription: undefined, after_seq: undefined }), TypeError);
  const resumed = await node.subscribe({ subscription: last.subscription, after_seq: last.seq });
  assert.equal(await upToNew(resumed), 1);
  const end = quiet.next();
  await node.close();
  assert.equal((await end).done, true);
  await assert.rejects(node.subscribe(), { name: "SidecarClosed" });
});

test("feeds that are refused or ended hold no subscription", async (t) => {
  const node = await open(t);
  await assert.rejects(node.subscribe({ colour: "red" }), { kind: "invalid_params" });
  await assert.rejects(node.subscribe("topic.*"), TypeError);
  const feeds = await Promise.all(range(15).map(() => node.subscribe())); // The rooms have the last.
  await assert.rejects(node.subscribe(), { kind: "limit_reached" });
  await feeds.pop().return();
  await holds(node, 0, 15);
  await kill(node.sidecar);
  await feeds.pop().return();
  const refused = assert.rejects(node.subscribe({ colour: "red" }), { kind: "invalid_params" });
  for await (const { type } of feeds.pop()) if (type === "restarted") break;
  await refused;
  assert.equal(node.sidecar.run(), 1);
  await holds(node, 0, 13);
});

test("providers share one subscription, and answer after a kill until they are stopped or replaced", async (t) => {
  const node = await open(t, { config: { ...config, enable_dht: false } });
  const at = (port) => ({ resolve: () => [`${ID}@127.0.0.1:${port}`] });
  const providers = await Promise.all(range(8).map((n) => node.provide(`p${n}`, at(n + 1))));
  await assert.rejects(node.provide("ninth", at(9)), { kind: "limit_reached" });
  await assert.rejects(node.provide("p0", { colour() {} }), { kind: "invalid_params" });
  await holds(node, 0, 2);
  const successor = await node.provide("p1", at(11));
  for (const provider of providers.slice(1, 7)) await provider.stop();
  await kill(node.sidecar);
  await providers[7].stop();
  const [late] = await Promise.all([node.provide("late", at(12)), assert.rejects(node.provide("wrong", { colour() {} }), { kind: "invalid_params" })]);
  const { addresses } = await node.call("discovery.resolve", { endpoint_id: ID, until: "all" });
  assert.deepEqual(addresses.map(({ address }) => address).sort(), ["127.0.0.1:1", "127.0.0.1:11", "127.0.0.1:12"]);
  for (const provider of [providers[0], successor, late]) await provider.stop();
  await holds(node, 0, 1);
});

test("a stranger who dials through a restart is never admitted, and a friend is", async (t) => {
  const [stranger, friend] = await Promise.all([open(t), open(t)]);
  const probe = createSocket("udp4");
  await once(probe.bind(0, "127.0.0.1"), "listening");
  const bind_v4 = `127.0.0.1:${probe.address().port}`;
  await once(probe.close(), "close");
  let refusals = 0;
  let isFirst = true;
  const prepare = async (sidecar) => {
    await sidecar.call("initialize", { ...initialize, secret_key_hex: "07".repeat(32), config: { ...config, net: { ...config.net, bind_v4 } } });
    // The stranger has to be turned away while calls still wait for this process.
    const before = refusals;
    if (!isFirst) await until(() => refusals > before);
    isFirst = false;
  };
  const kept = Sidecar.keep(prepare, { command, env, firstPauseMs: 1 });
  t.after(() => kept.close());
  const states = kept.subscribe({ types: ["peer.state"] });
  await kept.start();
  await kept.provide("door", { admission: ({ endpoint_id }) => endpoint_id === friend.id || !++refusals });
  const peer = `${(await kept.call("node.info")).endpoint_id}@${bind_v4}`;
  let isOver = false;
  t.after(() => (isOver = true));
  const dial = async () => {
    await stranger.call("peer.connect", { peer, timeout_ms: 500 }).catch(() => {});
    await stranger.call("peer.disconnect", { endpoint_id: peer.slice(0, 64) }).catch(() => {});
    return isOver;
  };
  const dialling = until(dial);
  await until(() => refusals > 0);
  await kill(kept);
  await kept.call("ping");
  // A busy machine may answer late, which refuses the friend too. As a bootstrap peer, the node is dialled again.
  await friend.call("config.set", { patch: { bootstrap_peers: [peer] } });
  for await (const { endpoint_id, state } of states) {
    if (state !== "connected") continue;
    assert.equal(endpoint_id, friend.id);
    break;
  }
  isOver = true;
  await dialling;
});

test("a node admits only on true, and a bare sidecar also on no value", async (t) => {
  const bare = Sidecar.spawn({ command, env });
  t.after(() => bare.close());
  const [node] = await Promise.all([open(t), bare.call("initialize", { ...initialize, config })]);
  const admits = async (host, admission) => {
    const stranger = await open(t);
    const states = await host.subscribe({ types: ["peer.state"] });
    const visits = await stranger.subscribe({ types: ["peer.state"] });
    await host.provide("door", { admission });
    const { ticket } = await host.call("node.ticket");
    const reaches = async (events, wanted) => {
      for await (const { state } of events) if (state === wanted) return true;
    };
    const turnedAway = reaches(visits, "disconnected");
    const refused = stranger.call("peer.connect", { peer: ticket }).then(() => turnedAway, (error) => assert.equal(error.kind, "refused"));
    const isAdmitted = await Promise.race([reaches(states, "connected"), refused.then(() => false)]);
    await Promise.all([stranger.close(), states.return()]);
    return isAdmitted;
  };
  const blocks = ({ timeout_ms }) => !Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, timeout_ms + 200);
  for (const refuses of [() => false, () => {}, () => assert.fail("no"), () => new Promise(() => {}), blocks]) assert.equal(await admits(node, refuses), false, `${refuses}`);
  assert.equal(await admits(node, async () => true), true);
  assert.deepEqual([await admits(bare, () => false), await admits(bare, () => {})], [false, true]);
});

test("the warnings of the start are emitted once", async (t) => {
  const warnings = [];
  const note = ({ message }) => warnings.push(message);
  process.on("warning", note);
  t.after(() => process.off("warning", note));
  const node = await open(t, { dataDir: "unused" });
  await kill(node.sidecar);
  await node.call("ping");
  assert.equal(warnings.filter((text) => text.includes("`data_dir` is ignored")).length, 1);
});
