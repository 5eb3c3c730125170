/** Keeps a TinyBase store in a room's state. Types are in tinybase.d.mts, and the rules in docs/reference/tables.md. */
import { createStore } from "tinybase/store";

import { checkOptions } from "./options.mjs";
import { requireRoom } from "./stores/core.mjs";
import { changesOf, homeOf, keyOf } from "./tables/format.mjs";
import { hasKnownInternals, tapDeletions } from "./tables/internals.mjs";
import { Rows } from "./tables/rows.mjs";
import { readTransaction } from "./tables/transaction.mjs";
import { Undo } from "./tables/undo.mjs";
import { View } from "./tables/view.mjs";

/** @import { Store } from "tinybase/store" */
/** @import { Binding, BindOptions } from "./tinybase.d.mts" */

const SWEEP_AFTER_MS = 30 * 86_400_000; // Sooner, a sweep could delete a row again that somebody has restored offline.
const REPAINT_MS = 50;
const ALTERED = "a mutating listener has changed how stored data shows on this device: stamp rows in middleware, and create that after bindStore";
const UNHEARD = "deleting a row's last cell will delete the row, as the store's middleware was not found: create it after bindStore";
/** A store with two bindings would copy one room's rows into the other. @type {WeakSet<Store>} */
const bound = new WeakSet();

/** @param {Store} store */
function requireEmpty(store) {
  const defaults = createStore().setValuesSchema(JSON.parse(store.getValuesSchemaJson()));
  const hasValues = store.getValueIds().some((id) => JSON.stringify(store.getValue(id)) !== JSON.stringify(defaults.getValue(id)));
  if (store.hasTables() || hasValues) throw new TypeError("bind an empty store, and await bindStore before you write to it");
}

/** @param {Store} store @param {import("./rooms.d.cts").Room} room @param {BindOptions} options @returns {Promise<Binding>} */
export async function bindStore(store, room, options = {}) {
  checkOptions("bindStore", options, ["prefix", "onError"]);
  const { prefix = "db/", onError = console.error } = options;
  if (typeof prefix !== "string" || !prefix.endsWith("/")) throw new TypeError('the prefix is text that ends with "/"');
  if (bound.has(store)) throw new TypeError("this store is already bound: create one for each binding, and in React use useBinding");
  if (!hasKnownInternals(createStore())) throw new Error("bindStore does not work with this version of TinyBase: use 10.0, or update kukuri-sidecar");
  requireRoom(room);
  requireEmpty(store);

  const stop = new AbortController();
  const rows = new Rows(room, prefix, stop.signal, rollBack);
  const steps = new Undo(rows);
  /** @type {string[]} */
  const listeners = [];
  /** @type {Error | null} */
  let failure = null;
  /** @type {Promise<void> | null} */
  let saving = null;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  /** @type {ReturnType<typeof tapDeletions> | undefined} */
  let tap;
  /** The rows that the open transaction has deleted as a whole. @type {Set<string>} */
  const deleted = new Set();
  let [schema, view, hasBegun, isPainting, wasAltered] = ["", new View(store), false, false, false];

  const report = (/** @type {any} */ error) => queueMicrotask(() => onError(error));

  /** @param {Error & { kind?: string, details?: object }} cause @param {import("./unseen.mjs").Change[]} changes */
  function rollBack(cause, changes) {
    for (const { key } of changes) rows.dirty.add(homeOf(key));
    queueMicrotask(paint);
    // Several writes can fail with the same object.
    const error = Object.assign(new Error(cause.message, { cause }), { kind: cause.kind, details: cause.details, changes: changes.map(({ key, value }) => [key, value]) });
    failure ??= error;
    report(error);
  }

  function paint() {
    clearTimeout(timer);
    if (listeners.length === 0 || rows.dirty.size === 0) return;
    if (isPainting) return queueMicrotask(paint);
    [isPainting, hasBegun] = [true, false];
    const resume = tap?.suspend?.(); // What mutating listeners write in response would pass through the middleware.
    try {
      /** @type {[home: string, isShown: () => boolean][]} */
      const checks = [];
      store.transaction(() => {
        if (!hasBegun) return; // Inside a transaction that the app holds open, the changes would count as its own.
        view.batch(() => rows.dirty.forEach((home) => checks.push([home, view.show(home, rows.read(home))])));
        rows.dirty.clear();
        rows.hidden.clear();
      });
      const altered = !wasAltered && checks.find(([, isShown]) => !isShown());
      if (altered) {
        wasAltered = true;
        report(Object.assign(new Error(`"${altered[0]}": ${ALTERED}`), { kind: "altered" }));
      }
    } catch (error) {
      report(error);
    }
    resume?.();
    isPainting = false;
    if (!hasBegun) timer = setTimeout(paint, REPAINT_MS); // No listener hears of a transaction that ends by throwing.
  }

  function takeNewSchema() {
    const now = store.getSchemaJson();
    if (now === schema) return false;
    [schema, view] = [now, new View(store)];
    for (const home of rows.homes) rows.dirty.add(home);
    return true;
  }

  function onTransaction() {
    if (isPainting) return;
    queueMicrotask(paint);
    const { edits, refusal } = readTransaction(store, rows, view, (home) => deleted.has(home) || !tap?.isHeard);
    if (takeNewSchema()) for (const home of edits.keys()) rows.dirty.add(home);
    else if (refusal) rollBack(refusal, [...edits.values()].flatMap(changesOf));
    else if (edits.size > 0) steps.record(rows.commit(edits));
  }

  function onStart() {
    hasBegun = true;
    deleted.clear();
  }

  function begin() {
    requireEmpty(store);
    tap = tapDeletions(store);
    tap.onDelRow = (table, id) => deleted.add(keyOf(table, id));
    if (!tap.isHeard) report(Object.assign(new Error(UNHEARD), { kind: "unknown_middleware" }));
    listeners.push(store.addStartTransactionListener(onStart), store.addDidFinishTransactionListener(onTransaction));
    takeNewSchema();
  }

  function end() {
    if (!stop.signal.aborted) bound.delete(store);
    if (!stop.signal.aborted && tap) tap.onDelRow = undefined;
    stop.abort();
    for (const id of listeners.splice(0)) store.delListener(id);
  }

  async function save() {
    do await rows.sending;
    while (rows.sending);
    const error = failure;
    [failure, saving] = [null, null];
    if (error) throw error;
  }

  /** @param {"undo" | "redo"} way */
  function revert(way) {
    const hasChanged = !stop.signal.aborted && steps[way]();
    paint();
    return hasChanged;
  }

  bound.add(store);
  try {
    await new Promise((resolve, reject) => {
      const watching = rows.watch(() => {
        if (!schema) resolve(begin());
        paint();
      });
      const onEnd = () => reject(Object.assign(new Error("this room was left, or its node was closed"), { kind: "closed" }));
      watching.then(onEnd, (error) => (schema ? report(error) : reject(error)));
    });
  } catch (error) {
    end();
    throw error;
  }

  return {
    saved: () => (saving ??= save()),
    undo: () => revert("undo"),
    redo: () => revert("redo"),
    canUndo: () => !stop.signal.aborted && steps.canUndo(),
    canRedo: () => !stop.signal.aborted && steps.canRedo(),
    sweep(how = {}) {
      checkOptions("sweep", how, ["olderThanMs"]);
      const { olderThanMs = SWEEP_AFTER_MS } = how;
      const homes = stop.signal.aborted ? [] : rows.leftovers(Date.now() - olderThanMs);
      return rows.commit(new Map(homes.map((home) => [home, new Map([[home, false]])]))).length;
    },
    destroy() {
      paint();
      end();
      if (!saving) failure = null; // `onError` has had it, and a clean-up should not fail for it.
      return (saving ??= save());
    },
  };
}
