/** The keys of tables, and what fits into one write (docs/reference/tables.md). A key's home is the key of its row, or a value's own. */
import { isBytes } from "../payload.mjs";

/** @import { Change } from "../unseen.mjs" */

/** The keys of one write, their bytes, and the bytes of its values, as in wire/state.py. */
const WRITE_LIMITS = [256, 64 << 10, 256 << 10];
const UNESCAPED_KEY = /^[^%/\p{Cc}]*(\/[^%/\p{Cc}]*){0,2}$/u;
const utf8 = new TextEncoder();

export const keyOf = (/** @type {string[]} */ ...ids) => ids.map((id) => id.replace(/[%/\p{Cc}]/gu, encodeURIComponent)).join("/");
export const homeOf = (/** @type {string} */ key) => key.split("/", 2).join("/");
export const isRow = (/** @type {string} */ home) => home.includes("/");
export const idsOf = (/** @type {string} */ key) => key.split("/").map(decodeURIComponent);

/** Only what `keyOf` can give is a key, so that no cell has two. @param {string} key */
export function isKey(key) {
  if (UNESCAPED_KEY.test(key)) return true;
  try {
    const ids = idsOf(key);
    return ids.length <= 3 && keyOf(...ids) === key;
  } catch {
    return false;
  }
}

/** @param {unknown} value */
function bytesOf(value) {
  try {
    return isBytes(value) ? value.length + 1 : utf8.encode(JSON.stringify(value)).length;
  } catch {
    return Infinity; // Another member's value is nested too deeply.
  }
}

/** @param {string} prefix @param {Change[]} changes */
export const sizeOf = (prefix, changes) => sum(changes.map(({ key, value }) => [1, utf8.encode(prefix + key).length, bytesOf(value)]));
export const sum = (/** @type {number[][]} */ sizes) => WRITE_LIMITS.map((_, at) => sizes.reduce((total, size) => total + size[at], 0));
/** @param {number[]} size @param {number[]} allowed raises the limits */
export const fits = (size, allowed = WRITE_LIMITS) => size.every((one, at) => one <= Math.max(WRITE_LIMITS[at], allowed[at]));
export const changesOf = (/** @type {Map<string, any>} */ values) => Array.from(values, ([key, value]) => ({ key, value }));
