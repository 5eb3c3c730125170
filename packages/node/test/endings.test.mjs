/** A join takes its turn after every ending that has begun, as a page's clean-up cannot await one. */
import assert from "node:assert/strict";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { connect } from "../page.mjs";
import { startNodes } from "../testing/nodes.mjs";
import { newKey } from "../testing/room_secrets.mjs";

const LIMIT = { timeout: 60_000 };
const DISPOSE = Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose");
const { nodes: [host], close } = await startNodes(1);
after(close);

function newPort(t) {
  const { port1, port2 } = new MessageChannel();
  const served = serve(host, port1, { permissions: ["default", "talk"] });
  t.after(() => served.close().then(() => port1.close()));
  return port2;
}

async function assertWorks(room) {
  const loop = room.messages();
  const { id } = await room.send("alive");
  while ((await loop.next()).value.id !== id);
  await loop.return();
}

const ENDINGS = {
  disposal: (room) => room[DISPOSE](),
  leave: (room) => room.leave({ discard: true }),
  pause: (room) => host.call("topic.leave", { topic_id: room.id, forget: false }),
};

for (const [place, open] of Object.entries({ Node: () => host, "a page": (t) => connect(newPort(t)) })) {
  for (const [kind, end] of Object.entries(ENDINGS)) {
    test(`in ${place}, a join right after a ${kind} gives a room that works`, LIMIT, async (t) => {
      const node = await open(t);
      const join = () => node.join(`${place} ${kind}`, { history: true });
      const old = await join();
      void old.send("still on its way");
      const [, room] = await Promise.all([end(old), join()]);
      await assertWorks(room);
    });
  }

  test(`in ${place}, a join right after a refused leave gives the same room`, LIMIT, async (t) => {
    const [node, options] = [await open(t), { key: newKey(), history: "forever" }];
    const old = await node.join("refused", options);
    void old.send("the last copy");
    const [, room] = await Promise.all([assert.rejects(old.leave(), { kind: "last_copy" }), node.join("refused", options)]);
    assert.equal(room, old);
    await assertWorks(room);
  });
}

test("`remembered` and the event `room` give no room that is being disposed of", LIMIT, async (t) => {
  const node = await connect(newPort(t));
  const arrival = () => new Promise((resolve) => t.after(node.on("room", resolve)));
  await host.create("remembered");
  for (const open of [async () => (await node.remembered())[0], arrival]) {
    const [old] = await node.remembered();
    void old.send("still on its way");
    const [, room] = await Promise.all([old[DISPOSE](), open()]);
    await assertWorks(room);
  }
});

test("an ending does not overtake a join that waits for another room's ending", LIMIT, async () => {
  const [slow, quick] = [await host.join("slow", { history: true }), await host.join("quick")];
  void slow.send("still on its way");
  const [, joined] = await Promise.all([slow[DISPOSE](), host.join("quick"), quick.leave()]);
  assert.equal(joined, quick);
  assert.deepEqual((await host.call("topic.list", { topic_ids: [quick.id] })).topics, []);
});

test("right after a close, a join fails, and a page that connects again gets a node that works", LIMIT, async (t) => {
  const port = newPort(t);
  const node = await connect(port);
  const old = await node.join("closed", { history: true });
  void old.send("still on its way");
  const [, , again] = await Promise.all([node.close(), assert.rejects(node.join("closed"), { kind: "closed" }), connect(port)]);
  await assertWorks(await again.join("closed", { history: true }));
});

test("a page that disposes, closes and connects again without waiting keeps its new room", LIMIT, async (t) => {
  const port = newPort(t);
  const join = async () => (await connect(port)).join("twice", { history: true });
  const [node, old] = [await connect(port), await join()];
  const [, , room] = await Promise.all([old[DISPOSE](), node.close(), join()]);
  await assertWorks(room);
});
