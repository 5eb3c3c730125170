/** Decides what the inspector's page may see. Only named fields pass, so one that the sidecar gains later stays hidden. */
import { decode } from "../payload.mjs";

/** @typedef {Record<string, any>} Row */

export const MAX_TEXT = 2000;
const MAX_DEPTH = 16; // A peer can nest JSON deeper than our stack is.
const HIDDEN = "[hidden]";
const SECRET_NAME = /pass(word|phrase)|secret(?!ar(y|ies|iat))|recovery|token|invitation|key_?hex|(private|api)[-_]?key/i;
const IDS = new Set(["topic_id", "endpoint_id", "message_id", "author", "person", "hash"]);
const EVENT_FIELDS = `type ts_ms topic_id endpoint_id author hash kind name state change changes changed standing role reason
  source found_by connected sink ok error last_error detail path rtt_ms addresses relay_url online overall working_offline neighbors own late
  missed count first_seq last_seq acked_by complete full fetched expected task bytes size code message remedy status version`;

/**
 * Takes secrets out of free text. An invitation may be wrapped over lines, so that nothing tells where it ends.
 * @param {string} text
 */
export function mask(text) {
  const letters = text.normalize("NFKC").toLowerCase().replace(/[^a-z2-7]/g, "");
  if (/kukuritopic[t3][a-z2-7]{40}/.test(letters)) return "[text with an invitation]";
  if (/kukuri(account|secret)[a-z2-7]{30}/.test(letters) || hasSecretBlocks(text)) return "[text with a secret of an account]";
  return text
    .replace(/private\.[0-9a-f]{64}[\w.]*/gi, "[ticket of a private file]")
    .replace(/\/\/[^\s/]*@/g, `//${HIDDEN}@`)
    .replace(/(password|secret|token|key)=[^\s&]+/gi, `$1=${HIDDEN}`)
    .replace(/[a-z0-9]{40,}/gi, (run) => `${run.slice(0, 6)}…`); // An id looks like a key, a ticket or a piece of an invitation.
}

/** A recovery secret also works without its prefix. Unlike words, its blocks mix letters and digits. @param {string} text */
function hasSecretBlocks(text) {
  const runs = text.normalize("NFKC").match(/\b[a-z0-9]{5}(?:[^a-z0-9]{1,8}[a-z0-9]{5}){6,13}/gi) ?? [];
  return runs.some((run) => /\d[a-z]/i.test(run));
}

/** @param {unknown} value @returns {unknown} */
function masked(value, depth = 0) {
  if (typeof value === "string") return mask(value);
  if (value === null || typeof value !== "object") return value;
  if (depth >= MAX_DEPTH) return "…";
  if (Array.isArray(value)) return value.map((one) => masked(one, depth + 1));
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [mask(name), SECRET_NAME.test(name) ? HIDDEN : masked(one, depth + 1)]));
}

/** @param {Row} row @param {string} fields separated by white space @returns {Row} */
export function pick(row, fields) {
  const names = fields.split(/\s+/).filter((name) => row[name] != null);
  return Object.fromEntries(names.map((name) => [name, IDS.has(name) && /^[0-9a-f]{64}$/.test(row[name]) ? row[name] : masked(row[name])]));
}

/** The text is cut last, as half a secret would not be recognised. @param {unknown} data */
function textOf(data) {
  if (data instanceof Uint8Array) return `[${data.length} bytes]`;
  const text = typeof data === "string" ? mask(data) : JSON.stringify(masked(data));
  return text.length > MAX_TEXT ? `${text.slice(0, MAX_TEXT)}… [${text.length - MAX_TEXT} more characters]` : text;
}

/** Returns a message or a value as text. @param {string} base64 */
export const content = (base64) => textOf(decode(new Uint8Array(Buffer.from(base64, "base64"))));

/** @param {Row} entry an entry of a room's state */
export function stateEntry(entry) {
  const value = entry.value_b64 === null ? "[deleted]" : SECRET_NAME.test(entry.key) ? HIDDEN : content(entry.value_b64);
  return { ...pick(entry, "key author person time_ms"), value };
}

/** Keeps a payload only if the whole room can read it. @param {Row} event */
export function shownEvent(event) {
  const shown = pick(event, EVENT_FIELDS);
  if (event.payload_b64) shown.payload = event.type === "topic.message" ? content(event.payload_b64) : HIDDEN;
  if (event.type === "state.changed") shown.keys = textOf(event.entries.map((/** @type {Row} */ { key }) => key));
  if (event.type === "group.join_request") shown.greetings = textOf(event.join_requests.map((/** @type {Row} */ { greeting }) => greeting));
  return shown;
}
