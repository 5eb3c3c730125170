/** An application that reads slowly makes the senders of direct messages wait, between real sidecars. */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";

import { Sidecar } from "../client.mjs";
import { command, env, initialize } from "../testing/real_sidecar.mjs";

const MESSAGES = { types: ["peer.message"] };
const LIMIT = { timeout: 120_000 }; // a stalled subscription would wait forever
const limits = { publish_per_s: 100_000, messages_per_s_per_peer: 100_000 };

const range = (start, stop) => Array.from({ length: stop - start }, (_, index) => start + index);
const prepare = (sidecar) => sidecar.call("initialize", { ...initialize, config: { ...initialize.config, limits } });

async function spawn(t) {
  const sidecar = Sidecar.spawn({ command, env });
  t.after(() => sidecar.close());
  await prepare(sidecar);
  return sidecar;
}

/** Returns a function that sends one message and resolves to "ok" or the error kind. */
async function connect(sender, receiver) {
  const { endpoint_id, addresses } = await receiver.call("node.info");
  await sender.call("peer.connect", { peer: `${endpoint_id}@${addresses[0].address}` });
  return (id, timeout_ms = 25_000) =>
    sender.call("peer.send", { endpoint_id, payload_b64: "aGk=", message_id: `${id}`, timeout_ms }).then(
      () => "ok",
      (error) => error.kind,
    );
}

async function sendAll(send, ids, timeoutMs) {
  const outcomes = [];
  while (ids.length > 0) outcomes.push(...(await Promise.all(ids.splice(0, 30).map((id) => send(id, timeoutMs)))));
  return outcomes;
}

async function read(events, count) {
  const ids = [];
  while (ids.length < count) {
    const { value } = await events.next();
    ids.push(value.type === "peer.message" ? Number(value.message_id) : value.type);
  }
  return ids;
}

test("every send that succeeded is read once and in order", LIMIT, async (t) => {
  const [sender, receiver] = await Promise.all([spawn(t), spawn(t)]);
  const events = await receiver.subscribe(MESSAGES);
  const send = await connect(sender, receiver);
  assert.deepEqual(await sendAll(send, range(0, 4096)), Array(4096).fill("ok"));
  const waiting = send(4096);
  const outcomes = await sendAll(send, range(4097, 4187), 100);
  await receiver.call("ping"); // responses do not wait behind events

  assert.deepEqual(await read(events, 4097), range(0, 4097));
  assert.ok(outcomes.every((kind) => kind === "outcome_unknown" || kind === "not_delivered"));
  assert.deepEqual([await waiting, await send(-1)], ["ok", "ok"]);
  for (let last = 4096, id; ([id] = await read(events, 1))[0] !== -1; last = id) {
    assert.ok(id > last);
    assert.equal(outcomes[id - 4097], "outcome_unknown");
  }
});

test("an abandoned subscription holds up no other", LIMIT, async (t) => {
  const [sender, receiver] = await Promise.all([spawn(t), spawn(t)]);
  const abandoned = await receiver.subscribe(MESSAGES, { highWaterMark: 2 });
  const subscriptions = [0, 1, 3, Infinity].map((highWaterMark) => receiver.subscribe(MESSAGES, { highWaterMark }));
  const send = await connect(sender, receiver);
  for (const id of range(0, 20)) {
    assert.equal(await send(id), "ok");
    for (const events of subscriptions) assert.deepEqual(await read(await events, 1), [id]);
  }
  await receiver.close();
  assert.deepEqual(await read(abandoned, 20), range(0, 20)); // the sidecar sends what it holds before it exits
});

for (const continues of [false, true]) {
  test(`unread messages outlast a restart${continues ? " and a continuation" : ""}`, LIMIT, async (t) => {
    const deaths = new EventEmitter();
    const kept = Sidecar.keep(prepare, { command, env, firstPauseMs: 1, onDown: () => deaths.emit("down") });
    t.after(() => kept.close());
    const options = { highWaterMark: 4 };
    let events = kept.subscribe(MESSAGES, options);
    const [sender] = await Promise.all([spawn(t), kept.start()]);
    assert.deepEqual(await sendAll(await connect(sender, kept), range(0, 4)), Array(4).fill("ok"));
    const { subscription, seq } = (await events.next()).value;
    process.kill(kept.pid, "SIGKILL");
    await once(deaths, "down");

    const send = await connect(sender, kept);
    assert.equal(await send(4), "ok");
    if (continues) events = kept.subscribe({ subscription, after_seq: seq }, options);
    await kept.call("ping");
    const waiting = send(5);
    assert.notEqual(await send(6, 100), "ok");
    assert.deepEqual(await read(events, 5), range(1, 6));
    assert.equal(await waiting, "ok");
  });
}
