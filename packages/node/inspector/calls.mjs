/**
 * All that the inspector's page can ask. Only `offline` changes anything.
 * Queries pass no `folded`, `from`, `unread` or `with_person`, as each of those would build an index.
 */
import { content, pick, stateEntry } from "./filter.mjs";

/** @import { Row } from "./filter.mjs" */
/**
 * `call` names no topic, and `inRoom` the one that the page has chosen.
 * @typedef {{ node: import("../client.d.cts").Kukuri, query: Record<string, string | undefined>, call: Call, inRoom: Call }} Asked
 * @typedef {(method: string, params?: object) => Promise<Row>} Call
 */

export const MAX_ROWS = 1024;
const NAME_KEY = ".kukuri/name"; // as in docs/guides/names.md
const NAMED_PEOPLE = 64; // Each lasting name takes a call.

/** Reads up to MAX_ROWS rows of a list. @param {Call} call @param {string} method @param {string} field @param {(row: Row) => Row} show */
async function list(call, method, field, show) {
  const rows = [];
  let cursor = null;
  do {
    const page = await call(method, { cursor });
    rows.push(...page[field].map(show));
    cursor = page.cursor;
  } while (cursor && rows.length < MAX_ROWS);
  return { rows, isCut: Boolean(cursor) };
}

/** Whether an id is that of the account's settings, which the inspector does not show. @param {Call} call @param {string} id */
export async function isStore(call, id) {
  return id === (await call("account.get")).store;
}

/** @param {Row} topic */
const shownRoom = (topic) => ({
  ...pick(topic, "topic_id name state access standing messages_in messages_out lagged"),
  neighbors: topic.neighbors,
  hasHistory: Boolean(topic.history),
  hasState: Boolean(topic.shared_state),
});

/** A room that is no group has none of these. @param {Row} group */
const moderationOf = ({ hidden = [], join_requests = [], ...group }) => ({
  ...pick(group, "admins_only awaits_approval request join_requests_full"),
  hidden,
  join_requests: join_requests.map((/** @type {Row} */ one) => pick(one, "endpoint_id greeting")),
});

/** @type {Record<string, (asked: Asked) => Promise<unknown>>} */
export const CALLS = {
  async overview({ call }) {
    const [info, health, metrics, peers, rooms] = await Promise.all([
      call("node.info"),
      call("health.get"),
      call("metrics.get"),
      list(call, "peer.list", "peers", (peer) => pick(peer, "endpoint_id state found_by path address rtt_ms last_error")),
      list(call, "topic.list", "topics", shownRoom),
    ]);
    const ways = ["dht", "dns", "pkarr", "local", "relay", "udp"].map((way) => ({
      way,
      ...pick(health.components[way], "state detail last_error"),
      ...pick(metrics[way] ?? {}, "queries"),
    }));
    const traffic = pick(metrics.bandwidth, "up_bytes_per_s down_bytes_per_s");
    return { ...pick(info, "endpoint_id online working_offline version"), ways, traffic, peers, rooms };
  },

  async people({ call, inRoom, node, query }) {
    const [topic] = (await call("topic.list", { topic_ids: [query.room] })).topics;
    const self = topic?.presence ? [pick({ endpoint_id: node.id, ...topic.presence }, "endpoint_id state")] : [];
    const present = topic?.presence ? await list(inRoom, "topic.members", "members", (member) => pick(member, "endpoint_id person state path")) : { rows: [] };
    const group = topic?.standing ? await inRoom("group.members") : {};
    const { people = [] } = group;
    const nameAt = async (/** @type {string} */ key) => {
      const { value_b64 } = topic?.standing && topic.shared_state && topic.access !== "keeper" ? await inRoom("state.get", { key, partial: true }) : { value_b64: null };
      return value_b64 ? content(value_b64) : undefined;
    };
    const shown = [];
    for (const [index, one] of people.entries()) {
      shown.push({ ...pick(one, "person role read_only"), devices: one.devices, name: index < NAMED_PEOPLE ? await nameAt(`~${one.person}/${NAME_KEY}`) : undefined });
    }
    return { ...present, rows: [...self, ...present.rows], people: shown, name: await nameAt(NAME_KEY), ...moderationOf(group) };
  },

  async messages({ inRoom, query: { search, before } }) {
    const page = await inRoom("topic.history", { search: search || null, before: before || null, limit: 50 });
    const rows = page.messages.map((/** @type {Row} */ one) => ({ ...pick(one, "message_id author person author_time_ms"), text: content(one.payload_b64) }));
    return { rows, before: page.before };
  },

  count: async ({ inRoom, query: { search } }) => pick(await inRoom("topic.count", { search: search || null }), "count"),

  async state({ call, inRoom, query: { prefix = "", room = "" } }) {
    if (!/^[0-9a-f]{64}$/.test(room) || (await isStore(call, room))) throw new Error("There is no such room.");
    const page = await inRoom("state.list", { prefix, limit: 200, partial: true });
    return { rows: page.entries.map(stateEntry), isCut: page.next !== null }; // `next` is a key, and so may hold a secret.
  },

  files: ({ inRoom }) => list(inRoom, "blob.list", "blobs", (blob) => pick(blob, "hash size files state public cache")),

  async diagnose({ inRoom }) {
    const { findings, searches } = await inRoom("topic.diagnose");
    return {
      findings: findings.map((/** @type {Row} */ one) => pick(one, "code message remedy")),
      searches: searches.map((/** @type {Row} */ one) => pick(one, "way lookups found announced")),
    };
  },

  async offline({ node, query: { offline } }) {
    if (offline !== "true" && offline !== "false") throw new TypeError("offline is true or false");
    await node.setOffline(offline === "true");
    return {};
  },
};
