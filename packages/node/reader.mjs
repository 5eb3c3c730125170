/** The messages that one loop has not taken yet. */
export const MAX_UNREAD_BYTES = 8 << 20;

/** What a message costs in memory, so that small ones count too. */
export const costOf = (message) => message.size + 1024;

export class Reader {
  bytes = 0;
  #queue = [];
  #end = null;
  #waiting = [];
  #onTake;

  /** `onTake` is called with each message that leaves the queue, and returns whether the loop still gets it. */
  constructor(onTake) {
    this.#onTake = onTake;
  }

  push(message) {
    if (this.#end) return;
    this.#queue.push(message);
    this.bytes += costOf(message);
    this.#wake();
  }

  /** Takes a message out of the queue. */
  drop(id) {
    for (let at; (at = this.#queue.findIndex((message) => message.id === id)) >= 0; ) this.bytes -= costOf(this.#queue.splice(at, 1)[0]);
    this.#wake();
  }

  /** Resolves when the loop has caught up far enough for more messages. */
  async hasRoom(mostBytes = MAX_UNREAD_BYTES) {
    while (this.bytes > mostBytes && !this.#end) await this.#change();
  }

  /** The loop still gets what is queued, and then `error` if there is one. */
  end(error) {
    this.#end ??= { error };
    this.#wake();
  }

  close() {
    this.#queue = [];
    this.end();
  }

  async next() {
    for (;;) {
      while (this.#queue.length === 0 && !this.#end) await this.#change();
      const value = this.#queue.shift();
      if (!value && this.#end.error) throw this.#end.error;
      if (value) this.bytes -= costOf(value);
      this.#wake();
      if (!value || this.#onTake(value)) return { value, done: !value };
    }
  }

  #change() {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #wake() {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

const dropped = new FinalizationRegistry((close) => close());

/** Returns what the application holds of a loop. `close` is called when it ends the loop or lets go of it. */
export function iterate(reader, close) {
  const iterator = {
    next: () => reader.next().finally(() => iterator), // A read that waits keeps the loop from being collected.
    async return() {
      close();
      return { value: undefined, done: true };
    },
    [Symbol.asyncIterator]: () => iterator,
  };
  dropped.register(iterator, close);
  return iterator;
}
