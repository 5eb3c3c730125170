/** The keys under a prefix by their home, with own writes on top. It knows no schema, and so has the cells of newer apps too. */
import { follow, Unseen } from "../unseen.mjs";
import { prefixScope } from "../watch.mjs";
import { changesOf, fits, homeOf, isKey, isRow, sizeOf, sum } from "./format.mjs";

/** @import { Room, RoomEntry } from "../rooms.d.cts" */
/** @import { Change } from "../unseen.mjs" */
/**
 * @typedef {Map<string, Map<string, any>>} Edits The new values of keys, by their home.
 * @typedef {{ home: string, keys: { key: string, before: any, after: any }[] }[]} Step What a commit has changed.
 * @typedef {{ changes: Change[], size: number[], error?: Error, onEnd?: () => void }} Part A transaction, or one row of a large one. It is stored whole or not at all.
 */

const TRIES = 3; // A write that kills the sidecar must not do so for ever.

export class Rows {
  /** The homes that the store may show wrongly. @type {Set<string>} */
  dirty = new Set();
  /** Rows that the schema hides, and that the store has only until a refused write is rolled back. @type {Set<string>} */
  hidden = new Set();
  /** Resolves when nothing is left to send. @type {Promise<void> | null} */
  sending = null;
  /** @type {Map<string, Map<string, RoomEntry>>} */
  #stored = new Map();
  /** @type {Part[]} */
  #queue = [];
  /** Rows whose creation has failed, and why. The edits that wait behind it would leave cells without a row. @type {Map<string, Error>} */
  #unborn = new Map();
  #room;
  #prefix;
  #state;
  #unseen;
  #onFailed;

  /** @param {Room} room @param {string} prefix @param {AbortSignal} signal @param {(error: Error, changes: Change[]) => void} onFailed */
  constructor(room, prefix, signal, onFailed) {
    this.#room = room;
    this.#prefix = prefix;
    this.#state = follow(room, { scopeOf: (page) => prefixScope(prefix, page), signal, changes: true });
    this.#unseen = new Unseen(this.#state.watch, homeOf);
    this.#onFailed = onFailed;
  }

  /** Ends with the room or the signal. @param {() => void} onView */
  watch(onView) {
    return this.#unseen.read(({ isAll, entries }, seen) => {
      if (isAll) {
        for (const home of this.#stored.keys()) this.dirty.add(home);
        this.#stored.clear();
      }
      for (const entry of entries) this.#note(entry);
      for (const { key } of seen) this.dirty.add(homeOf(key));
      onView();
    });
  }

  /** Whether a row that looks new may only not have arrived yet. */
  get isPartial() {
    return this.#state.isPartial();
  }

  get homes() {
    return [...this.#stored.keys(), ...this.#unseen.groups];
  }

  /** @param {string} home @param {Change[]} more are applied last */
  read(home, more = []) {
    const values = new Map(Array.from(this.#stored.get(home) ?? [], ([key, { value }]) => [key, value]));
    for (const { key, value } of [...this.#unseen.of(home), ...more]) {
      if (value === undefined) values.delete(key);
      else values.set(key, value);
    }
    return values;
  }

  /** A row must fit into one write, or no undo could restore it whole. @param {string} home @param {Map<string, any>} wanted */
  outgrows(home, wanted) {
    const size = sizeOf(this.#prefix, changesOf(this.read(home, changesOf(wanted))));
    return !fits(size) && !fits(size, sizeOf(this.#prefix, changesOf(this.read(home))));
  }

  /** The rows that were deleted by then, and still have cells. @param {number} time */
  leftovers(time) {
    return [...this.#stored].flatMap(([home, keys]) => {
      const life = keys.get(home);
      return keys.size > 1 && life?.value === false && life.time <= time && this.#unseen.of(home).length === 0 ? [home] : [];
    });
  }

  /** @param {Edits} edits */
  commit(edits) {
    /** @type {Step} */
    const step = [];
    const partOf = (/** @type {Change[]} */ changes) => ({ changes, size: sizeOf(this.#prefix, changes) });
    /** @type {Part[]} */
    let parts = [...edits].flatMap(([home, wanted]) => {
      const [before, isDeletion] = [this.read(home), isRow(home) && wanted.get(home) === false];
      if (isDeletion) for (const key of before.keys()) if (key !== home) wanted.set(key, undefined);
      if (wanted.size === 0) return [];
      step.push({ home, keys: Array.from(wanted, ([key, after]) => ({ key, before: before.get(key), after })) });
      const part = partOf(changesOf(wanted));
      // Several members together can make a row too large. Its `false` goes first, and hides the rest.
      return isDeletion && !fits(part.size) ? part.changes.map((change) => partOf([part.changes[0], change])) : [part];
    });
    if (parts.length === 0) return step;
    const size = sum(parts.map((part) => part.size));
    if (fits(size)) parts = [{ changes: parts.flatMap((part) => part.changes), size }];
    for (const part of parts) {
      this.#unseen.add(part.changes);
      this.#queue.push(part);
    }
    const sent = new Promise((resolve) => (parts[parts.length - 1].onEnd = () => resolve(this.#dropFailed(parts))));
    this.#room.waitUntil(sent);
    this.sending ??= Promise.resolve().then(() => this.#sendAll());
    return step;
  }

  /** @param {RoomEntry} entry */
  #note(entry) {
    const key = entry.key.slice(this.#prefix.length);
    if (!isKey(key)) return;
    const home = homeOf(key);
    const keys = this.#stored.get(home) ?? new Map();
    if (entry.value !== undefined) this.#stored.set(home, keys.set(key, entry));
    else if (keys.delete(key) && keys.size === 0) this.#stored.delete(home);
    this.dirty.add(home);
  }

  /** A transaction fails once, however many of its parts do. @param {Part[]} parts */
  #dropFailed(parts) {
    const failed = parts.filter(({ error }) => error);
    for (const { changes } of failed) this.#unseen.drop(changes);
    if (failed[0]?.error) this.#onFailed(failed[0].error, failed.flatMap(({ changes }) => changes));
  }

  async #sendAll() {
    const queue = this.#queue;
    while (queue.length > 0) {
      let [count, { size }] = [1, queue[0]];
      while (count < queue.length && fits((size = sum([size, queue[count].size])))) count++;
      const parts = queue.splice(0, count);
      await this.#send(parts);
      for (const { onEnd } of parts) onEnd?.();
    }
    this.#unborn.clear();
    this.sending = null;
  }

  /** @param {Part[]} parts @returns {Promise<void>} */
  async #send(parts, tries = TRIES) {
    const values = new Map(parts.flatMap(({ changes }) => changes.map(({ key, value }) => [key, value])));
    try {
      for (const home of Array.from(values.keys(), homeOf)) if (this.#unborn.has(home) && !parts[0].changes.some(({ key }) => key === home)) throw this.#unborn.get(home);
      const version = await this.#state.write(Array.from(values, ([key, value]) => ({ key: this.#prefix + key, value })));
      for (const { changes } of parts) this.#unseen.stored(changes, version);
      for (const key of values.keys()) this.#unborn.delete(key);
    } catch (/** @type {any} */ error) {
      if (this.#state.isDeath(error) && tries > 1) return await this.#send(parts, tries - 1);
      if (parts.length > 1) {
        for (const part of parts) await this.#send([part]);
        return;
      }
      for (const [key, value] of values) if (value === true && key === homeOf(key) && isRow(key)) this.#unborn.set(key, error);
      parts[0].error = error;
    }
  }
}
