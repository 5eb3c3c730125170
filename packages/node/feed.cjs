const { RpcError } = require("./errors.cjs");
const { Subscription } = require("./subscription.cjs");

/**
 * One subscription of a KeptSidecar, renewed at every new process.
 *
 * Every process counts subscriptions and events from 1. A feed adds the process's `offset` to `event.subscription`, so
 * that `{ subscription, after_seq }` also identifies the process.
 */
class Feed {
  #feeds;
  #filter = null;
  #reader = null; // { events, params, unread, caughtUpTo, sidecar, marksRestarts, held }; a continuation replaces it
  #source = null; // { events, sidecar, number } of the subscription at the latest process
  #lastSeqs = new Map(); // Key: subscription number with offset. Value: the highest `seq` received.
  #following = Promise.resolve();

  /** The feed stays in the set `feeds` until it ends. */
  constructor(feeds) {
    this.#feeds = feeds.add(this);
  }

  /** False while the feed continues a subscription that was created elsewhere, for instance in `prepare`. */
  get knowsFilter() {
    return this.#filter !== null;
  }

  owns(number) {
    return this.#lastSeqs.has(number);
  }

  /** Refuses a wrong continuation before it ends the working iterator, which the sidecar's refusal would come too late for. */
  checkPosition({ subscription, after_seq, types, topic_ids, cursor_prefix }) {
    const last = this.#lastSeqs.get(subscription);
    if (last === undefined) return;
    if (types ?? topic_ids ?? cursor_prefix) throw new TypeError("the filter of a subscription cannot change: leave it out, or subscribe anew");
    const seq = after_seq ?? 0;
    if (!Number.isInteger(seq) || seq < 0 || seq > last) throw new RangeError(`after_seq: the last event has seq ${last}`);
  }

  /** Returns a new iterator of the events and ends the previous iterator. */
  read(params, highWaterMark, marksRestarts = false) {
    // What the previous iterator left unread is kept in case its process dies, or is dead, and cannot replay it.
    const unread = this.#reader ? [...this.#reader.unread, ...this.#reader.events.discard()] : [];
    if (params.subscription == null) this.#filter = params;
    const events = new Subscription(null, highWaterMark, () => this.#unsubscribe());
    this.#reader = { events, params, unread, caughtUpTo: params.subscription, sidecar: null, marksRestarts, held: null };
    return events;
  }

  end(failure) {
    this.#feeds.delete(this);
    this.#reader.events.end(failure);
  }

  /** Subscribes at a process and resolves to the error, if any. A refusal ends the feed; a dead process does not. */
  follow(sidecar, offset) {
    this.#following = this.#following.then(async () => {
      const reader = this.#reader;
      if (!this.#feeds.has(this) || reader.sidecar === sidecar) return undefined;
      try {
        await this.#subscribe(reader, sidecar, offset);
      } catch (error) {
        if (error instanceof RpcError && reader === this.#reader) {
          this.end(error);
          this.#unsubscribe();
        }
        return error;
      }
    });
    return this.#following;
  }

  /** Tells of a restart, and lets the events of the new process follow. A process that never gets ready stays unseen. */
  release() {
    const reader = this.#reader;
    if (!reader.held) return;
    reader.events.push({ type: "restarted", ts_ms: Date.now() });
    this.#pass(reader.held, reader);
    reader.held = null;
  }

  async #subscribe(reader, sidecar, offset) {
    const lastNumber = (reader.sidecar ? this.#source.number : reader.params.subscription) ?? Infinity;
    const params = this.#paramsAt(sidecar);
    if (!reader.sidecar && this.owns(reader.params.subscription)) this.#catchUp(reader, offset);
    const events = await sidecar.subscribe(params, { highWaterMark: Infinity, passedTo: reader.events });
    const number = offset + events.id;
    reader.events.warnings = events.warnings;
    reader.unread = [];
    reader.sidecar = sidecar;
    this.#filter = events.filter;
    this.#source = { events, sidecar, number };
    this.#lastSeqs.set(number, this.#lastSeqs.get(number) ?? 0);
    if (reader.marksRestarts && lastNumber <= offset) reader.held = this.#source;
    else this.#pass(this.#source, reader);
  }

  #paramsAt(sidecar) {
    const { params } = this.#reader;
    if (this.#source?.sidecar === sidecar) {
      const after_seq = params.subscription === this.#source.number ? params.after_seq : 0;
      return { ...params, subscription: this.#source.events.id, after_seq };
    }
    if (this.#filter) return this.#filter;
    // The number of an ended feed must not take over the feed that a later process gave the same number.
    for (const feed of this.#feeds) {
      if (feed.#source?.sidecar !== sidecar || feed.#source.events.id !== params.subscription) continue;
      const message = `no subscription ${params.subscription}`;
      throw new RpcError("events.subscribe", { code: 1010, message, data: { kind: "unknown_subscription" } });
    }
    return params;
  }

  /** Sends the unread events of dead processes after the reader's position, and `lagged` for those that are gone. */
  #catchUp(reader, offset) {
    const { events, params, unread, caughtUpTo } = reader;
    reader.caughtUpTo = Math.max(caughtUpTo, offset);
    reader.unread = unread.filter((event) => event.subscription > offset);
    for (const [subscription, lastSeq] of this.#lastSeqs) {
      const seen = subscription === params.subscription ? (params.after_seq ?? 0) : 0;
      if (subscription < caughtUpTo || subscription > offset) continue;
      const kept = unread.filter((event) => event.subscription === subscription && event.seq > seen);
      const missed = (kept.length > 0 ? kept[0].seq - 1 : lastSeq) - seen;
      if (missed > 0) {
        events.push({ subscription, seq: seen + 1, ts_ms: Date.now(), type: "lagged", topic_id: null, missed });
      }
      for (const event of kept) events.push(event);
    }
  }

  async #pass({ events, number }, reader) {
    try {
      for await (const event of events) {
        const seq = event.type === "lagged" ? event.seq + event.missed - 1 : event.seq;
        this.#lastSeqs.set(number, Math.max(seq, this.#lastSeqs.get(number)));
        event.subscription = number;
        reader.events.push(event);
      }
    } catch {
      return; // the process died, and KeptSidecar starts the next
    }
    // The app continued this subscription directly on the Sidecar that `prepare` received.
    if (events.discarded && reader === this.#reader) this.end(null);
  }

  async #unsubscribe() {
    this.#feeds.delete(this);
    await this.#following;
    await this.#source?.events.return().catch(() => {}); // the process may have died meanwhile
  }
}

module.exports = { Feed };
