/** One loop over the new, unread messages of all open rooms. It merges filtered loops of each (docs/guides/notifications.md). */
import { filtersOf, paramsOf, requireWellFormed } from "./queries.mjs";
import { iterate, Reader } from "./reader.mjs";
import { checkOptions } from "./warnings.mjs";

/** @import { NotificationOptions, Room, RoomMessage } from "./rooms.d.cts" */
/** @typedef {{ room: Room, hasHistory: boolean, error?: unknown, inside: { loops: import("./loops.mjs").Loops } }} Joined */
/** @typedef {AsyncIterableIterator<RoomMessage>} Source */

const FILTERS = ["where", "notFrom"];

export class Notifications {
  /** @type {Map<Source, { joined: Joined, hasHistory: boolean }>} */
  #sources = new Map();
  #reader = new Reader((/** @type {{ joined: Joined, message: RoomMessage }} */ { joined, message }) => !joined.error && !joined.inside.loops.isRetracted(message.id));
  #filter;
  #mark;
  #onEnd;

  /** @param {NotificationOptions} options @param {() => void} onEnd */
  constructor(options, onEnd) {
    checkOptions("notifications", options, ["mark", ...FILTERS]);
    const { mark = "" } = options;
    if (typeof mark !== "string") throw new TypeError(`mark must be the name of a read mark, such as "" or a channel's`);
    const filters = Object.fromEntries(Object.entries(options).filter(([name]) => FILTERS.includes(name)));
    this.#filter = paramsOf(filtersOf("notifications", filters, []));
    this.#mark = mark;
    this.#onEnd = onEnd;
    requireWellFormed({ ...this.#filter, mark });
  }

  /** Returns what the application holds. */
  iterator() {
    const next = async () => {
      const { value, done } = await this.#reader.next();
      return { value: value && { room: value.joined.room, message: value.message }, done };
    };
    return iterate({ next }, () => {
      this.#reader.close();
      this.end();
    });
  }

  /** Takes a room after each of its joins, as a later one may add a history. @param {Joined} joined */
  watch(joined) {
    const { room, hasHistory } = joined;
    if (room.access === "keeper") return;
    for (const [source, known] of this.#sources) {
      if (known.joined !== joined) continue;
      if (known.hasHistory === hasHistory) return;
      void source.return?.();
    }
    const since = Date.now();
    // `late` does not tell the backlog: a short outage makes news late, and a queued old message goes out live.
    const accepts = (/** @type {import("./schema.d.cts").TopicEntryEvent} */ entry) => !entry.own && entry.keep && (entry.author_time_ms ?? since) >= since;
    const ordinary = { ...this.#filter, ...(hasHistory && { folded: true, unread: this.#mark }) };
    for (const filter of room.standing ? [ordinary, { ...ordinary, with_person: true }] : [ordinary]) {
      const source = /** @type {Source} */ (joined.inside.loops.openAside(filter, accepts));
      this.#sources.set(source, { joined, hasHistory });
      void this.#pass(source, joined);
    }
  }

  /** @param {unknown} [error] */
  end(error) {
    this.#reader.end(error);
    for (const source of this.#sources.keys()) void source.return?.();
    this.#onEnd();
  }

  /** @param {Source} source @param {Joined} joined */
  async #pass(source, joined) {
    try {
      for await (const message of source) {
        if (message.changed) continue;
        this.#reader.push({ joined, message, size: message.size });
        await this.#reader.hasRoom(0); // The rooms take turns, so a busy one cannot bury the others.
      }
    } catch (error) {
      // The end of one room is not that of the others, also if another window has left it.
      if (!joined.error && Object(error).kind !== "unknown_topic") this.end(error);
    } finally {
      this.#sources.delete(source);
    }
  }
}
