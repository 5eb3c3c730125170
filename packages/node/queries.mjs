/** Turns the options of `history`, `messages` and `count` into calls. Only the sidecar decides what matches. */
import { checkOptions } from "./options.mjs";
import { isTable, requireJson } from "./payload.mjs";

/** @import { CountOptions, HistoryOptions, HistoryPage, MessageFilters } from "./rooms.d.cts" */

export const FILTERS = ["where", "search", "searchFields", "withPerson", "from", "notFrom", "muted", "folded", "unread", "sinceMs", "untilMs"];
export const COUNT_OPTIONS = ["read", "othersOnly", "by"];
export const SCAN_MS = 600_000; // A scan of a full history can outlast the usual time-out.
export const MAX_VALUES = 256; // as many as `where` takes for one field
const PAGE_MESSAGES = 64; // as many as `topic.history` gives

/** @param {unknown} value */
const isScalar = (value) => value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);

/** Returns the entries in key order, so that equal options are equal as JSON. @template T @param {string} name @param {Record<string, T>} table */
function sorted(name, table) {
  if (!isTable(table)) throw new TypeError(`${name} must be a plain object`);
  return Object.entries(table).sort(([a], [b]) => (a < b ? -1 : 1));
}

/** @param {string} field @param {any} value */
function valuesOf(field, value) {
  const copy = Array.isArray(value) ? Array.from(value) : value;
  if (![copy].flat().every(isScalar)) throw new TypeError(`where.${field} must be text, a number, a boolean, null for an absent field, a list of these, or { contains }`);
  return copy;
}

/**
 * Returns a copy of the filters that are given. It refuses what JSON would drop, as that would widen the filter.
 * @param {string} what @param {MessageFilters} options @param {string[]} others the names of the call's other options
 */
export function filtersOf(what, options, others) {
  checkOptions(what, options, [...others, ...FILTERS]);
  const { where, search, searchFields, withPerson, folded, unread } = options;
  /** @type {MessageFilters} */
  const filters = {};
  for (const [field, value] of sorted("where", where ?? {})) {
    const isContains = isTable(value) && Object.keys(value).join() === "contains";
    filters.where = { ...filters.where, [field]: isContains ? { contains: valuesOf(field, Object(value).contains) } : valuesOf(field, value) };
  }
  if (typeof (search ?? "") !== "string") throw new TypeError("search must be text");
  if (!Array.isArray(searchFields ?? [])) throw new TypeError('searchFields must be a list, such as ["text"]');
  if (search?.trim()) Object.assign(filters, { search }, searchFields && { searchFields: [...searchFields] });
  if ("withPerson" in Object(options)) {
    if (!withPerson || (withPerson !== true && typeof withPerson !== "string")) throw new TypeError("withPerson must be a person's id, or true for all: leave it out to read ordinary messages");
    filters.withPerson = withPerson;
  }
  for (const name of /** @type {const} */ (["from", "notFrom", "muted"])) {
    if (!(name in Object(options))) continue;
    const ids = Array.isArray(options[name]) ? Array.from(options[name]) : [options[name]];
    if (!ids.every((id) => typeof id === "string")) throw new TypeError(`${name} must be a list of the ids of devices or persons`);
    filters[name] = ids;
  }
  if ("folded" in Object(options) && typeof folded !== "boolean") throw new TypeError("folded must be true or false");
  if (folded) filters.folded = true;
  if ("unread" in Object(options) && typeof unread !== "string" && typeof unread !== "boolean") throw new TypeError("unread must be the name of a mark, or true");
  if (unread || unread === "") filters.unread = unread;
  for (const name of /** @type {const} */ (["sinceMs", "untilMs"])) {
    if (!(name in Object(options))) continue;
    if (!Number.isSafeInteger(options[name]) || Number(options[name]) < 0) throw new TypeError(`${name} must be a Unix time in whole milliseconds, such as date.getTime()`);
    filters[name] = options[name];
  }
  return filters;
}

/** @param {string} what @param {CountOptions & { by?: string }} options @param {string[]} others @returns {CountOptions & { by?: string }} */
export function countOptionsOf(what, options, others = []) {
  const filters = filtersOf(what, options, [...others, ...COUNT_OPTIONS]);
  const { read, othersOnly, by } = options;
  if (by !== undefined && (typeof by !== "string" || !Object.hasOwn(filters.where ?? {}, by) || isTable(filters.where?.[by]))) {
    throw new TypeError('by must name a field whose values `where` lists, as in { where: { channel: ["dogs", "cats"] }, by: "channel" }');
  }
  requireJson(read, "read");
  return { ...filters, ...(read && { read: Object.fromEntries(sorted("read", read)) }), ...(othersOnly && { othersOnly }), ...(by !== undefined && { by }) };
}

/** Returns the options of `count` for a badge. @param {string} what @param {string} mark @param {MessageFilters} options @param {string[]} others */
export function unreadOptionsOf(what, mark, options, others = []) {
  if (typeof mark !== "string") throw new TypeError(`${what} takes the name of a mark, such as "" or a channel's, and then the filters`);
  checkOptions(what, options, [...others, ...FILTERS]);
  return filtersOf(what, { folded: true, ...options, unread: mark }, others);
}

/** @param {string} mark @param {import("./rooms.d.cts").MarkOptions} options */
export function markParamsOf(mark, options) {
  if (typeof mark !== "string") throw new TypeError(`markRead takes the name of a mark, such as "" or a channel's, and then the options`);
  checkOptions("markRead", options, ["upTo", "withPerson"]);
  const { upTo, withPerson } = options;
  if ("upTo" in options && typeof upTo !== "string") throw new TypeError("upTo must be a message's id: leave it out to mark all that is stored");
  return { mark, up_to: upTo, ...("withPerson" in options && paramsOf(filtersOf("markRead", { withPerson }, []))) };
}

/** The sidecar cannot read a request with half a surrogate pair, which would fail the other open calls too. @param {object} params */
export function requireWellFormed(params) {
  if (/(?<!\\)(\\\\)*\\ud[89a-f]/.test(JSON.stringify(params))) throw new TypeError("a text has half of a character, such as an emoji that was cut: use toWellFormed()");
}

/** @param {CountOptions} checked */
export const paramsOf = (checked) => Object.fromEntries(Object.entries(checked).map(([name, value]) => [name.replace(/[A-Z]/, (capital) => `_${capital.toLowerCase()}`), value]));

/**
 * Joins as many counts with `by` as its values need, since a list can have more rows than one call takes.
 * @param {(params: object) => Promise<{ counts: Record<string, number> }>} read @param {Record<string, any>} params
 */
export async function readCounts(read, params) {
  const [values, all] = [[...new Set([params.where[params.by]].flat())], new Map()];
  do {
    const { counts } = await read({ ...params, where: { ...params.where, [params.by]: values.splice(0, MAX_VALUES) } });
    for (const [name, count] of Object.entries(counts)) all.set(name, (all.get(name) ?? 0) + count);
  } while (values.length > 0);
  return Object.fromEntries(all);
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
