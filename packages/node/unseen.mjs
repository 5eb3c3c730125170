/** Own writes lie over a watched view until it has reached their version. The stores and the TinyBase binding share this. */
import { FOLLOW } from "./inside.mjs";
import { patiently } from "./stores/core.mjs";

/** @import { RoomEntry } from "./rooms.d.cts" */
/** @import { Watch } from "./watch.mjs" */
/**
 * @typedef {{ key: string, value: any }} Change The value `undefined` deletes the key.
 * @typedef {{ version: number, entries: RoomEntry[], partial?: boolean }} Page
 * @typedef {(params: { prefix: string, limit?: number }) => Promise<Page>} ReadPage
 *
 * @typedef {object} News A watch with `changes` gives all entries after each listing, and then only the changed ones.
 * @property {boolean} isAll The entries replace all earlier ones.
 * @property {RoomEntry[]} entries In key order. The value of a deleted one is `undefined`.
 *
 * @typedef {object} Scope The keys of a watch.
 * @property {(key: string) => boolean} has
 * @property {(isWanted: () => boolean, known: Page | null) => Promise<Page[]>} list `known` is the view from before the scope grew.
 *
 * @typedef {object} Screen Shows the writes of `room.state`.
 * @property {(entries: RoomEntry[], answer: Promise<{ version: number }>) => { tell(): void }[]} add Returns the stores that have changed.
 * @property {() => void} redraw
 */

/**
 * With `withInvalid`, an entry that the schema refuses is kept, and has an `error`.
 * @param {{ state: object }} room
 * @param {{ scopeOf(page: ReadPage): Scope, signal: AbortSignal, changes?: boolean, withInvalid?: boolean, screen?: Screen }} options
 * @returns {{ watch: Watch, write(changes: Change[]): Promise<number>, isDeath(error: unknown): boolean, isPartial(): boolean }}
 */
export function follow(room, options) {
  const patient = (/** @type {() => Promise<unknown>} */ read) => patiently(options.signal, read);
  return Object(room.state)[FOLLOW]({ ...options, patient });
}

/** A write is an array of changes, and is known by its identity. @template {Change} C */
export class Unseen {
  /** Each group's share of each write, oldest first. @type {Map<string, Map<C[], C[]>>} */
  #groups = new Map();
  /** @type {C[][]} */
  #reached = [];
  #watch;
  #groupOf;

  /** @param {Watch} watch @param {(key: string) => string} groupOf names the keys that are read together */
  constructor(watch, groupOf = (key) => key) {
    this.#watch = watch;
    this.#groupOf = groupOf;
  }

  get groups() {
    return [...this.#groups.keys()];
  }

  /** Oldest first. @param {string} group */
  of(group) {
    return [...(this.#groups.get(group)?.values() ?? [])].flat();
  }

  /** @param {C[]} write */
  add(write) {
    for (const change of write) {
      const group = this.#groupOf(change.key);
      const writes = this.#groups.get(group) ?? new Map();
      if (!writes.has(write)) this.#groups.set(group, writes.set(write, []));
      writes.get(write).push(change);
    }
  }

  /** @param {C[]} write @param {number} version */
  stored(write, version) {
    this.#watch.expect(version, () => this.#reached.push(write));
  }

  /** @param {C[]} write */
  drop(write) {
    for (const { key } of write) {
      const group = this.#groupOf(key);
      const writes = this.#groups.get(group);
      if (writes?.delete(write) && writes.size === 0) this.#groups.delete(group);
    }
  }

  /** Adds a write that is on its way. @param {C[]} write @param {Promise<{ version: number }>} answer @param {() => void} onFailed */
  track(write, answer, onFailed) {
    this.add(write);
    const takeBack = () => {
      this.drop(write);
      onFailed();
    };
    answer.then(({ version }) => this.stored(write, version), takeBack);
  }

  /** Ends with the watch. @param {(news: News, seen: C[]) => void} onView gets each view, and what no longer lies over it */
  async read(onView) {
    for (let next; !(next = await this.#watch.next()).done; ) {
      const seen = this.#reached.splice(0);
      for (const write of seen) this.drop(write);
      // A watch without `changes` gives whole views.
      onView(Array.isArray(next.value) ? { isAll: true, entries: next.value } : next.value, seen.flat());
    }
  }
}
