/** Follows single keys of a room's state. They share one watch, so that all show the same version. */
import { copyOf, isUnedited } from "../copies.mjs";
import { follow, Unseen } from "../unseen.mjs";
import { isBefore } from "../watch.mjs";
import { LOADING } from "./core.mjs";

/** @import { Room, RoomEntry } from "../rooms.d.cts" */
/** @import { News, Page, ReadPage } from "../unseen.mjs" */
/** @typedef {import("./core.mjs").Run<{ data: RoomEntry | undefined }>} Run */

const READS_AT_ONCE = 16;

export class Keys {
  /** @type {WeakMap<Room, Keys>} */
  static #all = new WeakMap();
  /** @type {Map<string, Run>} */
  #runs = new Map();
  /** The keys of the latest listing. @type {Set<string>} */
  #listed = new Set();
  /** It lacks the keys that are still loading. @type {Map<string, (RoomEntry & { error?: Error }) | undefined>} */
  #view = new Map();
  #stop = new AbortController();
  #watch;
  /** @type {Unseen<RoomEntry>} */
  #unseen;

  /** @param {Run} run @param {Room} room @param {string} key */
  static follow(run, room, key) {
    const keys = Keys.#all.get(room) ?? new Keys(room);
    Keys.#all.set(room, keys);
    keys.#runs.set(key, run);
    keys.#watch.grow();
    run.defer(() => {
      keys.#runs.delete(key);
      if (keys.#runs.size > 0) return;
      keys.#stop.abort();
      Keys.#all.delete(room);
    });
  }

  /** @param {Room} room */
  constructor(room) {
    this.#watch = follow(room, {
      signal: this.#stop.signal,
      changes: true,
      withInvalid: true,
      scopeOf: (page) => ({ has: (key) => this.#listed.has(key), list: (isWanted, known) => this.#list(page, isWanted, known) }),
      screen: { add: (entries, answer) => this.#add(entries, answer), redraw: () => this.#show(this.#runs.keys()) },
    }).watch;
    this.#unseen = new Unseen(this.#watch);
    this.#unseen.read((news, seen) => this.#take(news, seen)).catch((error) => this.#runs.forEach((run) => run.fail(error)));
  }

  /** Keys that nobody follows count too, as a component may mount before the write is seen. @param {RoomEntry[]} entries @param {Promise<any>} answer */
  #add(entries, answer) {
    const keys = entries.map(({ key }) => key);
    this.#unseen.track(copyOf(entries), answer, () => this.#show(keys));
    this.#show(keys);
    return keys.flatMap((key) => this.#runs.get(key) ?? []);
  }

  /** @param {News} news @param {RoomEntry[]} seen */
  #take({ isAll, entries }, seen) {
    if (isAll) this.#view = new Map(Array.from(this.#listed, (key) => [key, undefined]));
    for (const entry of entries) this.#view.set(entry.key, entry);
    this.#show(isAll ? this.#runs.keys() : [...entries, ...seen].map(({ key }) => key));
  }

  /** @param {Iterable<string>} keys */
  #show(keys) {
    for (const key of keys) {
      const run = this.#runs.get(key);
      if (!run || !this.#view.has(key)) continue;
      /** @type {(RoomEntry & { error?: Error }) | undefined} */
      const entry = this.#unseen.of(key).at(-1) ?? this.#view.get(key);
      const shown = run.get().data;
      if (entry?.error) run.set({ data: undefined }, { status: "error", error: entry.error });
      else if (entry?.value === undefined) run.set({ data: undefined }, this.#watch.isPartial ? LOADING : undefined);
      else if (!isUnedited(entry, shown)) run.set({ data: copyOf(entry) });
      else run.set({ data: shown });
    }
  }

  /** It uses `state.list`, as `state.get` tells no version. @param {ReadPage} page @param {() => boolean} isWanted @param {Page | null} known */
  async #list(page, isWanted, known) {
    const missing = [...this.#runs.keys()].filter((key) => !known || !this.#listed.has(key));
    this.#listed = new Set(this.#runs.keys());
    const entries = known?.entries.filter(({ key }) => this.#listed.has(key)) ?? [];
    let [first, last] = [known?.version ?? Infinity, known?.version ?? 0];
    let partial = known?.partial;
    const read = async (/** @type {string} */ key) => {
      const { version, entries: found, partial: isEarly } = await page({ prefix: key, limit: 1 });
      partial ||= isEarly;
      [first, last] = [Math.min(first, version), Math.max(last, version)];
      if (found[0]?.key === key) entries.push(found[0]);
    };
    while (missing.length > 0 && isWanted()) await Promise.all(missing.splice(0, READS_AT_ONCE).map((key) => read(key).catch((error) => this.#failKey(key, error))));
    entries.sort((one, other) => (isBefore(one.key, other.key) ? -1 : 1));
    return [{ version: first, entries, partial }, { version: last, entries: [] }];
  }

  /** A malformed key fails only its own store. @param {string} key @param {any} error */
  #failKey(key, error) {
    if (error.kind !== "invalid_params" && error.name !== "TypeError") throw error;
    this.#listed.delete(key);
    this.#runs.get(key)?.fail(error);
  }
}
