/** A page's calls, events and rooms, on the commands that both the Tauri plugin and the bridge take. */
import { tidyName } from "../names.mjs";
import { checkOptions } from "../options.mjs";
import { eventFilter, Rooms } from "../rooms.mjs";
import { refusalOf } from "../version.mjs";
import { beginFeed, pageFeeds } from "./feeds.mjs";
import { eraseLeftRooms } from "./room_storage.mjs";

/** The call failed. Switch on `kind`; `message` is for humans. */
export class KukuriError extends Error {
  /** @param {string} what @param {any} error */
  constructor(what, error) {
    super(`${what}: ${error?.message ?? error}`);
    this.name = "KukuriError";
    this.kind = error?.kind ?? "internal_error"; // Tauri itself rejects with a text
    this.retryable = error?.retryable ?? false;
    this.details = error?.details ?? {};
  }

  /** @param {string} kind */
  is(kind) {
    return this.kind === kind;
  }
}

const LONGEST_MS = 2 ** 31 - 1; // what setTimeout takes
const MAX_FRAME_BYTES = 1 << 20;
const MESSAGE = { field: "payload_b64", limit: 786_048, kind: "message_too_large", advice: "offer it with `share` or `blob.add`" };
const BLOB = { field: "data_b64", limit: 750 * 1024, kind: "blob_too_large", advice: "write it to a file and pass its path" };
/** @type {Record<string, typeof MESSAGE>} */
const CARRIES = { "topic.publish": MESSAGE, "group.send_private": MESSAGE, "peer.send": MESSAGE, "topic.request": MESSAGE, "topic.respond": MESSAGE, "topic.send": MESSAGE, "state.set": { ...MESSAGE, field: "value_b64" }, "blob.add": BLOB };

/**
 * The sidecar cannot read a request above its frame limit, so only the client can say what was too large.
 * @param {any} error
 * @param {any} [args]
 */
function explained(error, { method, params } = {}) {
  if (error?.kind !== "parse_error" || error.details?.offset !== MAX_FRAME_BYTES) return error;
  const { field, limit, kind, advice } = CARRIES[method] ?? {};
  const size = typeof params?.[field] === "string" ? Math.floor(0.75 * params[field].replace(/==?$/, "").length) : 0;
  if (size > limit) return { kind, message: `${size} bytes are too many: ${advice}`, details: { size, limit } };
  const reason = "the request exceeds 1 MiB: split it, or offer the data with `blob.add`";
  return { kind: "invalid_params", message: reason, details: { path: "", reason } };
}

/** @param {() => import("./port.mjs").Link} link */
export function pageClient(link) {
  /** A page has one feed for rooms, so all callers share one node. @type {Promise<Rooms> | null} */
  let opened = null;
  /** The next node waits for this, or the last one's calls could end its rooms. @type {Promise<void> | null} */
  let closing = null;

  /** @type {import("./port.mjs").Link["invoke"]} */
  const ask = (command, args, signal) =>
    link()
      .invoke(command, args, signal)
      .catch((error) => {
        throw new KukuriError(args?.method ?? command, explained(error, args));
      });

  /**
   * @param {string} method
   * @param {object} [params]
   * @param {{ timeoutMs?: number, signal?: AbortSignal }} [options]
   * @returns {Promise<any>}
   */
  function call(method, params = {}, options = {}) {
    checkOptions("call", options, ["timeoutMs", "signal"]);
    const { signal } = options;
    const timeoutMs = options.timeoutMs && Math.min(Math.ceil(options.timeoutMs), LONGEST_MS);
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const abort = () => reject(signal?.reason);
      signal?.addEventListener("abort", abort);
      void ask("call", { method, params, timeoutMs }, signal)
        .then(resolve, reject)
        .finally(() => signal?.removeEventListener("abort", abort));
    });
  }

  /** @param {object} [filter] @param {{ name?: string, after?: { run: number, seq: number } }} [options] */
  async function subscribe(filter = {}, options = {}) {
    checkOptions("subscribe", options, ["name", "after"]);
    const { name = "main", after } = options;
    const position = after && { run: after.run, seq: after.seq };
    return read(await beginFeed(ask, { name, filter, after: position }));
  }

  /** @param {number} feed */
  async function* read(feed) {
    try {
      for (;;) {
        const news = await ask("next", { feed });
        if (news.length === 0) return;
        for (const { run, event } of news) yield { ...event, run };
      }
    } finally {
      await ask("unsubscribe", { feed }).catch(unlessClosed);
    }
  }

  /** @returns {AsyncGenerator<{ phase: string, run?: number }>} */
  async function* states() {
    for (let known = null; known?.phase !== "ended"; ) {
      known = (await ask("state", { known }).catch(unlessClosed)) ?? { phase: "ended" };
      yield known;
    }
  }

  /** @returns {Promise<Rooms>} */
  function open() {
    if (closing) return closing.then(open);
    opened ??= openRooms().catch((error) => {
      opened = null;
      throw error;
    });
    return opened;
  }

  async function openRooms() {
    const ownId = async () => (await call("node.info")).endpoint_id;
    const info = await call("node.info");
    const refusal = refusalOf(info.version);
    if (refusal) throw new KukuriError("open", refusal);
    const { run } = await ask("state", { known: null });
    const filter = eventFilter(link().name);
    const since = Date.now();
    const feed = await ask("subscribe", { name: "kukuri-rooms", filter });
    const mine = opened;
    const closedError = () => new KukuriError("rooms", { kind: "closed", message: "this node was closed: call Kukuri.open or connect again" });
    const feeds = pageFeeds(ask, closedError);
    /** @type {Rooms} */
    const rooms = new Rooms(
      {
        call,
        tidyName,
        name: link().name,
        hasProfile: false, // Only the host knows.
        runOf: (/** @type {{ run: number }} */ event) => event.run,
        events: withoutReplay(read(feed), since),
        subscribe: (/** @type {unknown} */ given) => feeds.subscribe(given),
        closedError,
        errorOf: (/** @type {string} */ method, /** @type {unknown} */ error) => new KukuriError(method, error),
        run: () => ownId().then(async () => (await ask("state", { known: null })).run),
        absolute: (/** @type {string} */ path) => path,
        isDeath: (/** @type {KukuriError} */ error) => error.kind === "sidecar_ended" || error.kind === "timeout",
        closing: (/** @type {Promise<unknown>} */ closed) => {
          if (opened === mine) closing ??= closed.then(() => void (closing = null));
        },
        left: () => void eraseLeftRooms(rooms.id, call),
        close: async () => {
          if (opened === mine) opened = null;
          await Promise.all([feeds.close(), ask("unsubscribe", { feed }).catch(unlessClosed)]);
        },
      },
      info.endpoint_id,
    );
    Object.assign(rooms, { offline: info.working_offline });
    void eraseLeftRooms(rooms.id, call);
    void (async () => {
      let last = run;
      for await (const state of states()) {
        if (opened !== mine) return;
        if (state.phase !== "running" || state.run !== last) rooms.stopped();
        if (state.phase !== "running" || state.run === last) continue;
        last = state.run;
        void ownId().then((id) => rooms.restarted(id), () => {}); // If it has died again, another state follows.
      }
    })();
    return rooms;
  }

  return { ask, call, subscribe, states, open, start: () => ask("start") };
}

/** @param {KukuriError} error */
function unlessClosed(error) {
  if (error.kind !== "closed") throw error;
}

/**
 * The plugin repeats the events of an earlier load of the page, which are no news to rooms joined by this one.
 * @param {AsyncIterable<{ ts_ms: number }>} events
 * @param {number} since
 */
async function* withoutReplay(events, since) {
  let isNews = false;
  for await (const event of events) {
    isNews ||= event.ts_ms >= since;
    if (isNews) yield event;
  }
}
