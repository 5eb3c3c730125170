/** A host, a window and a frozen window read one history, each at its own pace. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { connect } from "../page.mjs";
import { portMain } from "../testing/ports.mjs";
import { command, env, initialize } from "../testing/real_sidecar.mjs";

const COUNT = 5000; // more than a subscription holds
const FOREVER = { history: "forever" };
const LIMIT = { timeout: 120_000 };
const folder = await mkdtemp(join(tmpdir(), "pace-"));
const config = { ...initialize.config, relay: { mode: "disabled" }, limits: { publish_per_s: 10_000 } };
const open = (name) => Kukuri.open({ app: "pace-test", dataDir: join(folder, name), config, command, env });
const [author, newcomer] = await Promise.all([open("author"), open("newcomer")]);
after(() => Promise.all([author.close(), newcomer.close()]).then(() => rm(folder, { recursive: true })));

/** The window gets its answers, but no entries until `thaw`. */
async function frozenWindow(t, host) {
  const { port1, port2 } = new MessageChannel();
  const port = portMain(port1);
  let thaw;
  const thawed = new Promise((resolve) => (thaw = resolve));
  port.postMessage = async (message) => {
    if (message.includes('"type":"topic.entry"')) await thawed;
    port1.postMessage(message);
  };
  const served = serve(host, port, { permissions: ["default", "talk"] });
  t.after(() => served.close());
  return { room: await (await connect(port2)).join("garden", FOREVER), thaw };
}

function readAll(room, past) {
  const read = async () => {
    const seen = new Set();
    for await (const { data } of room.messages({ past })) {
      assert.ok(!seen.has(data), `${data} came twice`);
      if (seen.add(data).size === COUNT) break;
    }
    assert.equal(seen.size, COUNT);
  };
  return Promise.race([read(), new Promise((_, reject) => room.on("gap", (gap) => reject(new Error(JSON.stringify(gap)))))]);
}

async function readSideBySide(t, host, past, supply) {
  const room = await host.join("garden", FOREVER);
  const [awake, frozen] = [await frozenWindow(t, host), await frozenWindow(t, host)];
  awake.thaw();
  const last = readAll(frozen.room, past);
  await Promise.all([readAll(room, past), readAll(awake.room, past), supply?.(room)]);
  assert.equal(await Promise.race([last, "frozen"]), "frozen");
  frozen.thaw();
  await last;
}

test("nobody gets a gap, or waits for a frozen window", LIMIT, async (t) => {
  const write = (room) => Promise.all(Array.from({ length: COUNT }, (_, n) => room.send(n)));
  const meet = async () => newcomer.join("garden", { ...FOREVER, peers: [(await author.call("node.ticket")).ticket] });
  await t.test("live messages", (part) => readSideBySide(part, author, false, write));
  await t.test("stored messages", (part) => readSideBySide(part, author, true));
  await t.test("fetched messages", (part) => readSideBySide(part, newcomer, false, meet));
});
