/** One loop over the new, unread messages of all open rooms. It merges filtered loops of each (docs/guides/notifications.md). */
import { checkOptions } from "./options.mjs";
import { filtersOf, paramsOf, requireWellFormed } from "./queries.mjs";
import { iterate, Reader } from "./reader.mjs";

/** @import { NotificationOptions, Room, RoomMessage } from "./rooms.d.cts" */
/** @typedef {{ room: Room, hasHistory: boolean, error?: unknown, inside: { loops: import("./loops.mjs").Loops } }} Joined */
/** @typedef {AsyncIterableIterator<RoomMessage>} Source */

const FILTERS = ["where", "notFrom", "muted"];
const SYNC_MS = 3000; // Read marks take a few round trips, but a whole history can take minutes.
const SYNC_AGAIN_MS = 30_000;
// A device holds its marks back while the person's others are away, and sends them about a second after one returns.
const MARKS_MS = 2500;
const LIVE_MS = 1000; // A younger message has hardly been read elsewhere. Waits are also this far apart, so that they cannot stall the loop.
const MAX_MARK_CHARS = 256;

export class Notifications {
  /** @type {Map<Source, { joined: Joined, hasHistory: boolean }>} */
  #sources = new Map();
  #reader = new Reader((/** @type {{ joined: Joined, message: RoomMessage }} */ { joined, message }) => !joined.error && !joined.inside.loops.isRetracted(message.id));
  /** @type {WeakMap<Room, number>} when we began to wait for each room that has not caught up */
  #waits = new WeakMap();
  /** @type {WeakMap<Room, number>} by when the marks for each room's delayed messages should have come */
  #marksAt = new WeakMap();
  #isOver = false;
  #by;
  #call;
  #filter;
  #mark;
  #onEnd;

  /** @param {NotificationOptions} options @param {(method: string, params: object) => Promise<any>} call @param {() => void} onEnd */
  constructor(options, call, onEnd) {
    checkOptions("notifications", options, ["mark", "by", ...FILTERS]);
    const { mark = "", by } = options;
    if (by !== undefined && typeof by !== "string") throw new TypeError(`by must be the name of a field, such as "channel"`);
    if (typeof mark !== "string") throw new TypeError(`mark must be the name of a read mark, such as "" or a channel's`);
    const filters = Object.fromEntries(Object.entries(options).filter(([name]) => FILTERS.includes(name)));
    this.#filter = paramsOf(filtersOf("notifications", filters, []));
    this.#mark = mark;
    this.#by = by;
    this.#call = call;
    this.#onEnd = onEnd;
    requireWellFormed({ ...this.#filter, mark });
  }

  /** Returns what the application holds. */
  iterator() {
    const next = async () => {
      for (;;) {
        const { value, done } = await this.#reader.next();
        if (done) return { value: undefined, done };
        const { joined, message } = value;
        // If the sidecar cannot tell just now, one notification too many is better than a lost one.
        const isUnread = !joined.hasHistory || (await this.#isStillUnread(joined.room, message).catch(() => true));
        if (isUnread && !this.#isOver && !joined.error) return { value: { room: joined.room, message }, done };
      }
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
    const accepts = (/** @type {import("./schema.d.cts").TopicEntryEvent} */ entry) => {
      const isNews = !entry.own && entry.keep && (entry.sort_time_ms ?? entry.author_time_ms ?? since) >= since;
      if (isNews && (entry.late || Date.now() - (entry.author_time_ms ?? Infinity) > LIVE_MS)) this.#expectMarks(room);
      return isNews;
    };
    const ordinary = { ...this.#filter, ...(hasHistory && { folded: true, ...(this.#by === undefined && { unread: this.#mark }) }) };
    for (const filter of room.standing ? [ordinary, { ...ordinary, with_person: true }] : [ordinary]) {
      const source = /** @type {Source} */ (joined.inside.loops.openAside(filter, accepts));
      this.#sources.set(source, { joined, hasHistory });
      void this.#pass(source, joined);
    }
  }

  /** @param {unknown} [error] */
  end(error) {
    this.#isOver = true;
    this.#reader.end(error);
    for (const source of this.#sources.keys()) void source.return?.();
    this.#onEnd();
  }

  /** @param {Room} room */
  #expectMarks(room) {
    const now = performance.now();
    if (now > (this.#marksAt.get(room) ?? -Infinity) + LIVE_MS) this.#marksAt.set(room, now + MARKS_MS);
  }

  /** Any member chooses the value, so it may be one that no mark can be named after. @param {any} data */
  #markOf(data) {
    const value = this.#by === undefined ? undefined : data?.[this.#by];
    if (typeof value === "number" || typeof value === "boolean") return String(value);
    return typeof value === "string" && Array.from(value).length <= MAX_MARK_CHARS && !/\p{Surrogate}/u.test(value) ? value : this.#mark;
  }

  /** After an outage, messages can overtake the marks of the person's other devices. @param {Room} room @param {RoomMessage} message */
  async #isStillUnread(room, { id, toPerson, data }) {
    if (this.#isOver) return false;
    const [topic_id, now] = [room.id, performance.now()];
    if (room.standing && !toPerson) {
      let began = this.#waits.get(room) ?? -Infinity;
      if (now - began > SYNC_AGAIN_MS) this.#waits.set(room, (began = now));
      const { state } = await this.#call("topic.sync", { topic_id, timeout_ms: Math.max(0, Math.round(began + SYNC_MS - now)) });
      if (state === "synced") this.#waits.delete(room);
      const leftMs = (this.#marksAt.get(room) ?? 0) - performance.now();
      if (leftMs > 0 && room.people.some(({ person, devices }) => person === room.person && devices.length > 1)) await new Promise((resolve) => setTimeout(resolve, leftMs));
    }
    const { messages } = await this.#call("topic.history", { topic_id, around: id, limit: 1, unread: this.#markOf(data), ...(toPerson && { with_person: true }) });
    return messages[0]?.message_id === id;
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
