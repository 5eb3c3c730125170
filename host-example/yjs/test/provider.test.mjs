import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as Y from "yjs";

import { Kukuri, TestNetwork } from "../../../packages/node/client.mjs";
import { command, env, killSidecar } from "../../../packages/node/testing/real_sidecar.mjs";
import { RoomProvider } from "../provider.mjs";

const KEPT = 50;
const DEADLINE_MS = 60_000;

test("five members end with equal documents", { timeout: 300_000 }, async (t) => {
  const network = await TestNetwork.start({ command, env });
  const members = Array.from({ length: 5 }, () => ({ doc: new Y.Doc() }));
  const errors = [];
  let online = [];
  let length = 0;

  async function connect(member) {
    member.node = await Kukuri.open({ app: "yjs-test", network, command, env });
    const room = await member.node.join("notes", { password: "thorn lantern oboe gravel", history: { max_messages: KEPT } });
    member.provider = new RoomProvider(room, member.doc, { awareness: member.provider?.awareness, onError: (error) => errors.push(error) });
    online.push(member);
  }

  async function disconnect(member) {
    online = online.filter((one) => one !== member);
    member.provider.destroy();
    await member.node.close();
  }

  t.after(async () => {
    await Promise.all(online.map(disconnect));
    for (const { doc } of members) doc.destroy();
    await network.close();
  });

  function edit({ doc }, text, at) {
    doc.getText().insert(at % (doc.getText().length + 1), text);
    length += text.length;
  }

  async function type(who, frames) {
    for (let frame = 0; frame < frames; frame++) {
      for (const member of who) {
        member.provider.awareness.setLocalState({ cursor: length + frame });
        if (frame % 6 === 0) edit(member, "あb"[frame % 12 ? 0 : 1], frame * 7);
      }
      await sleep(1000 / 60);
    }
  }

  async function equal(what) {
    const view = ({ doc, provider }) => JSON.stringify([doc.getText().toString(), [...provider.awareness.getStates()].sort()]);
    const isEqual = () =>
      online.every(({ doc, provider }) => doc.getText().length === length && provider.awareness.getStates().size === online.length) &&
      new Set(online.map(view)).size === 1;
    const begin = performance.now();
    while (!isEqual()) {
      const seen = online.map(({ doc, provider }) => `${doc.getText().length}/${provider.awareness.getStates().size}`);
      assert.ok(performance.now() - begin < DEADLINE_MS, `${what}: characters/cursors ${seen}, not ${length}/${online.length}`);
      await sleep(20);
    }
    t.diagnostic(`${what}: equal after ${Math.round(performance.now() - begin)} ms`);
  }

  await Promise.all(members.slice(0, 4).map(connect));
  await equal("meeting");
  await type(online, 3 * KEPT);
  await equal("typing with cursors");
  edit(members[0], "p".repeat(100_000), 5);
  await equal("a paste of 100 KB");
  edit(members[1], "q".repeat(500_000), 9);
  await equal("a paste of 500 KB");
  await type(online, 2 * KEPT);

  await connect(members[4]);
  await equal("a late joiner");
  await type(online, 120);
  await equal("five typing with cursors");

  await disconnect(members[2]);
  await equal("one has left");
  edit(members[2], "offline", 3);
  members[2].doc.getText().delete(20, 10);
  length -= 10;
  await type(online, 30);
  await connect(members[2]);
  await equal("offline edits");

  killSidecar(members[3].node.sidecar.pid);
  await type(online, 30);
  await equal("a killed sidecar");
  assert.deepEqual(errors, []);
});
