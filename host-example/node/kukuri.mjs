// @ts-check
/**
 * Among members of kukuri (https://github.com/KingYoSun/kukuri): read the hints of a public topic, announce a post.
 *
 *     node kukuri.mjs TOPIC [PEER...] [--announce OBJECT_ID] [-- PROGRAM ARGS...]
 *
 * TOPIC is what kukuri shows, such as demo, or the long form kukuri:topic:demo. PEER is a kukuri's ticket: id@host:port.
 * A hint says that there is something new; the post itself travels by iroh-docs, which the sidecar does not speak.
 */
import { parseArgs } from "node:util";

import { Sidecar } from "../../packages/node/client.mjs";

const TOPIC_PREFIX = "kukuri:topic:";
const USAGE = "Usage: node kukuri.mjs TOPIC [PEER...] [--announce OBJECT_ID] [-- PROGRAM ARGS...]";
const SEED_WARNING =
  "warning: this sidecar must not be a kukuri's only seed peer, or the first post does not show there. Give it another kukuri too.";

const end = process.argv.indexOf("--");
const command = end > 0 ? /** @type {[string, ...string[]]} */ (process.argv.slice(end + 1)) : undefined;
const { values, positionals } = parseArgs({
  args: process.argv.slice(2, end > 0 ? end : undefined),
  allowPositionals: true,
  options: { announce: { type: "string" } },
});
const [typed = "", ...bootstrap] = positionals;
const name = shortName(typed);
if (!name) fail("Name a topic as kukuri shows it, such as demo.");
const topic = TOPIC_PREFIX + name;

const sidecar = Sidecar.spawn({ command });
const events = await sidecar.subscribe({ types: ["topic.message", "topic.neighbor_up", "node.changed"] });
await sidecar.call("initialize", { api_version: 1, client: { name: "kukuri-hints" }, ephemeral: true });
// kukuri signs what hints lead to, not the hints: `raw` adds and asks for nothing.
const { topic_id } = await sidecar
  .call("topic.join", { topic, derive: "kukuri_hint", mode: "raw", bootstrap })
  .catch((error) => fail(`${error.message}\nA topic with spaces needs quotes, as each further word is taken for a peer.`));
console.log("topic", topic_id, topic);
console.warn(SEED_WARNING);
let shownTicket = "";
await showTicket();

if (values.announce) {
  const objects = [{ object_id: values.announce, object_kind: "post" }];
  const hint = JSON.stringify({ TopicObjectsChanged: { topic_id: topic, objects } });
  const payload_b64 = Buffer.from(hint).toString("base64");
  await sidecar.call("topic.publish", { topic_id, payload_b64, if_isolated: "queue" });
}

for await (const event of events) {
  if (event.type === "node.changed") await showTicket();
  if (event.type === "topic.neighbor_up") console.log("connected to", event.endpoint_id);
  if (event.type === "topic.message") console.log("hint", JSON.stringify(decode(event.payload_b64)));
}

/** The name without quotes, outer spaces and prefix. Case stays, as it does in kukuri. @param {string} text */
function shortName(text) {
  const bare = text.trim().replace(/^["'`“‘「](.*)["'`”’」]$/su, "$1").trim();
  return bare.toLowerCase().startsWith(TOPIC_PREFIX) ? bare.slice(TOPIC_PREFIX.length) : bare;
}

/** Print the ticket when there is a new one. kukuri imports only the form id@host:port. */
async function showTicket() {
  const { ticket } = await sidecar.call("node.ticket", { kind: "address" });
  if (!ticket || ticket === shownTicket) return;
  shownTicket = ticket;
  console.log("ticket", ticket);
}

/** @param {string} why @returns {never} */
function fail(why) {
  console.error(`${why}\n${USAGE}`);
  process.exit(2);
}

/** What a member says, as JSON; null: it is none. @param {string} payload_b64 @returns {unknown} */
function decode(payload_b64) {
  try {
    return JSON.parse(Buffer.from(payload_b64, "base64").toString());
  } catch {
    return null;
  }
}
