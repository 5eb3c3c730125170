/**
 * Numbers of messages that stay current. A list may have some in each row, so counts that differ only in the texts of `where`
 * share one listener and are asked for together. Only the sidecar counts.
 */
import { FROM_NOW, ON_INVALID, onInside, STORED } from "../inside.mjs";
import { isBytes } from "../payload.mjs";
import { patiently, pause, reuse } from "./core.mjs";

/** @import { CountOptions, Room, RoomMessage } from "../rooms.d.cts" */
/** @typedef {CountOptions & { by?: string }} Options */
/**
 * With `by`, `fresh` has the numbers that nothing has touched since they were counted, so that a new row costs only its own.
 * @typedef {{ run: import("./core.mjs").Run<{ data: any }>, options: Options, texts: [string, Set<unknown>][], fresh: Map<unknown, number> }} Count
 */

const REST_MS = 100; // Ours: a badge looks live, and a burst of messages costs few calls.
const CALLS_AT_ONCE = 16;

/** @param {unknown} value */
const isText = (value) => typeof value === "string";
/** @param {Options} options */
const hasMark = ({ unread }) => unread !== undefined;
/** The fields for which `where` has only texts. @param {Options} options @returns {[string, Set<unknown>][]} */
const textsOf = ({ where = {} }) => Object.entries(where).flatMap(([field, value]) => ([value].flat().every(isText) ? [[field, new Set([value].flat())]] : []));
/** Equal for options that differ only in these fields of `where`. @param {Options} options @param {string[]} fields */
const keyWithout = (options, fields) => JSON.stringify({ ...options, where: { ...options.where, ...Object.fromEntries(fields.map((field) => [field, []])) } });
/** @param {Options} options */
const shapeOf = (options) => keyWithout({ ...options, unread: hasMark(options) }, textsOf(options).map(([field]) => field));
/** The values of `by`, if they are all texts. @param {Count} count */
const listedTexts = ({ options, texts }) => texts.find(([field]) => field === options.by)?.[1];

export class Counts {
  /** @type {WeakMap<Room, Map<string, Counts>>} */
  static #all = new WeakMap();
  #room;
  /** @type {Set<Count>} */
  #counts = new Set();
  /** @type {Set<Count>} */
  #stale = new Set();
  /** The counts with `by` that differ only in its values. @type {Map<string, Set<Count>>} */
  #families = new Map();
  #isCounting = false;
  #running = new AbortController();

  /** @param {Count["run"]} run @param {Room} room @param {Options} options */
  static follow(run, room, options) {
    const [shapes, shape] = [Counts.#all.get(room) ?? new Map(), shapeOf(options)];
    /** @type {Counts} */
    const known = shapes.get(shape);
    const counts = known && !known.#running.signal.aborted ? known : new Counts(room, options);
    Counts.#all.set(room, shapes.set(shape, counts));
    const count = { run, options, texts: textsOf(options), fresh: new Map() };
    if (options.by !== undefined) counts.#relate(count, keyWithout(options, [options.by]));
    counts.#counts.add(count);
    counts.#refresh([count]);
    run.defer(() => {
      counts.#counts.delete(count);
      counts.#stale.delete(count);
      if (counts.#counts.size > 0) return;
      counts.#running.abort();
      shapes.delete(shape);
    });
  }

  /**
   * What a count with `by` shows while it loads. Its values change with the rows of a list, whose numbers must not blink.
   * @param {Room | null | undefined} room @param {Options} options @param {string} by
   */
  static known(room, options, by) {
    const counts = room && Counts.#all.get(room)?.get(shapeOf(options));
    const before = Object.assign(Object.create(null), ...Array.from((counts && counts.#families.get(keyWithout(options, [by]))) ?? [], ({ run }) => run.get().data));
    return Object.fromEntries([options.where?.[by] ?? []].flat().map(String).map((name) => [name, before[name] ?? 0]));
  }

  /** @param {Room} room @param {Options} options of any count of this shape */
  constructor(room, options) {
    this.#room = room;
    const { withPerson, folded, search, searchFields } = options;
    const defer = (/** @type {() => unknown} */ cleanUp) => this.#running.signal.addEventListener("abort", () => cleanUp());
    const refreshAll = () => {
      for (const count of this.#counts) count.fresh = new Map();
      this.#refresh(this.#counts);
    };
    for (const event of /** @type {const} */ (["retracted", "synced", "rejoin", "gap"])) defer(room.on(event, refreshAll));
    if (hasMark(options)) defer(room.on("marked", refreshAll));
    // An edit can move a message into a search or out of it, and has neither its fields nor all its words.
    const hear = folded && search ? refreshAll : (/** @type {RoomMessage} */ message) => this.#hear(message);
    const filters = { ...(withPerson && { withPerson }), ...(search && !folded && { search, searchFields }) };
    if (Object.keys(filters).length === 0) {
      defer(onInside(room, STORED, hear));
      return;
    }
    const live = room.messages(Object.assign(filters, { [FROM_NOW]: true, [ON_INVALID]: hear }));
    defer(() => live.return?.());
    const follow = async () => {
      // A schema may have changed the fields, so they tell nothing here.
      for await (const message of live) if (message.keep !== false) refreshAll();
    };
    follow().catch((error) => this.#counts.forEach(({ run }) => run.fail(error)));
  }

  /** Adds a count to its family, and gives it what the others know. @param {Count} count @param {string} key */
  #relate(count, key) {
    const [family, values] = [this.#families.get(key) ?? new Set(), listedTexts(count)];
    for (const { fresh } of family) for (const value of values ?? []) if (fresh.has(value)) count.fresh.set(value, fresh.get(value));
    this.#families.set(key, family.add(count));
    count.run.defer(() => family.delete(count) && family.size === 0 && this.#families.delete(key));
  }

  /** Spares the counts for which a message plainly has another text. @param {RoomMessage} message */
  #hear({ data }) {
    const isObject = typeof data === "object" && !isBytes(data);
    const touched = [];
    for (const count of this.#counts) {
      if (isObject && !count.texts.every(([field, texts]) => texts.has(data?.[field]))) continue;
      touched.push(count);
      if (count.options.by === undefined) continue;
      count.fresh = new Map(isObject ? count.fresh : []); // An answer that is on its way goes into the old one.
      count.fresh.delete(data?.[count.options.by]);
    }
    this.#refresh(touched);
  }

  /** @param {Iterable<Count>} counts */
  #refresh(counts) {
    for (const count of counts) this.#stale.add(count);
    if (!this.#isCounting && this.#stale.size > 0) void this.#countAll();
  }

  async #countAll() {
    this.#isCounting = true;
    await Promise.resolve(); // The other rows of a list subscribe in the same turn.
    while (this.#stale.size > 0) {
      const [began, groups] = [performance.now(), this.#groups([...this.#stale])];
      this.#stale.clear();
      await inTurns(groups, (group) => this.#countGroup(group));
      await pause(Math.max(REST_MS, performance.now() - began), this.#running.signal); // A slow scan must not run all the time.
    }
    this.#isCounting = false;
  }

  /** Groups the counts by the field that needs the fewest calls. @param {Count[]} counts @returns {{ counts: Count[], options?: Options & { by: string } }[]} */
  #groups(counts) {
    const ways = (counts[0].options.by === undefined ? counts[0].texts : []).map(([by]) => {
      const groups = new Map();
      for (const count of counts) {
        const { where, unread } = count.options;
        // With `by`, true means the mark that is named like each value.
        const options = { ...count.options, by, ...(hasMark(count.options) && { unread: unread === true ? "" : unread === where?.[by] || unread }) };
        const key = isText(where?.[by]) ? keyWithout(options, [by]) : count;
        if (!groups.has(key)) groups.set(key, { counts: [], options });
        groups.get(key).counts.push(count);
      }
      return [...groups.values()];
    });
    return ways.sort((a, b) => a.length - b.length)[0] ?? counts.map((count) => ({ counts: [count] }));
  }

  /** @param {{ counts: Count[], options?: Options & { by: string } }} group */
  async #countGroup({ counts, options }) {
    if (!options || counts.length === 1) return await this.#countOne(counts[0]);
    const [{ signal }, { by }] = [this.#running, options];
    const values = counts.map((count) => String(count.options.where?.[by]));
    try {
      const numbers = await patiently(signal, () => this.#room.count({ ...options, where: { ...options.where, [by]: values }, signal }));
      counts.forEach(({ run }, at) => run.set({ data: numbers[values[at]] }));
    } catch {
      await inTurns(counts, (count) => this.#countOne(count)); // One wrong value must not fail the others.
    }
  }

  /** @param {Count} count */
  async #countOne(count) {
    const { run, options, fresh } = count;
    const read = (/** @type {Options} */ some) => patiently(run.signal, () => this.#room.count({ ...some, signal: run.signal }));
    const [values, by] = [listedTexts(count), String(options.by)];
    try {
      if (!values) return run.set({ data: reuse(run.get().data, await read(options)) });
      const missing = [...values].filter((value) => !fresh.has(value)).map(String);
      const numbers = missing.length > 0 ? await read({ ...options, where: { ...options.where, [by]: missing } }) : {};
      for (const [value, number] of Object.entries(numbers)) fresh.set(value, number);
      run.set({ data: reuse(run.get().data, Object.fromEntries(Array.from(values, (value) => [value, fresh.get(value)]))) });
    } catch (error) {
      run.fail(error);
    }
  }
}

/** @template T @param {T[]} items @param {(item: T) => Promise<void>} work */
async function inTurns(items, work) {
  for (let at = 0; at < items.length; at += CALLS_AT_ONCE) await Promise.all(items.slice(at, at + CALLS_AT_ONCE).map(work));
}
