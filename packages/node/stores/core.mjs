/** What all stores share: subscribers, the status, and one store for equal arguments. */
import { isUnedited } from "../copies.mjs";

/** @import { Room } from "../rooms.d.cts" */
/** @import { MaybeRoom, Snapshot, Store } from "../stores.d.mts" */

/**
 * What a source gets for one run. Its functions do nothing after the run has ended.
 * @template Fields
 * @typedef {object} Run
 * @property {(changes: Partial<Fields>, doubt?: Doubt) => void} set `data` makes the store ready, unless it comes with a doubt.
 * @property {() => void} tell Calls the subscribers now. React resets an input whose value has not changed by the end of the event.
 * @property {() => Fields} get
 * @property {(error: unknown) => void} fail Ends the run.
 * @property {(cleanUp: () => unknown) => void} defer
 * @property {AbortSignal} signal
 */

/** @typedef {{ status: "loading", error: null } | { status: "error", error: Error }} Doubt Why empty `data` does not mean that there is none. */

const RETRY_MS = 250;
const READY = { status: "ready", error: null };
/** @type {Doubt} */
export const LOADING = { status: "loading", error: null };

/**
 * @template {{ data: unknown }} Fields
 * @param {Fields} empty
 * @param {(run: Run<Fields>) => unknown} source
 * @param {Room} [room] whose standing and end show in the status
 * @returns {Store<Snapshot<Fields["data"], Fields>>}
 */
export function createStore(empty, source, room) {
  /** Each entry also holds the store, which `shared` would otherwise lose while it is in use. @type {Map<() => void, object>} */
  const listeners = new Map();
  /** @type {AbortController | undefined} */
  let running;
  /** @type {Array<() => void> | null} */
  let roomListeners = null; // null while the store rests
  /** @type {unknown} */
  let error = null;
  let fields = empty;
  /** @type {Doubt | typeof READY} */
  let reading = LOADING;
  let hasEnded = false;
  /** @type {any} */
  let snapshot = {};

  function status() {
    if (!hasEnded && room?.standing && room.standing !== "active") return { status: "not_admitted", error: null };
    return error ? { status: "failed", error } : reading;
  }

  function publish() {
    const next = { ...fields, ...status(), retry };
    if (Object.entries(next).every(([name, value]) => value === snapshot[name])) return;
    snapshot = next;
    // What a listener throws is then uncaught, and does not fail the store for the others.
    for (const listener of listeners.keys()) queueMicrotask(() => listeners.has(listener) && listener());
  }

  /** @param {unknown} cause */
  function fail(cause) {
    error = cause;
    running?.abort();
    publish();
  }

  async function begin() {
    const { signal } = (running = new AbortController());
    /** @type {Run<Fields>} */
    const run = {
      signal,
      get: () => fields,
      set(changes, doubt) {
        if (signal.aborted) return;
        fields = { ...fields, ...changes };
        if ("data" in changes) reading = doubt ?? READY;
        publish();
      },
      tell() {
        for (const listener of listeners.keys()) {
          try {
            listener();
          } catch (cause) {
            queueMicrotask(() => {
              throw cause;
            });
          }
        }
      },
      fail: (cause) => signal.aborted || fail(cause),
      defer: (cleanUp) => (signal.aborted ? cleanUp() : signal.addEventListener("abort", () => cleanUp())),
    };
    try {
      await source(run);
    } catch (cause) {
      run.fail(cause);
    }
  }

  function retry() {
    if (error && !hasEnded) {
      [error, reading] = [null, LOADING];
      void begin();
    }
    publish();
  }

  /** @param {{ error?: Error }} end */
  function finish(end) {
    hasEnded = true;
    fail(end.error ?? Object.assign(new Error("this room was left, or its node was closed"), { kind: "closed" }));
  }

  function wake() {
    roomListeners = room ? [room.on("standing", retry), room.on("rejoin", retry), room.on("end", finish)] : [];
    if (!hasEnded) void begin();
  }

  function rest() {
    if (listeners.size > 0 || !roomListeners) return;
    for (const remove of roomListeners) remove();
    running?.abort();
    [roomListeners, fields, error, reading] = [null, empty, null, LOADING];
    publish();
  }

  publish();
  /** @type {Store<any>} */
  const store = {
    getSnapshot: () => snapshot,
    subscribe(listener) {
      if (!roomListeners) wake();
      /** @type {unknown} */
      let told;
      const tell = () => told !== snapshot && listener((told = snapshot));
      listeners.set(tell, store);
      tell();
      return () => {
        listeners.delete(tell);
        queueMicrotask(rest); // StrictMode, and a row that moves to another list, subscribe again at once.
      };
    },
  };
  return store;
}

/** @type {WeakMap<object, Map<string, WeakRef<any>>>} */
const known = new WeakMap();
/** @type {FinalizationRegistry<{ stores: Map<string, WeakRef<any>>, name: string }>} */
const collected = new FinalizationRegistry(({ stores, name }) => stores.get(name)?.deref() || stores.delete(name));
const NO_ROOM = {};

/**
 * Returns the one store of this name. It is held weakly, as a render may make a store and never subscribe to it.
 * @template {Store<any>} S
 * @param {object} owner
 * @param {string} name
 * @param {() => S} make
 * @returns {S}
 */
export function shared(owner, name, make) {
  const stores = known.get(owner) ?? new Map();
  known.set(owner, stores);
  let store = stores.get(name)?.deref();
  if (!store) {
    stores.set(name, new WeakRef((store = make())));
    collected.register(store, { stores, name });
  }
  return store;
}

/** @param {Room} room */
export function requireRoom(room) {
  if (!room.state) throw new TypeError("not a room: pass what `await node.join(…)` or `await node.create(…)` returns");
}

/**
 * @template {{ data: unknown }} Fields
 * @param {MaybeRoom} room
 * @param {string} name
 * @param {Fields} empty
 * @param {(run: Run<Fields>, room: Room) => unknown} source
 */
export function storeOf(room, name, empty, source) {
  if (!room) return shared(NO_ROOM, name, () => createStore(empty, () => {}));
  requireRoom(room);
  return shared(room, name, () => createStore(empty, (run) => source(run, room), room));
}

/**
 * Returns `before` if `now` equals it.
 * @template T
 * @param {T | undefined} before
 * @param {T} now
 */
export const reuse = (before, now) => (isUnedited(now, before) ? /** @type {T} */ (before) : now);

/**
 * Returns `now` with the unchanged items of `before`, or `before` itself if nothing has changed.
 * @template T
 * @param {readonly T[]} before
 * @param {readonly T[]} now
 * @param {keyof T} id
 */
export function reuseItems(before, now, id) {
  // Most items are the same objects in the same places, counted from either end, and need no costly map.
  const shift = before.length - now.length;
  const others = before.filter((item, at) => item !== now[at] && item !== now[at - shift]);
  const byId = new Map(others.map((item) => [item[id], item]));
  const items = now.map((item, at) => (item === before[at] || item === before[at + shift] ? item : reuse(byId.get(item[id]), item)));
  return items.length === before.length && items.every((item, at) => item === before[at]) ? before : items;
}

/** Ends early with the signal. @param {number} ms @param {AbortSignal} signal @returns {Promise<void>} */
export function pause(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : ms);
    signal.addEventListener("abort", end);
  });
}

/**
 * Repeats a read while the sidecar restarts or is busy, as neither is a failure to show.
 * @template T
 * @param {AbortSignal} signal
 * @param {() => Promise<T>} read
 */
export async function patiently(signal, read) {
  for (;;) {
    signal.throwIfAborted();
    try {
      return await read();
    } catch (/** @type {any} */ error) {
      const isBusy = error.kind === "limit_reached" && String(error.details?.limit).startsWith("requests_");
      if (!isBusy && error.name !== "SidecarExit" && !["sidecar_ended", "cancelled"].includes(error.kind)) throw error;
    }
    await pause(RETRY_MS, signal);
  }
}
