/** Copies of values, so that what one reader edits in place is seen by no other. */
import { isBytes, isPlain } from "./payload.mjs";

const DEPTH = 100; // What lies deeper stays shared, so that no member's value can overflow the stack.

/**
 * Copies JSON values and bytes. An instance of a class, which a schema may have made, stays the same object.
 * @param {any} value
 * @returns {any}
 */
export function copyOf(value, depth = DEPTH) {
  if (typeof value !== "object" || value === null || depth === 0) return value;
  if (isBytes(value)) return Uint8Array.prototype.slice.call(value); // A Buffer's own `slice` copies nothing.
  if (!isPlain(value)) return value;
  const copy = Array.isArray(value) ? value.slice() : { ...value };
  for (const key of Object.keys(copy)) copy[key] = copyOf(copy[key], depth - 1);
  return copy;
}

/**
 * Freezes what `copyOf` has copied, except for bytes, which cannot be frozen.
 * @param {any} copy
 */
export function freeze(copy, depth = DEPTH) {
  if (typeof copy !== "object" || copy === null || depth === 0 || !isPlain(copy)) return copy;
  for (const one of Object.values(copy)) freeze(one, depth - 1);
  return Object.freeze(copy);
}

/**
 * Whether a result of `copyOf(value)` has not been edited.
 * @param {any} value
 * @param {any} copy
 * @returns {boolean}
 */
export function isUnedited(value, copy) {
  if (Object.is(value, copy)) return true;
  if (typeof value !== "object" || value === null || typeof copy !== "object" || copy === null) return false;
  if (Array.isArray(value)) {
    if (!Array.isArray(copy) || value.length !== copy.length) return false;
    for (let at = 0; at < value.length; at++) if (!isUnedited(value[at], copy[at])) return false;
    return true;
  }
  // Asking for prototypes is slow, so ordinary objects skip it.
  if (value.constructor !== Object || copy.constructor !== Object) {
    if (isBytes(value)) return isBytes(copy) && value.length === copy.length && value.every((byte, at) => byte === copy[at]);
    if (!isPlain(value) || !isPlain(copy) || Array.isArray(copy)) return false;
  }
  let missing = 0; // A watch compares all its values at each change, so this allocates nothing.
  for (const key in value) {
    if (value[key] !== copy[key] && !isUnedited(value[key], copy[key])) return false;
    missing++;
  }
  for (const _ in copy) missing--;
  return missing === 0;
}
