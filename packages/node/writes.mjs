/** Sends a room's state writes, or its messages, in their order, many at a time. Each stays a call of its own, with its own error. */

/** Open writes beyond one for each room. The sidecar runs 288 calls, which the host and its windows share. */
export const MAX_AHEAD = 63;
/** Large writes gain nothing from company, and one that the sidecar cannot read must fail alone. */
export const MAX_ROUND_CHARS = 256 << 10;
/** Ours: twice as many messages as took this long are still answered well within a call's time-out. */
const SLOW_ROUND_MS = 5000;

/**
 * @typedef {(method: string, params: object) => Promise<any>} Call
 * @typedef {{ call: Call, inTopic: Call, openTopic(): string | null }} Node
 * @typedef {{ method: string, params: object, chars: number, resolve(answer: Promise<any>): void }} Write
 */

/** What is left of `MAX_AHEAD` for the rooms that share a `call`. @type {WeakMap<Call, { places: number }>} */
const spares = new WeakMap();

export class Writes {
  /** Resolves when all writes so far have ended. @type {Promise<unknown>} */
  ended = Promise.resolve();
  /** @type {Promise<unknown>} */
  #checked = Promise.resolve();
  /** @type {Write[]} */
  #waiting = [];
  #isSending = false;
  #node;
  #spare;
  #widthAfter;
  #width;

  /** @param {Node} node @param {typeof whileQueued} [widthAfter] returns how many may go together after a round */
  constructor(node, widthAfter = () => Infinity) {
    this.#node = node;
    this.#widthAfter = widthAfter;
    this.#width = widthAfter([], 0);
    this.#spare = spares.get(node.call) ?? { places: MAX_AHEAD };
    spares.set(node.call, this.#spare);
  }

  /** @param {string} method @param {object} params @param {() => Promise<unknown>} [check] rejects to refuse the write */
  add(method, params, check) {
    const written = new Promise((resolve, reject) => {
      const chars = JSON.stringify(params).length;
      this.#checked = this.#checked.then(check).then(() => {
        this.#waiting.push({ method, params, chars, resolve });
        if (!this.#isSending) void this.#sendAll();
      }, reject);
    });
    this.ended = this.ended.then(() => written).catch(() => {});
    return written;
  }

  async #sendAll() {
    this.#isSending = true;
    while (this.#waiting.length > 0) {
      const topic_id = this.#node.openTopic();
      if (topic_id && (await this.#sendRound(topic_id))) continue;
      // Only a write that is alone can join the room again and be repeated without being overtaken.
      const [{ method, params, resolve }] = this.#waiting.splice(0, 1);
      const answer = this.#node.inTopic(method, params);
      resolve(answer);
      await answer.catch(() => {});
    }
    this.#isSending = false;
  }

  /** Returns false if the last writes have reached a process that lacks the room, and wait again. @param {string} topic_id */
  async #sendRound(topic_id) {
    let chars = 0;
    const round = this.#waiting.slice(0, Math.min(this.#width, 1 + this.#spare.places)).filter((write, at) => (chars += write.chars) <= MAX_ROUND_CHARS || at === 0);
    this.#spare.places -= round.length - 1;
    const answers = round.map(async ({ method, params }) => await this.#node.call(method, { topic_id, ...params }));
    const begun = performance.now();
    const outcomes = await Promise.allSettled(answers);
    this.#width = this.#widthAfter(outcomes, performance.now() - begun);
    this.#spare.places += round.length - 1;
    // A write is never repeated behind a later one that may have been stored.
    const count = outcomes.map((one) => one.status === "rejected" && isUnstored(one.reason)).lastIndexOf(false) + 1;
    const first = outcomes.findIndex((one, at) => at >= count && one.status === "rejected" && one.reason.kind === "unknown_topic");
    this.#waiting.splice(0, first < 0 ? round.length : first).forEach((write, at) => write.resolve(answers[at]));
    return first < 0;
  }
}

/**
 * Messages go together only while no neighbour takes them, as they then share a commit. Otherwise they may wait for their turn, and time out.
 * @param {PromiseSettledResult<any>[]} outcomes @param {number} tookMs @returns {number}
 */
export function whileQueued(outcomes, tookMs) {
  const last = outcomes.at(-1);
  return last?.status === "fulfilled" && last.value.state === "queued" && tookMs < SLOW_ROUND_MS ? 2 * outcomes.length : 1;
}

/** @param {{ kind?: string }} error */
const isUnstored = ({ kind }) => kind === "unknown_topic" || kind === "invalid_params";
