/**
 * Messages that a Node host can publish and receive: two hosts, two sidecars, one topic.
 *
 *     node tests/bench/feed.mjs PROGRAM [MESSAGES_PER_S] [SECONDS]
 *
 * One host publishes messages of 256 bytes at a steady rate, the other counts the events it receives.
 */
import { loadavg } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

import { Sidecar } from "../../packages/node/client.mjs";

const [binary, rate = "5000", seconds = "5"] = process.argv.slice(2);
const TICK_MS = 10;
const MAX_OPEN = 200; // unanswered calls; a sidecar queues up to 256
const CONFIG = {
  enable_dht: false,
  enable_dns: false,
  enable_local: false,
  enable_pkarr: false,
  net: { bind_v4: "127.0.0.1:0", bind_v6: null },
  limits: { publish_per_s: 100_000, messages_per_s_per_peer: 100_000, bytes_per_s_per_peer: 2 ** 30 },
};

async function start(types) {
  const sidecar = Sidecar.spawn({ binary });
  const events = await sidecar.subscribe({ types }, { highWaterMark: 1 << 20 });
  const client = { name: "feed", version: "1" };
  await sidecar.call("initialize", { api_version: 1, client, ephemeral: true, config: CONFIG });
  return { sidecar, events };
}

async function count(events, wanted) {
  const heard = { messages: 0, missed: 0 };
  for await (const event of events) {
    if (event.type === "topic.message") heard.messages += 1;
    else if (event.type === "lagged") heard.missed += event.missed;
    if (heard.messages + heard.missed >= wanted) break;
  }
  return heard;
}

const [speaker, listener] = await Promise.all([start(["topic.state"]), start(["topic.message"])]);
const { ticket } = await listener.sidecar.call("node.ticket");
const { topic_id } = await listener.sidecar.call("topic.join", { topic: "feed", rendezvous: { schemes: [] } });
await speaker.sidecar.call("topic.join", { topic_id, bootstrap: [ticket], rendezvous: { schemes: [] } });
for await (const event of speaker.events) if (event.state === "joined") break;

const total = Number(rate) * Number(seconds);
const hearing = count(listener.events, total);
const payload = Buffer.alloc(256);
let open = 0;
let refused = 0;
const startedAt = performance.now();
for (let sent = 0; sent < total; await sleep(open < MAX_OPEN ? TICK_MS : 1)) {
  const due = Math.min(total, Math.ceil(((performance.now() - startedAt) / 1000) * Number(rate)));
  for (; sent < due && open < MAX_OPEN; sent++) {
    payload.writeUInt32BE(sent); // identical contents are delivered only once
    open += 1;
    speaker.sidecar
      .call("topic.publish", { topic_id, payload_b64: payload.toString("base64") })
      .catch(() => (refused += 1))
      .finally(() => (open -= 1));
  }
}
while (open) await sleep(1);
const publishedS = (performance.now() - startedAt) / 1000;
const heard = await Promise.race([hearing, sleep(10_000)]);
const heardS = (performance.now() - startedAt) / 1000;
console.log(`asked for ${rate}/s of 256 bytes for ${seconds} s, load ${loadavg()[0].toFixed(1)}`);
console.log(`published ${Math.round((total - refused) / publishedS)}/s through the RPC, ${refused} refused`);
if (heard) console.log(`heard ${Math.round(heard.messages / heardS)}/s, ${heard.missed} missed`);
else console.log("heard less than was published, 10 s later");
await Promise.all([speaker.sidecar.close(), listener.sidecar.close()]);
process.exit(heard && !heard.missed && !refused ? 0 : 1);
