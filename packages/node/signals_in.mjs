/** The signals that a room receives, and each member's standing values for listeners that come later. */
import { personOf } from "./group.mjs";
import { decode, fromBase64 } from "./payload.mjs";
import { warnOnce } from "./warnings.mjs";

/** @import { RoomSignal } from "./rooms.d.cts" */
/** @typedef {import("./schema.d.cts").TopicSignalEvent & { ts_ms: number }} Told */
/** @typedef {(signal: RoomSignal) => void} Listener */

// The sidecar has the same bounds.
const MAX_FRAMES = 64;
const MAX_KEYS = 64;
const MAX_SENDERS = 256;
const MAX_WAITING = 1024;
const SAME_TIME_MS = 1000; // The time on the way differs between a value and its repeat.

export class SignalsIn {
  #node;
  #room;
  /** With what to call when the sidecar refuses. @type {Map<Listener, (error: any) => void>} */
  #listeners = new Map();
  #isListening = false;
  #hasEnded = false;
  #turn = Promise.resolve();
  #present = new Set();
  /** By member and key. @type {Map<string, Map<string, { event: Told, signal: RoomSignal }>>} */
  #standing = new Map();
  /** The newest events that the listeners have not had. @type {Map<string, Told>} */
  #waiting = new Map();
  #isFlushing = false;

  /**
   * @param {any} node what `Rooms` lends to the room
   * @param {{ id: string, checks: import("./checks.mjs").Checks, requests: any }} room
   */
  constructor(node, room) {
    this.#node = node;
    this.#room = room;
  }

  /** @param {Listener} listener */
  on(listener, fail = warnOfDeafness) {
    if (!this.#listeners.has(listener)) for (const { signal } of this.#values()) this.#tell(listener, signal);
    this.#listeners.set(listener, fail);
    this.sync();
    return () => void (this.#listeners.delete(listener) && this.sync());
  }

  /** Makes the sidecar listen exactly while the room has listeners. */
  sync() {
    this.#turn = this.#turn.then(async () => {
      const isWanted = this.#listeners.size > 0 && !this.#hasEnded;
      if (isWanted === this.#isListening) return;
      try {
        await (isWanted ? this.#start() : this.#stop());
      } catch (error) {
        await this.#forget();
        if (!isWanted || this.#hasEnded || this.#node.isDeath(error)) return; // The room calls again after the restart.
        for (const fail of this.#listeners.values()) fail(error);
      }
    });
  }

  /** Forgets the members who have gone. A signal may come before its sender's presence. @param {Iterable<string>} ids */
  listed(ids) {
    const present = new Set(ids);
    for (const id of this.#present) if (!present.has(id)) this.#standing.delete(id);
    this.#present = present;
  }

  end() {
    this.#hasEnded = true;
    void this.#forget();
  }

  async #start() {
    this.#isListening = true;
    await this.#node.signalFeed.add(this.#room.id, this.#hear);
    await this.#room.requests.listen(true);
  }

  async #stop() {
    await this.#forget();
    await this.#room.requests.listen(false);
  }

  #forget() {
    this.#isListening = false;
    this.#standing.clear();
    this.#waiting.clear();
    return this.#node.signalFeed.remove(this.#hear);
  }

  #values() {
    return [...this.#standing.values()].flatMap((values) => [...values.values()]);
  }

  /** @param {Told} event */
  #hear = (event) => {
    renew(this.#waiting, slotOf(event), event, MAX_WAITING);
    if (!this.#isFlushing) void this.#flush();
  };

  /** It first lets all that has arrived come in, so that slow listeners get only the newest. */
  async #flush() {
    for (this.#isFlushing = true; this.#waiting.size > 0; ) {
      await nextTask();
      for (const slot of Array.from(this.#waiting.keys())) {
        const event = this.#waiting.get(slot);
        this.#waiting.delete(slot);
        if (event) await this.#pass(event);
      }
    }
    this.#isFlushing = false;
  }

  /** @param {Told} event */
  async #pass(event) {
    const { endpoint_id: author, key, number } = event;
    if (key !== null && isRepeat(event, this.#standing.get(author)?.get(key)?.event)) return;
    const signal = await this.#room.checks.signal({ data: decode(fromBase64(event.payload_b64)), key, author, ...personOf(event), number, time: timeOf(event) });
    if (!signal || !this.#isListening) return;
    if (key !== null) {
      const values = this.#standing.get(author) ?? new Map();
      renew(values, key, { event, signal }, MAX_KEYS);
      renew(this.#standing, author, values, MAX_SENDERS);
    }
    for (const listener of this.#listeners.keys()) this.#tell(listener, signal);
  }

  /** What a listener throws is uncaught, as with the room's other events. @param {Listener} listener @param {RoomSignal} signal */
  #tell(listener, signal) {
    queueMicrotask(() => this.#listeners.has(listener) && listener(signal));
  }
}

/** @param {Told} event */
const slotOf = ({ endpoint_id, key, number }) => (key === null ? `${endpoint_id}#${number % MAX_FRAMES}` : `${endpoint_id} ${key}`);
/** @param {Told} event */
const timeOf = ({ ts_ms, age_ms }) => ts_ms - age_ms;
/**
 * The sidecar tells the values again when another window begins to listen. The number alone would not do, as a sender's restart resets it.
 * @param {Told} event @param {Told} [known]
 */
const isRepeat = (event, known) => event.number === known?.number && event.payload_b64 === known.payload_b64 && timeOf(event) - timeOf(known) < SAME_TIME_MS;
/** @param {Error} error */
const warnOfDeafness = (error) => warnOnce(`the room gets no signals: ${error.message}`);

/**
 * Sets the newest entry of a map, which drops its oldest above `most`.
 * @template V @param {Map<string, V>} map @param {string} key @param {V} value @param {number} most
 */
function renew(map, key, value, most) {
  map.delete(key);
  if (map.set(key, value).size > most) map.delete(String(map.keys().next().value));
}

/** A timer would not do, as a browser slows those of a hidden page to one a second. */
function nextTask() {
  return new Promise((resolve) => {
    if (globalThis.setImmediate) return void globalThis.setImmediate(resolve);
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = () => resolve(port1.close());
    port2.postMessage(null);
  });
}
