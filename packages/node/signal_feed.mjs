/** A node's subscription to signals. It is apart from the rooms' other events, so that neither waits for the other. */
const FILTER = { types: ["topic.signal"] };
const SIGNALS_AHEAD = 64; // Few, as the sidecar can replace only those that it still holds.

export class SignalFeed {
  #subscribe;
  #hearers = new Map(); // a function that takes events → its topic id
  #opened = null;

  constructor(subscribe) {
    this.#subscribe = subscribe;
  }

  /** Resolves when the sidecar has the subscription. */
  async add(topicId, hear) {
    this.#hearers.set(hear, topicId);
    await (this.#opened ?? this.#open());
  }

  async remove(hear) {
    if (!this.#hearers.delete(hear) || this.#hearers.size > 0) return;
    const opened = this.#opened;
    this.#opened = null;
    await opened?.then((events) => events.return()).catch(() => {}); // A process that is gone has no feeds.
  }

  #open() {
    const opened = (this.#opened = this.#subscribe(FILTER, SIGNALS_AHEAD));
    const read = async () => {
      for await (const event of await opened) for (const [hear, topicId] of this.#hearers) if (event.topic_id === topicId) hear(event);
    };
    const forget = () => void (this.#opened === opened && (this.#opened = null));
    read().then(forget, forget); // A refusal reaches `add`, and any later failure also ends the rooms.
    return opened;
  }
}
