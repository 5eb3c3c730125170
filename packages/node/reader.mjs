/** One loop over a room's messages. It passes each message once, however often the sidecar reports it. */
export const MAX_UNREAD_BYTES = 8 << 20;
export const MAX_SESSIONS = 10_000;

/** What a message costs in memory, so that small ones count too. */
export const costOf = (message) => message.size + 1024;

export class Reader {
  #queue = [];
  #bytes = 0;
  #held = null; // messages that wait until the past has been read
  #sessions = new Map(); // author and session → ascending ranges of the numbers seen
  #end = null;
  #waiting = [];
  #onReturn;

  constructor(past, onReturn) {
    this.past = past;
    if (past) this.#held = [];
    this.#onReturn = onReturn;
  }

  push(message) {
    if (this.#end) return;
    if (!this.#held && !this.#isNew(message)) return;
    (this.#held ?? this.#queue).push(message);
    this.#bytes += costOf(message);
    this.#wake();
  }

  /** Puts stored messages before the live ones that have come meanwhile. */
  pushPast(messages) {
    const held = this.#held ?? [];
    this.#held = null;
    for (const message of held) this.#bytes -= costOf(message);
    // A message that is in both keeps what only its event tells.
    const heard = new Map(held.map((message) => [message.id, message]));
    for (const message of messages) this.push(heard.get(message.id) ?? message);
    for (const message of held) this.push(message);
  }

  /** Resolves when the loop has caught up far enough for more messages. */
  async hasRoom() {
    while (this.#bytes > MAX_UNREAD_BYTES && !this.#end) await this.#change();
  }

  /** The loop still gets what is queued, and then `error` if there is one. */
  end(error) {
    this.#end ??= { error };
    this.#wake();
  }

  async next() {
    while (this.#queue.length === 0 && !this.#end) await this.#change();
    const value = this.#queue.shift();
    if (!value && this.#end.error) throw this.#end.error;
    if (value) this.#bytes -= costOf(value);
    this.#wake();
    return { value, done: !value };
  }

  async return() {
    this.#queue = [];
    this.end();
    this.#onReturn();
    return { value: undefined, done: true };
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  #change() {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #wake() {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  #isNew({ author, session, seq }) {
    if (seq === null) return true;
    const key = `${author} ${session}`;
    const ranges = this.#sessions.get(key) ?? [];
    this.#sessions.delete(key);
    this.#sessions.set(key, ranges);
    if (this.#sessions.size > MAX_SESSIONS) this.#sessions.delete(this.#sessions.keys().next().value);
    return add(ranges, seq);
  }
}

/** Adds a number to ascending [first, last] ranges. Returns false if they held it. */
function add(ranges, seq) {
  const at = ranges.findLastIndex(([first]) => first <= seq);
  const [before, after] = [ranges[at], ranges[at + 1]];
  if (before && seq <= before[1]) return false;
  const [extendsBefore, extendsAfter] = [before?.[1] === seq - 1, after?.[0] === seq + 1];
  if (extendsBefore && extendsAfter) before[1] = ranges.splice(at + 1, 1)[0][1];
  else if (extendsBefore) before[1] = seq;
  else if (extendsAfter) after[0] = seq;
  else ranges.splice(at + 1, 0, [seq, seq]);
  return true;
}
