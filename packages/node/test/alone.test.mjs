/** Sending while nobody is online, and joining with lower limits, in Node and in a page. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { Joins } from "../joins.mjs";
import { connect } from "../page.mjs";
import { config } from "../testing/nodes.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const folder = await mkdtemp(join(tmpdir(), "alone-"));
const nodes = [];
after(() => Promise.all(nodes.map((node) => node.close())).then(() => rm(folder, { recursive: true })));

async function open() {
  const node = await Kukuri.open({ app: "test", dataDir: await mkdtemp(join(folder, "profile-")), config, command, env, firstPauseMs: 10 });
  nodes.push(node);
  return node;
}

function pageOf(t, host) {
  const { port1, port2 } = new MessageChannel();
  const served = serve(host, port1, { permissions: ["default", "talk", "invite"] });
  t.after(() => served.close().then(() => port1.close()));
  return connect(port2);
}

async function crash(host, room) {
  const rejoined = new Promise((resolve) => room.on("rejoin", resolve));
  killSidecar(host.sidecar.pid);
  await rejoined;
}

/** Begins a send that must fail, and returns when the sidecar has queued its message. */
async function doomed(room, message) {
  const failed = assert.rejects(room.send("lost"), { kind: "no_neighbors", message });
  assert.deepEqual(await room.send("live", { keep: false }), { id: null, state: "alone" });
  return { failed };
}

describe("a room", { concurrency: true }, () => {
  test("a send that nobody takes fails at the expiry", LIMIT, async () => {
    const room = await (await open()).join("nobody");
    await (await doomed(room, /in time/)).failed;
  });

  for (const place of ["Node", "a page"]) {
    const nodeOf = (t, host) => (place === "Node" ? host : pageOf(t, host));

    test(`sends wait side by side for a member, and keep their order, in ${place}`, LIMIT, async (t) => {
      const [host, friend] = await Promise.all([open(), open()]);
      const room = await (await nodeOf(t, host)).join("later");
      const numbers = Array.from({ length: 64 }, (_, number) => number);
      let answered = 0;
      const sends = numbers.map((number) => room.send(number).finally(() => answered++));
      await assert.rejects(room.send("one too many"), { kind: "limit_reached" });
      assert.equal(answered, 0);

      const messages = (await friend.join(await room.invite())).messages();
      for (const sent of await Promise.all(sends)) {
        const { value } = await messages.next();
        assert.deepEqual([sent, value.data], [{ id: value.id, state: "accepted" }, numbers.shift()]);
      }
    });

    test(`a crash, a leave and a close fail the sends that wait, in ${place}`, LIMIT, async (t) => {
      const host = await open();
      const node = await nodeOf(t, host);
      const [room, other] = [await node.join("ending"), await node.join("other")];
      const crashed = await doomed(room, /sidecar ended/);
      await Promise.all([crashed.failed, crash(host, room)]);
      const left = await doomed(room, /left/);
      await Promise.all([left.failed, room.leave()]);
      const closed = await doomed(other, /closed/);
      await Promise.all([closed.failed, node.close()]);
    });

    test(`lower limits delete only with discard, in ${place}`, LIMIT, async (t) => {
      const host = await open();
      const node = await nodeOf(t, host);
      const enter = (options) => node.join("diary", { key: "0123456789abcdeffedcba98765432100f1e2d3c4b5a69788796a5b4c3d2e1f0", ...options });
      const room = await enter({ history: true });
      const count = async () => (await room.history()).messages.length;
      assert.equal(room.settings.history.forever, true);
      for (const text of ["one", "two", "three"]) assert.equal((await room.send(text)).state, "queued");

      await enter({ history: { max_messages: 1 } });
      assert.deepEqual(room.notes.map(({ code }) => code), ["history_limits_kept"]);
      await crash(host, room);
      assert.equal(await count(), 3);
      await enter({ history: { max_messages: 1 }, discard: true });
      assert.equal(room.settings.history.max_messages, 1);
    });
  }
});

test("discard is not repeated after a crash", () => {
  const joins = new Joins();
  joins.add({ topic: "diary", history: { hours: 1 }, discard: true }, { history: { hours: 1 } });
  assert.deepEqual(joins.repeats().map((params) => [params.history, params.discard]), [[{ hours: 1 }, undefined]]);
});
