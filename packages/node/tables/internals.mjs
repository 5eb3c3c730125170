/** What the binding needs of TinyBase 10 beyond its public API: to write past middleware, and to hear `willDelRow` beside the app's. */
import { createMiddleware as ofMain } from "tinybase";
import { createMiddleware as ofModule } from "tinybase/middleware";
import { createMiddleware as ofTypedModule } from "tinybase/middleware/with-schemas";
import { createMiddleware as ofTypedMain } from "tinybase/with-schemas";

/** @import { Store } from "tinybase/store" */
/** @typedef {{ onDelRow?: (table: string, id: string) => void, isHeard: boolean, suspend?: () => () => void }} Tap */

const [SET_MIDDLEWARE, SET_OR_DEL_CELL, SET_OR_DEL_VALUE] = [4, 5, 6]; // places in `store._`
const WILL_DEL_ROW = 9; // its place among the arguments of `setMiddleware`
/** A store has one middleware, but each entry of TinyBase knows only its own, and would replace that of another. @type {Function[]} */
const CREATORS = [ofMain, ofModule, ofTypedMain, ofTypedModule];
/** @type {WeakMap<Store, Tap>} */
const taps = new WeakMap();

/** `undefined` deletes. @param {Store} store @param {string} table @param {string} id @param {string} cell @param {unknown} value */
export const putCell = (store, table, id, cell, value) => Object(store)._[SET_OR_DEL_CELL](table, id, cell, value, true);
/** `undefined` deletes. @param {Store} store @param {string} id @param {unknown} value */
export const putValue = (store, id, value) => Object(store)._[SET_OR_DEL_VALUE](id, value, true);

/** TinyBase clones changes only for a middleware, and cloning calls the getter. @param {Store} store */
function hasMiddleware(store) {
  let isCloned = false;
  store.applyChanges(Object.defineProperty([{}, {}, 1], "probe", { enumerable: true, get: () => (isCloned = true) }));
  return isCloned;
}

/** Finds the app's middleware, and leaves the store as it is. @param {Store} store */
function findMiddleware(store) {
  const inner = Object(store)._;
  const setMiddleware = inner[SET_MIDDLEWARE];
  const found = CREATORS.map((create) => {
    let isNew = false;
    inner[SET_MIDDLEWARE] = () => (isNew = true);
    const middleware = create(store);
    return isNew ? void middleware.destroy() : middleware;
  });
  inner[SET_MIDDLEWARE] = setMiddleware;
  return found.find(Boolean);
}

/**
 * The tap outlasts every middleware. While the store has one from before the tap, there is no `suspend`, and `isHeard` says whether it was found.
 * @param {Store} store
 */
export function tapDeletions(store) {
  const known = taps.get(store);
  if (known) return known;
  /** @type {Tap} */
  const tap = { isHeard: false };
  taps.set(store, tap);
  const hear = (/** @type {string} */ table, /** @type {string} */ id) => {
    tap.onDelRow?.(table, id);
    return true;
  };
  const [inner, earlier] = [Object(store)._, findMiddleware(store)];
  const setMiddleware = inner[SET_MIDDLEWARE];
  /** @type {Function[]} */
  let current = [];
  inner[SET_MIDDLEWARE] = (/** @type {Function[]} */ ...callbacks) => {
    const allows = callbacks[WILL_DEL_ROW] ?? (() => true);
    callbacks[WILL_DEL_ROW] = (/** @type {string} */ table, /** @type {string} */ id) => allows(table, id) && hear(table, id);
    tap.isHeard = true;
    current = callbacks;
    tap.suspend = () => {
      setMiddleware();
      return () => setMiddleware(...current);
    };
    setMiddleware(...callbacks);
  };
  if (earlier) tap.isHeard = Boolean(earlier.addWillDelRowCallback(hear));
  else if (!hasMiddleware(store)) inner[SET_MIDDLEWARE]();
  return tap;
}

/** Tries all of this on an empty store, as a later TinyBase may have moved what is not public. @param {Store} store */
export function hasKnownInternals(store) {
  /** @type {string[]} */
  const heard = [];
  try {
    tapDeletions(store).onDelRow = (_, id) => heard.push(id);
    for (const id of ["emptied", "deleted", "kept"]) putCell(store, "table", id, "cell", 1);
    putValue(store, "value", 1);
    store.delCell("table", "emptied", "cell").delRow("table", "deleted");
  } catch {
    return false;
  }
  return heard.join() === "deleted" && store.getJson() === '[{"table":{"kept":{"cell":1}}},{"value":1}]';
}
