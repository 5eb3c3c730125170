const MAX_CREDIT = 2 ** 31 - 1; // what events.subscribe takes
const GRANT_EVENTS = 256; // credit goes back to the sidecar in batches of this size
const GRANT_MS = 100; // a reader with a backlog returns credit this often, so that senders see its progress

/**
 * Events of one subscription, as an async iterator. At most `highWaterMark` wait: the sidecar gets one credit for each
 * free place, and holds back further events. Stdout is never paused: a loop that awaits a call would wait forever.
 */
class Subscription {
  discarded = false;
  #queue = [];
  #waiting = []; // { resolve, reject } of next()
  #ended = false;
  #failure = null;
  #highWaterMark;
  #unsubscribe;
  #grant = null;
  #taken = 0; // events read whose credit we have not returned yet
  #grantedAt = 0;

  constructor(id, highWaterMark, unsubscribe, filter) {
    this.id = id;
    this.filter = filter;
    this.#highWaterMark = Math.min(Math.max(1, Math.floor(highWaterMark)), MAX_CREDIT);
    this.#unsubscribe = unsubscribe;
  }

  /** Returns the credit for a new `events.subscribe`. Unread events of dead processes reduce it. */
  firstCredit() {
    this.#grant = null;
    this.#taken = 0;
    return Math.max(0, this.#highWaterMark - this.#queue.length);
  }

  /** From now on, `grant(credit)` is called as the application reads. */
  grantThrough(grant) {
    this.#grant = grant;
    this.#returnCredit(0);
  }

  #returnCredit(taken) {
    this.#taken += taken;
    if (!this.#grant || this.#taken === 0 || this.#ended) return;
    const batch = Math.min(GRANT_EVENTS, this.#highWaterMark / 2);
    const now = performance.now();
    if (this.#taken >= batch || (this.#queue.length > batch && now >= this.#grantedAt + GRANT_MS)) {
      this.#grant(this.#taken);
      this.#taken = 0;
      this.#grantedAt = now;
    }
  }

  push(event) {
    if (this.#ended) return;
    const reader = this.#waiting.shift();
    if (reader) {
      reader.resolve({ value: event, done: false });
      this.#returnCredit(1);
      return;
    }
    this.#queue.push(event);
  }

  end(failure) {
    this.#ended = true;
    this.#failure = failure;
    for (const { resolve, reject } of this.#waiting.splice(0)) {
      if (failure) reject(failure);
      else resolve({ value: undefined, done: true });
    }
  }

  /** Ends the iterator without unsubscribing, and returns the events that it drops unread. */
  discard() {
    this.discarded = true;
    this.end(null);
    return this.#queue.splice(0);
  }

  async next() {
    if (this.#queue.length > 0) {
      const value = this.#queue.shift();
      this.#returnCredit(1);
      return { value, done: false };
    }
    if (this.#failure) throw this.#failure;
    if (this.#ended) return { value: undefined, done: true };
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  /** Unsubscribe; `break` in a `for await` does it too. */
  async return() {
    const first = !this.#ended;
    this.discard();
    if (first) await this.#unsubscribe();
    return { value: undefined, done: true };
  }

  [Symbol.asyncIterator]() {
    return this;
  }
}

module.exports = { Subscription };
