/** A signed topic with its members, messages and files. Types are in rooms.d.cts. */
import { bytesOf, decode, encode, fromBase64, toBase64 } from "./payload.mjs";
import { costOf, MAX_UNREAD_BYTES, Reader } from "./reader.mjs";
import { checkOptions } from "./warnings.mjs";

const EVENTS = ["members", "delivery", "gap", "rejoin"];
/** A neighbour's history comes newest first, so it is collected for this long after each message and then sorted. */
const LATE_QUIET_MS = 150;
const LATE_LONGEST_MS = 2000;

export class Room {
  #node;
  #members = new Map();
  #listeners = new Map(EVENTS.map((name) => [name, new Set()]));
  #readers = new Set();
  #early = { messages: [], bytes: 0, dropped: 0 }; // until the first loop begins
  #burst = null;
  #sending = Promise.resolve();
  #isOver = false;
  #maxPayloadBytes;

  /** `node` is what `Rooms` lends to each of its rooms. */
  constructor(node, { topic_id, name, access, max_payload_bytes }) {
    this.#node = node;
    this.#maxPayloadBytes = max_payload_bytes;
    Object.assign(this, { id: topic_id, name, access, me: {}, note: null });
    node.attach({
      hear: (event) => this.#hear(event),
      list: (members) => this.#list(members),
      recover: (cause) => this.#recover(cause),
      end: (error) => this.#end(error),
    });
  }

  get members() {
    const others = Array.from(this.#members, ([id, state]) => ({ id, state, own: false }));
    return [{ id: this.#node.id(), state: this.me, own: true }, ...others];
  }

  on(name, listener) {
    if (!EVENTS.includes(name)) throw new TypeError(`a room has no event "${name}": use ${EVENTS.join(", ")} or messages()`);
    this.#listeners.get(name).add(listener);
    if (name === "members") listener(this.members);
    return () => void this.#listeners.get(name).delete(listener);
  }

  async setMe(me) {
    await this.#node.update({ presence: { state: me } });
  }

  async send(data, options = {}) {
    checkOptions("send", options, ["keep"]);
    const { keep = true } = options;
    const payload = encode(data);
    // One at a time keeps the order through a restart, and through Tauri, which runs commands side by side.
    const sent = this.#sending.then(() => this.#publish(payload, keep));
    this.#sending = sent.catch(() => {});
    return await sent;
  }

  async #publish(payload, keep) {
    const how = { if_busy: "wait", if_isolated: keep ? "queue" : "error", keep };
    const confirm = keep && this.#listeners.get("delivery").size > 0;
    try {
      const params = { payload_b64: toBase64(payload), confirm, ...how };
      const sent = await this.#node.inTopic("topic.publish", params);
      this.#deliver(this.#message({ ts_ms: Date.now(), ...sent, author: this.#node.id() }, payload));
      return { id: sent.message_id, state: sent.state };
    } catch (error) {
      if (!keep && error.kind === "no_neighbors") return { id: null, state: "alone" };
      // A request that is too large to be read is refused with the limit of all topics.
      if (error.kind === "message_too_large") error.details.limit = Math.min(error.details.limit, this.#maxPayloadBytes);
      throw error;
    }
  }

  messages(options = {}) {
    checkOptions("messages", options, ["past"]);
    const { past = false } = options;
    const reader = new Reader(past, () => this.#readers.delete(reader));
    this.#readers.add(reader);
    const early = this.#early;
    this.#early = null;
    for (const message of early?.messages ?? []) reader.push(message);
    if (early?.dropped) this.#emit("gap", { author: null, count: early.dropped, keep: true });
    if (this.#isOver) reader.end();
    else if (past) this.#recall([reader]).catch((error) => reader.end(error));
    return reader;
  }

  async share(source, options = {}) {
    checkOptions("share", options, ["name", "fields"]);
    const { name, fields } = options;
    const bytes = bytesOf(source);
    const content = bytes ? { data_b64: toBase64(bytes) } : { path: this.#node.absolute(source) };
    const { hash, size, ticket } = await this.#node.inTopic("blob.add", content);
    const file = { name: name ?? content.path?.split(/[\\/]/).at(-1) ?? "", size, hash, ticket };
    await this.send({ ...fields, file });
    return file;
  }

  async fetch(file, options = {}) {
    checkOptions("fetch", options, ["path", "overwrite", "onProgress", "signal"]);
    const { path, overwrite, onProgress, signal } = options;
    if (typeof file?.ticket !== "string" || !Number.isSafeInteger(file.size)) {
      throw new TypeError("not a file: pass `message.data.file`, or the result of `share`");
    }
    const params = { ticket: file.ticket, max_bytes: file.size, path: path && this.#node.absolute(path), overwrite };
    let isRunning = true;
    const hear = (event) => isRunning && event.task === "get" && event.hash === file.hash && onProgress?.(event);
    const stop = this.#node.onProgress(hear);
    try {
      const got = await this.#node.inTopic("blob.get", params, signal && { signal });
      onProgress?.({ bytes: got.size, size: got.size }); // The answer can overtake the last event.
      return { path: got.path, bytes: got.data_b64 === null ? null : fromBase64(got.data_b64) };
    } finally {
      isRunning = false;
      stop();
    }
  }

  async invite(role = "member") {
    return (await this.#node.inTopic("topic.invite", { role })).invitation;
  }

  async leave() {
    await this.#sending;
    await this.#node.leave();
  }

  async #hear(event) {
    switch (event.type) {
      case "topic.message":
        this.#sort(this.#message(event, fromBase64(event.payload_b64)));
        for (const reader of this.#readers) await reader.hasRoom();
        break;
      case "topic.member":
        if (event.change === "left" || event.change === "timed_out") this.#members.delete(event.endpoint_id);
        else this.#members.set(event.endpoint_id, event.state);
        this.#emit("members", this.members);
        break;
      case "topic.published":
        // The answer to `topic.publish` may still be on its way, and the listener needs the id first.
        void this.#sending.then(() => this.#emit("delivery", { id: event.message_id, state: event.state }));
        break;
      case "topic.gap":
        this.#emit("gap", { author: event.author, count: event.last_seq - event.first_seq + 1, keep: event.keep });
    }
  }

  #message(told, payload) {
    return {
      id: told.message_id,
      data: decode(payload),
      size: payload.length,
      author: told.author,
      own: told.author === this.#node.id(),
      time: told.author_time_ms ?? told.ts_ms,
      late: told.late ?? false,
      session: told.author_session ?? null,
      seq: told.author_seq ?? null,
      via: told.delivered_from ?? null,
      hops: told.round ?? null,
    };
  }

  /** Live messages wait behind a burst of late ones, so that a loop sees the past first. */
  #sort(message) {
    if (!message.late && !this.#burst) return this.#deliver(message);
    const burst = (this.#burst ??= { late: [], live: [], bytes: 0, until: Date.now() + LATE_LONGEST_MS });
    (message.late ? burst.late : burst.live).push(message);
    burst.bytes += costOf(message);
    if (burst.bytes > MAX_UNREAD_BYTES || Date.now() > burst.until) return this.#endBurst();
    if (!message.late) return;
    clearTimeout(burst.timer);
    burst.timer = setTimeout(() => this.#endBurst(), LATE_QUIET_MS);
  }

  #endBurst() {
    const { late = [], live = [], timer } = this.#burst ?? {};
    clearTimeout(timer);
    this.#burst = null;
    for (const message of [...late.sort((a, b) => a.time - b.time || a.seq - b.seq), ...live]) this.#deliver(message);
  }

  #deliver(message) {
    for (const reader of this.#readers) reader.push(message);
    const early = this.#early;
    if (!early) return;
    early.messages.push(message);
    for (early.bytes += costOf(message); early.bytes > MAX_UNREAD_BYTES; early.dropped++) {
      early.bytes -= costOf(early.messages.shift());
    }
  }

  /** Stored messages cause no events, so they have to be read. */
  async #recall(readers) {
    if (readers.length === 0) return;
    const stored = [];
    try {
      let before = null;
      do {
        const page = await this.#node.inTopic("topic.history", { before });
        stored.push(...page.messages.map((told) => this.#message(told, fromBase64(told.payload_b64))));
        before = page.before;
      } while (before !== null);
    } catch (error) {
      // The first is a room without history. After the others, the next process is asked.
      if (error.kind !== "mode_mismatch" && !this.#node.isDeath(error)) throw error;
    }
    stored.reverse();
    for (const reader of readers) reader.pushPast(stored);
  }

  #list({ me, members }) {
    this.me = me;
    this.#members = new Map(members.map(({ endpoint_id, state }) => [endpoint_id, state]));
    this.#emit("members", this.members);
  }

  /** Makes up for events that were lost. `missed` is their number, or null if the sidecar has restarted. */
  async #recover(missed) {
    await this.#recall([...this.#readers].filter(({ past }) => past));
    if (missed === null) this.#emit("rejoin");
    else this.#emit("gap", { author: null, count: missed, keep: true });
  }

  #end(error) {
    this.#isOver = true;
    this.#endBurst();
    for (const reader of this.#readers) reader.end(error);
  }

  #emit(name, value) {
    // What a listener throws is then uncaught, as with a timer, and does not stop the events of other rooms.
    for (const listener of this.#listeners.get(name)) queueMicrotask(() => listener(value));
  }
}
