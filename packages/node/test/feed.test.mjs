/** Continuing a subscription with `after_seq`, against the real sidecar. */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";

import { Sidecar } from "../client.mjs";
import { command, env, initialize, killSidecar } from "../testing/real_sidecar.mjs";

const FILTER = { types: ["topic.state"] };
const DONE = { value: undefined, done: true };
const LIMIT = { timeout: 120_000 }; // a silenced feed would wait forever

const read = async (events) => (await events.next()).value;
const after = ({ subscription, seq }) => ({ subscription, after_seq: seq });

/** Joins a topic and returns its first event, checking that only events of FILTER arrive. */
async function join(sidecar, events, topic) {
  const { topic_id } = await sidecar.call("topic.join", { topic });
  for (;;) {
    const event = await read(events);
    assert.equal(event.type, "topic.state");
    if (event.topic_id === topic_id) return event;
  }
}

/** Starts a kept sidecar. `kill` resolves while no process is running. */
async function keep(t, beforeInitialize) {
  const deaths = new EventEmitter();
  const prepare = async (started) => {
    await beforeInitialize?.(started);
    await started.call("initialize", initialize);
  };
  const sidecar = Sidecar.keep(prepare, { command, env, firstPauseMs: 1, onDown: () => deaths.emit("down") });
  t.after(() => sidecar.close());
  await sidecar.start();
  const kill = () => (killSidecar(sidecar.pid), once(deaths, "down"));
  return { sidecar, kill };
}

for (const kind of ["spawned", "kept"]) {
  test(`a new feed of a ${kind} sidecar ends the old feed, which cannot silence it`, LIMIT, async (t) => {
    let spawned;
    const { sidecar: kept } = await keep(t, (started) => (spawned = started));
    const sidecar = kind === "kept" ? kept : spawned;
    const old = await sidecar.subscribe(FILTER);
    const first = await join(sidecar, old, "a");
    await sidecar.call("topic.join", { topic: "b" });
    const second = await read(old);

    const continued = await sidecar.subscribe(after(first));
    assert.deepEqual(await read(continued), second);
    assert.deepEqual(await old.next(), DONE);
    await old.return();
    const third = await join(sidecar, continued, "c");

    const [latest] = await Promise.all([sidecar.subscribe(after(third)), continued.return()]);
    await join(sidecar, latest, "d");
    await latest.return();
    await assert.rejects(async () => read(await sidecar.subscribe(after(third))), { kind: "unknown_subscription" });
  });
}

test("a continued feed survives restarts with its filter", LIMIT, async (t) => {
  const { sidecar, kill } = await keep(t);
  const first = await join(sidecar, sidecar.subscribe(FILTER), "a");
  const beforeDeath = sidecar.subscribe(after(first));
  await join(sidecar, beforeDeath, "b");
  await kill();
  const second = await join(sidecar, beforeDeath, "c");
  assert.notEqual(second.subscription, first.subscription);

  await t.test("a position in a dead process gives lagged, then every event of the new process", async () => {
    const afterDeath = sidecar.subscribe(after(first));
    const lagged = await read(afterDeath);
    assert.deepEqual([lagged.type, lagged.subscription, lagged.seq], ["lagged", first.subscription, first.seq + 1]);
    assert.ok(lagged.missed >= 1);
    assert.deepEqual(await read(afterDeath), second);
  });

  await t.test("it can be continued while no process runs", async () => {
    await kill();
    const whileDown = sidecar.subscribe({ subscription: second.subscription });
    assert.equal((await read(whileDown)).type, "lagged");
    const { subscription, seq } = await join(sidecar, whileDown, "d");
    assert.equal(seq, 1);
    assert.ok((await sidecar.call("events.unsubscribe", { subscription })).last_seq >= 1);
  });
});

test("a subscription that prepare created can be continued across a restart", LIMIT, async (t) => {
  let created;
  const { sidecar, kill } = await keep(t, async (started) => (created ??= await started.call("events.subscribe", FILTER)));
  const events = sidecar.subscribe(created);
  await join(sidecar, events, "a");
  await kill();
  assert.equal((await join(sidecar, events, "b")).seq, 1);
});

test("the position of an ended feed does not take over another feed after a restart", LIMIT, async (t) => {
  const { sidecar, kill } = await keep(t);
  const [ended, other] = [sidecar.subscribe(FILTER), sidecar.subscribe(FILTER)];
  const position = after(await join(sidecar, ended, "a"));
  await ended.return();
  await kill();
  await assert.rejects(sidecar.subscribe(position).next(), { kind: "unknown_subscription" });
  await join(sidecar, other, "b");
});
