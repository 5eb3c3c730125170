/**
 * What a room has received before its first loop, until that loop has had it.
 *
 * A message that the history holds for good is left there, and only its number is noted. Any other is kept here, and
 * given in its place among those that the loop reads from the history.
 */
import { costOf, MAX_UNREAD_BYTES } from "./reader.mjs";

export const MAX_RUNS = 256; // Ours: about 50 kB for a room.

/** @typedef {import("./rooms.d.cts").RoomMessage} Message */
/** @typedef {import("./schema.d.cts").TopicEntryEvent} Entry */
/** @typedef {{ message: Message, stored: boolean }} Kept */
/**
 * Consecutive messages of one session that are left in the history. It does not store `via` and `hops`.
 * `place` is the number of messages that were kept before them, and `target` the message that they edit.
 * @typedef {{ source: string, first: number, last: number, place: number, via: string | null, hops: number | null, target: unknown, isEarly: boolean }} Run
 */

/** @param {Entry} entry */
const sourceOf = (entry) => `${entry.author} ${entry.author_session}`;

export class Early {
  /** @type {Kept[]} */
  kept = [];
  dropped = 0;
  droppedUnstored = 0;
  /** Whether the runs name all that the loop has to read from the history. */
  isExact = true;
  isOpen = false; // whether the loop has begun
  /** @type {Run[]} */
  #runs = [];
  #bytes = 0;
  #taken = 0; // how many have left `kept`
  #forgotten = 0;

  /** How many messages are left in the history. */
  get left() {
    return this.#runs.reduce((sum, { first, last }) => sum + last - first + 1, this.#forgotten);
  }

  get hasRuns() {
    return this.#runs.length > 0;
  }

  get isFull() {
    return this.#bytes > MAX_UNREAD_BYTES;
  }

  /** @param {Message} message @param {boolean} stored */
  keep(message, stored) {
    this.kept.push({ message, stored });
    this.#bytes += costOf(message);
    for (; this.isFull && !this.isOpen; this.dropped++) {
      if (this.#shift().stored) this.isExact = false; // The history may still have it.
      else this.droppedUnstored++;
    }
  }

  /** Notes a message that stays in the history. @param {Entry} entry @param {any} data */
  leave(entry, data) {
    const [source, seq, place] = [sourceOf(entry), Number(entry.author_seq), this.#taken + this.kept.length];
    const same = { source, place, via: entry.delivered_from, hops: entry.round, target: data?.kind === "edit" ? idOf(data.target) : null, isEarly: !this.isOpen };
    const run = this.#runs.findLast((one) => one.source === source);
    if (run?.last === seq - 1 && Object.entries(same).every(([name, value]) => Reflect.get(run, name) === value)) run.last = seq;
    else this.#runs.push({ ...same, first: seq, last: seq });
    this.forget(MAX_RUNS);
  }

  /** Gives up all runs but the newest `most`. Their messages are still read, though not in their place. */
  forget(most = 0) {
    for (const { first, last } of this.#runs.splice(0, Math.max(0, this.#runs.length - most))) {
      this.#forgotten += last - first + 1;
      this.isExact = false;
    }
  }

  /** Strikes a message off its run, and returns that. @param {Entry} entry */
  strike(entry) {
    const [source, seq] = [sourceOf(entry), Number(entry.author_seq)];
    const run = this.#runs.find((one) => one.source === source && one.first <= seq && seq <= one.last);
    const rest = run ? [{ ...run, last: seq - 1 }, { ...run, first: seq + 1 }] : [];
    if (run) this.#runs.splice(this.#runs.indexOf(run), 1, ...rest.filter(({ first, last }) => first <= last));
    return run;
  }

  /** The history gives neither a retracted message nor its edits. @param {Entry} retraction */
  retract(retraction) {
    this.strike(retraction);
    this.#runs = this.#runs.filter(({ target }) => target !== retraction.message_id);
  }

  /** Removes and returns the kept messages before a run, by default those that wait for none. */
  take(place = this.#runs[0]?.place ?? Infinity) {
    const taken = [];
    while (this.kept.length > 0 && this.#taken < place) taken.push(this.#shift());
    return taken;
  }

  #shift() {
    const oldest = /** @type {Kept} */ (this.kept.shift());
    this.#bytes -= costOf(oldest.message);
    this.#taken++;
    return oldest;
  }
}

/** A member's data may be of any size. @param {unknown} target */
const idOf = (target) => (typeof target === "string" && target.length === 64 ? target : null);
