/** Turns the options of `history`, `messages` and `count` into calls. Only the sidecar decides what matches. */
import { isUnknown } from "./files.mjs";
import { checkOptions } from "./warnings.mjs";

/** @import { CountOptions, HistoryOptions, HistoryPage, MessageFilters } from "./rooms.d.cts" */

const FILTERS = ["where", "search", "searchFields", "withPerson"];
export const SCAN_MS = 600_000; // A scan of a full history can outlast the usual time-out.
/** An option of `messages` for stores, which read the past in pages: a cursor of its own that begins now. */
export const FROM_NOW = Symbol("from now");
/** Marks a listener of `delivery` that needs only what the sidecar tells unasked, and so costs no receipts. */
export const UNASKED = Symbol("unasked");
const PAGE_MESSAGES = 64; // as many as `topic.history` gives
const NEW_PARAMS = ["where", "search", "search_fields", "with_person", "around", "after"];
const OLDER = "the sidecar is older than this client, and has no filters, jumps, counts or private messages: update it";
const MEANS_PRIVATE = /priv|person|people|recipient|receiver|whisper|secret|^(to|for|with|only|dm|direct)$|^(to|for|with|only)?(user|member|peer|device)s?(id)?s?$|^(toid|(send|only|visible)to)$/;

/**
 * Like `checkOptions`, but throws for an unknown option by which the caller may expect privacy.
 * @param {string} what @param {unknown} options @param {string[]} names @param {string} advice
 */
export function checkPrivacy(what, options, names, advice) {
  if (typeof options === "string" && /^[0-9a-f]{64}$/i.test(options)) throw new TypeError(`${what} takes no id: ${advice}`);
  const given = typeof options === "object" ? Object.keys(options ?? {}) : [];
  const mistaken = given.find((name) => !names.includes(name) && MEANS_PRIVATE.test(name.toLowerCase().replaceAll("_", "")));
  if (mistaken) throw new TypeError(`${what} has no option "${mistaken}": ${advice}`);
  checkOptions(what, options, names);
}

/** @param {unknown} value */
const isScalar = (value) => value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);

/** Returns the entries in key order, so that equal options are equal as JSON. @template T @param {string} name @param {Record<string, T>} table */
function sorted(name, table) {
  if (Object.prototype.toString.call(table) !== "[object Object]") throw new TypeError(`${name} must be a plain object`);
  return Object.entries(table).sort(([a], [b]) => (a < b ? -1 : 1));
}

/**
 * Returns a copy of the filters that are given. It refuses what JSON would drop, as that would widen the filter.
 * @param {string} what @param {MessageFilters} options @param {string[]} others the names of the call's other options
 */
export function filtersOf(what, options, others) {
  checkPrivacy(what, options, [...others, ...FILTERS], "private messages are read with withPerson");
  const { where, search, searchFields, withPerson } = options;
  /** @type {MessageFilters} */
  const filters = {};
  for (const [field, value] of sorted("where", where ?? {})) {
    const copy = Array.isArray(value) ? Array.from(value) : value;
    if (![copy].flat().every(isScalar)) throw new TypeError(`where.${field} must be text, a number, a boolean, null for an absent field, or a list of these`);
    filters.where = { ...filters.where, [field]: copy };
  }
  if (typeof (search ?? "") !== "string") throw new TypeError("search must be text");
  if (!Array.isArray(searchFields ?? [])) throw new TypeError('searchFields must be a list, such as ["text"]');
  if (search?.trim()) Object.assign(filters, { search }, searchFields && { searchFields: [...searchFields] });
  if ("withPerson" in Object(options)) {
    if (!withPerson || (withPerson !== true && typeof withPerson !== "string")) throw new TypeError("withPerson must be a person's id, or true for all: leave it out to read ordinary messages");
    filters.withPerson = withPerson;
  }
  return filters;
}

/** @param {string} what @param {CountOptions} options @returns {CountOptions} */
export function countOptionsOf(what, options) {
  const filters = filtersOf(what, options, ["read", "othersOnly"]);
  const { read, othersOnly } = options;
  return { ...filters, ...(read && { read: Object.fromEntries(sorted("read", read)) }), ...(othersOnly && { othersOnly }) };
}

/** @param {CountOptions} checked */
export const paramsOf = (checked) => Object.fromEntries(Object.entries(checked).map(([name, value]) => [name.replace(/[A-Z]/, (capital) => `_${capital.toLowerCase()}`), value]));

/** @param {any} error @returns {never} */
export function explainOlder(error) {
  if (error && (error.kind === "method_not_found" || NEW_PARAMS.some((name) => isUnknown(error, name)))) error.message = OLDER;
  throw error;
}

/**
 * Joins the sidecar's pages into one of `limit` messages.
 * @param {(params: object) => Promise<HistoryPage>} read @param {HistoryOptions} options
 */
export async function readPages(read, { limit = 50, before = null, after = null, around = null }) {
  if (!(limit >= 1) || Math.floor(limit) !== limit) throw new TypeError("limit must be a whole number of messages, at least 1");
  const start = Object.entries({ before, after, around }).filter(([, value]) => value !== null);
  if (start.length > 1) throw new TypeError("history takes only one of before, after and around");
  const page = await read({ ...Object.fromEntries(start), limit: Math.min(PAGE_MESSAGES, limit) });
  /** @param {"before" | "after"} side @param {number} size */
  const extend = async (side, size) => {
    while (page[side] !== null && page.messages.length < size) {
      const next = await read({ [side]: page[side], limit: Math.min(PAGE_MESSAGES, size - page.messages.length) });
      page.messages[side === "before" ? "push" : "unshift"](...next.messages);
      page[side] = next[side];
    }
  };
  if (around !== null) await extend("after", Math.floor((limit + page.messages.length) / 2));
  if (after === null) await extend("before", limit);
  if (after !== null || around !== null) await extend("after", limit);
  return page;
}
