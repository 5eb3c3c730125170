/** A node's subscription to signals. It is apart from the rooms' other events, so that neither waits for the other. */

/** @typedef {AsyncGenerator<any, void, void>} Events */
/** @typedef {(event: import("./schema.d.cts").TopicSignalEvent & { ts_ms: number }) => void} Hear */

const FILTER = { types: ["topic.signal"] };
const SIGNALS_AHEAD = 64; // Few, as the sidecar can replace only those that it still holds.

export class SignalFeed {
  #subscribe;
  /** With the id of the topic. @type {Map<Hear, string>} */
  #hearers = new Map();
  /** @type {Promise<Events> | null} */
  #opened = null;

  /** @param {(filter: object, ahead: number) => Promise<Events>} subscribe */
  constructor(subscribe) {
    this.#subscribe = subscribe;
  }

  /** Resolves when the sidecar has the subscription. @param {string} topicId @param {Hear} hear */
  async add(topicId, hear) {
    this.#hearers.set(hear, topicId);
    await (this.#opened ?? this.#open());
  }

  /** @param {Hear} hear */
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
