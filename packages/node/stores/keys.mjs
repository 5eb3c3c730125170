/** Follows single keys of a room's state. A list may follow thousands, so they share one listener and take turns to read. */
import { patiently, reuse } from "./core.mjs";

/** @import { Room, RoomEntry } from "../rooms.d.cts" */
/** @typedef {import("./core.mjs").Run<{ data: RoomEntry | undefined }>} Run */

const READS_AT_ONCE = 16;

export class Keys {
  /** @type {WeakMap<Room, Keys>} */
  static #all = new WeakMap();
  #room;
  /** @type {Map<string, Run>} */
  #runs = new Map();
  /** @type {Set<string>} */
  #stale = new Set();
  #isReading = false;
  #listeners;

  /** @param {Run} run @param {Room} room @param {string} key */
  static follow(run, room, key) {
    const keys = Keys.#all.get(room) ?? new Keys(room);
    Keys.#all.set(room, keys);
    keys.#runs.set(key, run);
    void keys.#refresh([key]);
    run.defer(() => {
      keys.#runs.delete(key);
      if (keys.#runs.size > 0) return;
      for (const remove of keys.#listeners) remove();
      Keys.#all.delete(room);
    });
  }

  /** @param {Room} room */
  constructor(room) {
    this.#room = room;
    this.#listeners = [
      // An event can be older than the last answer, so it only says which keys to read.
      room.on("state", ({ entries }) => this.#refresh(entries.map(({ key }) => key))),
      room.on("gap", ({ author }) => author === null && this.#refresh(this.#runs.keys())),
      room.on("rejoin", () => this.#refresh(this.#runs.keys())),
    ];
  }

  /** @param {Iterable<string>} keys */
  async #refresh(keys) {
    for (const key of keys) if (this.#runs.has(key)) this.#stale.add(key);
    if (this.#isReading) return;
    this.#isReading = true;
    while (this.#stale.size > 0) await Promise.all([...this.#stale].slice(0, READS_AT_ONCE).map((key) => this.#read(key)));
    this.#isReading = false;
  }

  /** @param {string} key */
  async #read(key) {
    this.#stale.delete(key);
    const run = this.#runs.get(key);
    if (run) await patiently(run.signal, () => this.#room.state.entry(key)).then((entry) => run.set({ data: reuse(run.get().data, entry) }), run.fail);
  }
}
