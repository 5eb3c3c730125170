/** A group's period through rooms, stores and pages, with real sidecars. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { connect, userMessage } from "../page.mjs";
import { countStore, messagesStore, roomStore } from "../stores.mjs";
import { eventually, groupOf, startNodes } from "../testing/nodes.mjs";
import { REPOSITORY } from "../testing/project.mjs";
import { python } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const { nodes, folder, close } = await startNodes(2);
const [host, guest] = nodes;
after(close);

test("an admin sets, shortens and lifts the period, and a member's store follows", LIMIT, async (t) => {
  const ada = await host.create("family");
  assert.deepEqual((await ada.setExpiry(48)).notes, []);
  const ben = await guest.join(await ada.invite());
  await ben.admitted();
  const store = roomStore(ben);
  t.after(store.subscribe(() => {}));
  const shows = (hours) => eventually(() => store.getSnapshot().data?.expiryHours, hours);
  await shows(48);
  await ada.send("hello");
  await assert.rejects(ada.setExpiry(24), (error) => error.details.reasons[0] === "messages" && /already has/.test(userMessage(error)));
  await assert.rejects(ben.setExpiry(null), { kind: "not_permitted" });
  for (const hours of [undefined, Number.NaN, Infinity, "24"]) await assert.rejects(ada.setExpiry(hours), TypeError);
  await assert.rejects(ada.setExpiry(23), { kind: "invalid_params" });
  await ada.setExpiry(24, { discard: true });
  assert.equal(ada.expiryHours, 24);
  await shows(24);
  await ada.setExpiry(null);
  await shows(null);
});

test("open lists and counts drop what has expired", LIMIT, async (t) => {
  const clock = join(folder, "clock");
  const setClocks = (hours, flag) => writeFileSync(clock, new BigInt64Array([BigInt(3_600 * hours)]), { flag });
  setClocks(0, "w");
  const travellers = await startNodes(2, [python, join(REPOSITORY, "tests/peers/wrong_clock.py"), `@${clock}`]);
  t.after(travellers.close);
  const [ada, ben] = await groupOf(travellers.nodes);
  await ada.setExpiry(24, { discard: true });
  await ben.send("old");
  await ben.sendPrivate(ada.person, "private");
  const stores = [messagesStore(ada), messagesStore(ada, { folded: true }), messagesStore(ada, { withPerson: ben.person })];
  const count = countStore(ada);
  for (const store of [...stores, count]) t.after(store.subscribe(() => {}));
  const seen = () => [...stores.map((store) => store.getSnapshot().data.length), count.getSnapshot().data];
  await eventually(seen, [1, 1, 1, 1]);
  setClocks(25, "r+");
  process.kill(travellers.nodes[1].sidecar.pid, "SIGKILL"); // A new neighbour has the clocks compared at once.
  await eventually(seen, [0, 0, 0, 0]);
});

test("create refuses a history in hours, and a join only notes it", LIMIT, async () => {
  const before = (await host.remembered()).length;
  await assert.rejects(host.create("brief", { history: { hours: 24 } }), /setExpiry/);
  assert.equal((await host.remembered()).length, before);
  const ada = await host.create("lasting");
  const ben = await guest.join(await ada.invite(), { history: { hours: 24 } });
  assert.ok(ben.notes.some(({ code }) => code === "history_ignored"));
});

test("a page needs the permission expiry", LIMIT, async (t) => {
  const page = async (...permissions) => {
    const { port1, port2 } = new MessageChannel();
    const served = serve(host, port1, { permissions: ["default", "talk", "groups", ...permissions] });
    const node = await connect(port2);
    t.after(async () => {
      await node.close();
      await served.close();
      port1.close();
    });
    return await node.create(`page ${permissions.length}`);
  };
  await assert.rejects((await page()).setExpiry(24), { kind: "not_allowed", message: /"expiry"/ });
  const room = await page("expiry");
  await room.setExpiry(24);
  assert.equal(room.expiryHours, 24);
});
