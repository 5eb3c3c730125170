/**
 * What a room holds for its first loop. Permanent messages, which the history can give again, share one bound with
 * those of the sidecar's other rooms. All others have a bound in each room, beyond which the oldest are dropped.
 */
import { costOf, MAX_UNREAD_BYTES } from "./reader.mjs";

/** @typedef {import("./rooms.d.cts").RoomMessage} Message */
/** @typedef {{ message: Message, stored: boolean, number: number }} Kept */

/** The permanent messages that the rooms of one sidecar hold. */
export class SharedBound {
  bytes = 0;
  /** @type {Map<Early, number>} */
  #rooms = new Map();

  /** Counts a message, for which the room that holds most may have to give way. @param {Early} early @param {number} cost */
  add(early, cost) {
    this.#rooms.set(early, (this.#rooms.get(early) ?? 0) + cost);
    this.bytes += cost;
    if (this.bytes <= MAX_UNREAD_BYTES) return;
    const [fullest] = [...this.#rooms].reduce((one, other) => (other[1] > one[1] ? other : one));
    this.remove(fullest);
    fullest.giveWay();
  }

  /** @param {Early} early */
  remove(early) {
    this.bytes -= this.#rooms.get(early) ?? 0;
    this.#rooms.delete(early);
  }
}

export class Early {
  left = 0; // Once the room has given way, its permanent messages are only counted.
  dropped = 0;
  droppedUnstored = 0;
  /** @type {Kept[]} */
  #permanent = [];
  /** @type {Kept[]} */
  #others = [];
  #otherBytes = 0;
  #count = 0;
  #shared;

  /** @param {SharedBound} shared */
  constructor(shared) {
    this.#shared = shared;
  }

  /** @param {Message} message @param {boolean} stored @param {boolean} permanent */
  keep(message, stored, permanent) {
    if (permanent && this.left > 0) return void this.left++;
    (permanent ? this.#permanent : this.#others).push({ message, stored, number: this.#count++ });
    if (permanent) return this.#shared.add(this, costOf(message));
    for (this.#otherBytes += costOf(message); this.#otherBytes > MAX_UNREAD_BYTES; this.dropped++) {
      const oldest = /** @type {Kept} */ (this.#others.shift());
      this.#otherBytes -= costOf(oldest.message);
      if (!oldest.stored) this.droppedUnstored++;
    }
  }

  /** Lets go of a message that has come again. @param {string} id */
  drop(id) {
    for (const list of [this.#permanent, this.#others]) {
      const at = list.findIndex(({ message }) => message.id === id);
      if (at < 0) continue;
      const cost = costOf(list.splice(at, 1)[0].message);
      if (list === this.#others) this.#otherBytes -= cost;
      else this.#shared.add(this, -cost);
    }
  }

  giveWay() {
    this.left = this.#permanent.splice(0).length;
  }

  /** Frees the room's share, as it gets no more messages. */
  end() {
    this.#shared.remove(this);
  }

  /** Returns what is held, in the order of arrival. Like the history, it leaves out the edits of what is retracted. @param {Map<unknown, unknown>} retracted */
  take(retracted) {
    this.end();
    const isOrphan = (/** @type {any} */ data) => data?.kind === "edit" && retracted.has(data.target);
    return [...this.#permanent.filter(({ message }) => !isOrphan(message.data)), ...this.#others].sort((one, other) => one.number - other.number);
  }
}
