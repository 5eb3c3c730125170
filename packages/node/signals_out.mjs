/** The signals that a room sends. What cannot leave soon is replaced or dropped, so that nothing piles up. */
import { checkOptions } from "./options.mjs";
import { encode, toBase64 } from "./payload.mjs";
import { warnOnce } from "./warnings.mjs";

/** @import { Signalled } from "./rooms.d.cts" */
/** @typedef {{ payload: Uint8Array, at: number, signal: AbortSignal, sent: Promise<Signalled>, resolve(result: Signalled): void, reject(error: unknown): void }} Waiting */

const MAX_FRAMES = 64; // So many signals without a key wait, as in the sidecar.
const STALE_MS = 200; // One of them is dropped after this long, as in the sidecar.
const nobody = () => ({ listeners: 0, reached: 0 });

export class SignalsOut {
  #node;
  #checks;
  /** For each key, the signals that wait behind a running call. @type {Map<string | null, Waiting[]>} */
  #lanes = new Map();
  #process = new AbortController();
  #listeners = 0;

  /** @param {any} node what `Rooms` lends to the room @param {import("./checks.mjs").Checks} checks */
  constructor(node, checks) {
    this.#node = node;
    this.#checks = checks;
  }

  /** @param {unknown} data @param {{ key?: string | null }} [options] */
  send(data, options) {
    let sent;
    try {
      checkOptions("signal", options, ["key"]);
      const key = options?.key ?? null;
      if (key !== null && (typeof key !== "string" || !key)) throw new TypeError('the key of a signal is text that is not empty, such as "cursor"');
      sent = this.#line(key, encode(data, "a signal"));
    } catch (error) {
      sent = Promise.reject(error);
    }
    // A pointer's handler does not await, and would otherwise fail many times a second.
    sent.catch((error) => this.#node.isJoined() && warnOnce(`a signal was not sent: ${error.message}`, `signal ${error.kind ?? error.name}`));
    return sent;
  }

  /** What was meant for a process that has died must not reach the next. */
  stopped() {
    this.#process.abort();
    this.#process = new AbortController();
  }

  /** @param {string | null} key @param {Uint8Array} payload */
  #line(key, payload) {
    const lane = this.#lanes.get(key);
    const fields = { payload, at: performance.now(), signal: this.#process.signal };
    if (key !== null && lane?.length) return Object.assign(lane[0], fields).sent;
    const one = /** @type {Waiting} */ (fields);
    one.sent = new Promise((resolve, reject) => Object.assign(one, { resolve, reject }));
    if (!lane) void this.#drain(key, [one]);
    else if (lane.push(one) > MAX_FRAMES) this.#drop(lane.splice(0, 1)[0]);
    return one.sent;
  }

  /** One call at a time keeps the order, as Tauri runs commands side by side. @param {string | null} key @param {Waiting[]} lane */
  async #drain(key, lane) {
    this.#lanes.set(key, lane);
    for (let one; (one = lane.shift()); ) {
      if (key === null && performance.now() - one.at > STALE_MS) this.#drop(one);
      else await this.#call(key, one).then(one.resolve, one.reject);
    }
    this.#lanes.delete(key);
  }

  /** @param {Waiting} one */
  #drop({ resolve }) {
    resolve({ listeners: this.#listeners, reached: 0 });
  }

  /** @param {string | null} key @param {Waiting} one */
  async #call(key, { payload, signal }) {
    await this.#checks.requireSignal(payload, key);
    if (this.#node.isJoined() && (signal.aborted || !this.#node.openTopic())) return nobody();
    try {
      const { listeners, reached } = await this.#node.inTopic("topic.signal", { key, payload_b64: toBase64(payload) }, { signal });
      this.#listeners = listeners;
      return { listeners, reached };
    } catch (error) {
      if (signal.aborted || this.#node.isDeath(error)) return nobody();
      throw error;
    }
  }
}
