/** Refusing and favouring an author, from a page, with real sidecars. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { serve } from "../bridge.mjs";
import { Kukuri, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import { messagesStore } from "../stores.mjs";
import { command, env } from "../testing/real_sidecar.mjs";

async function eventually(read, expected) {
  for (const end = Date.now() + 30_000; !isDeepStrictEqual(read(), expected) && Date.now() < end; ) await sleep(10);
  assert.deepEqual(read(), expected);
}

test("a page's list loses a refused author's posts, and gets them back after each undo", { timeout: 120_000 }, async (t) => {
  const network = await TestNetwork.start({ command, env });
  const [ada, eve] = await Promise.all([0, 1].map(() => Kukuri.open({ app: "refusing-test", ephemeral: true, network, command, env })));
  const pageWith = (...permissions) => {
    const { port1, port2 } = new MessageChannel();
    t.after(() => port2.close());
    void serve(ada, port1, { permissions: ["default", "talk", ...permissions] });
    return connect(port2);
  };
  const [page, plain] = [await pageWith("peers"), await pageWith()];
  t.after(() => Promise.all([ada.close(), eve.close(), network.close()]));
  await assert.rejects(plain.refuse(eve.id), { kind: "not_allowed", message: /"peers"/ });
  await assert.rejects(page.refuse({ author: eve.id }), TypeError);

  const theirs = await eve.join("pets", { history: "forever" });
  const room = await page.join(await theirs.invite());
  const store = messagesStore(room, { folded: true });
  const stop = store.subscribe(() => {});
  const texts = () => store.getSnapshot().data.map(({ data }) => data.text).sort();
  await Promise.all([room.send({ text: "Purr" }), theirs.send({ text: "Buy now" })]);
  await eventually(texts, ["Buy now", "Purr"]);
  for (let round = 0; round < 2; round++) {
    await page.refuse(eve.id);
    await eventually(texts, ["Purr"]);
    await page.unrefuse(eve.id);
    await eventually(texts, ["Buy now", "Purr"]);
  }
  stop();

  // The history has dropped most of this flood, so no retraction names those posts.
  const small = { history: { forever: true, max_bytes: 20_000 } };
  const flooded = await eve.join("cats", small);
  const cats = await page.join(await flooded.invite(), small);
  const list = messagesStore(cats, { folded: true });
  t.after(list.subscribe(() => {}));
  await cats.send({ text: "Miaow" });
  for (let sent = 1; sent <= 60; sent++) {
    await flooded.send({ text: "x".repeat(500) });
    await eventually(() => list.getSnapshot().data.length, sent + 1);
  }
  await page.refuse(eve.id);
  await eventually(() => list.getSnapshot().data.map(({ data }) => data.text), ["Miaow"]);

  const many = Array.from({ length: 70 }, (_, number) => String(number).padStart(64, "0"));
  await Promise.all(many.map((one) => ada.favour(one)));
  await ada.unfavour(many.pop());
  assert.deepEqual(await plain.authors(), { refused: [eve.id], favoured: many });
});
