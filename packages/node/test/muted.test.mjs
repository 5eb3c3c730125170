/** The filter `muted` in pages, stores and notifications, with real sidecars. */
import assert from "node:assert/strict";
import { after, test } from "node:test";

import { Kukuri, TestNetwork } from "../client.mjs";
import { messagesStore } from "../stores.mjs";
import { until } from "../testing/ports.mjs";
import { command, env } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
after(() => network.close());

async function open(t, options) {
  const node = await Kukuri.open({ app: "muted-test", network, command, env, ephemeral: true, ...options });
  t.after(() => node.close());
  return node;
}

const rows = (messages) => messages.map(({ data, reactions }) => [data, ...reactions.map(({ emoji, count }) => emoji + count)].join(" "));

test("what a muted author writes reaches no page, store or notification", LIMIT, async (t) => {
  const [adaNode, benNode] = await Promise.all([open(t), open(t)]);
  const ada = await adaNode.join("pets", { history: true });
  const ben = await benNode.join("pets", { history: true, peers: [(await adaNode.call("node.ticket")).ticket] });
  const filters = { folded: true, muted: [benNode.id] };
  const store = messagesStore(ada, filters);
  t.after(store.subscribe(() => {}));
  const [quiet, all] = [adaNode.notifications({ muted: benNode.id }), adaNode.notifications()];
  const first = quiet.next();
  const { id } = await ada.send("mine");
  await until(async () => (await ben.count()) === 1);
  for (const emoji of ["rude", "+"]) await ben.react(id, emoji);
  await ben.send("spam");
  assert.equal((await all.next()).value.message.data, "spam");
  await ada.react(id, "+");
  await until(() => store.getSnapshot().data[0]?.reactions.some(({ own }) => own));
  assert.deepEqual([store.getSnapshot().data, (await ada.history(filters)).messages].map(rows), [["mine +1"], ["mine +1"]]);
  assert.deepEqual([await ada.unread(), await ada.unread("", filters)], [1, 0]);
  await Promise.all([quiet.return(), all.return()]);
  assert.ok((await first).done);
});
