/** A sidecar that dies is replaced, and its host hardly notices. With the real one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { RpcError, Sidecar, SidecarExit } from "../client.mjs";
import { command, env, initialize, killSidecar } from "../testing/real_sidecar.mjs";

const killed = process.platform === "win32" ? "code 1" : "SIGKILL";

const next = async (events, type) => {
  for await (const event of { [Symbol.asyncIterator]: () => ({ next: () => events.next() }) })
    if (event.type === type) return event;
};

test("after a death calls wait for the next process and subscriptions go on", async (t) => {
  const deaths = [];
  const prepare = async (sidecar) => {
    await sidecar.call("initialize", initialize);
    await sidecar.call("topic.join", { topic: "kept" });
  };
  const onDown = (reason, pauseMs) => deaths.push([reason.message, pauseMs]);
  const sidecar = Sidecar.keep(prepare, { command, env, onDown, firstPauseMs: 10 });
  t.after(() => sidecar.close());
  const events = sidecar.subscribe({ types: ["topic.state"] });
  await sidecar.start();
  const first = await next(events, "topic.state");
  for (const pauseMs of [10, 20]) {
    const { pid } = sidecar;
    killSidecar(pid);
    const again = await next(events, "topic.state");
    assert.equal(again.topic_id, first.topic_id);
    assert.equal((await sidecar.call("topic.list")).topics.length, 1);
    assert.notEqual(sidecar.pid, pid);
    assert.deepEqual(deaths.at(-1), [`kukuri-sidecar ended with ${killed}`, pauseMs]);
  }
  assert.equal(deaths.length, 2);
});

test("a call in flight at the death is not repeated: its outcome is unknown", async (t) => {
  const fake = fileURLToPath(new URL("../testing/fake_sidecar.mjs", import.meta.url));
  const options = { command: [process.execPath, fake], firstPauseMs: 10 };
  const sidecar = Sidecar.keep((next) => next.call("echo"), options);
  t.after(() => sidecar.close());
  await sidecar.start();
  const call = sidecar.call("never");
  setImmediate(() => process.kill(sidecar.pid, "SIGKILL"));
  await assert.rejects(call, SidecarExit);
  assert.deepEqual(await sidecar.call("echo", { n: 1 }), { n: 1 });
});

test("a first start that fails is told, and nothing is left", async () => {
  const wrong = { ...initialize, config: { colour: "red" } };
  let pid;
  const sidecar = Sidecar.keep((first) => ((pid = first.pid), first.call("initialize", wrong)), { command, env });
  await assert.rejects(sidecar.start(), RpcError);
  assert.throws(() => process.kill(pid, 0), { code: "ESRCH" });
  await assert.rejects(sidecar.call("ping"), /closed/);
});

test("while it is down a call has its time-out, and close ends the waiting", async () => {
  const prepare = (sidecar) => sidecar.call("initialize", initialize);
  const down = deferred();
  const options = { command, env, firstPauseMs: 30_000, onDown: () => down.resolve() };
  const sidecar = Sidecar.keep(prepare, options);
  const events = sidecar.subscribe({ types: ["topic.*"] });
  await sidecar.start();
  killSidecar(sidecar.pid);
  await down.promise;
  await assert.rejects(sidecar.call("ping", {}, { timeoutMs: 20 }), { name: "TimeoutError" });
  const [waiting, reading] = [sidecar.call("ping"), events.next()];
  await sidecar.close();
  await assert.rejects(waiting, /closed/);
  assert.deepEqual(await reading, { value: undefined, done: true });
});

test("a subscription that is refused tells its reader, and holds up no later process", async (t) => {
  const sidecar = Sidecar.keep((next) => next.call("initialize", initialize), { command, env, firstPauseMs: 10 });
  t.after(() => sidecar.close());
  await sidecar.start();
  const events = sidecar.subscribe({ topic_ids: ["no id"] });
  await assert.rejects(events.next(), RpcError);
  killSidecar(sidecar.pid);
  await assert.rejects(sidecar.call("node.ticket"), SidecarExit); // its death is not seen yet
  assert.ok((await sidecar.call("ping")).uptime_ms >= 0);
});

function deferred() {
  let resolve;
  return { promise: new Promise((done) => (resolve = done)), resolve };
}

test("a call does not overtake a subscription", async (t) => {
  const fake = fileURLToPath(new URL("../testing/fake_sidecar.mjs", import.meta.url));
  const sidecar = Sidecar.keep(() => {}, { command: [process.execPath, fake] });
  t.after(() => sidecar.close());
  await sidecar.start();
  sidecar.subscribe();
  assert.equal(await sidecar.call("subscribed"), true);
});
