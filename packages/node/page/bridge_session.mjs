/** Answers the commands of one load of a page, and afterwards frees what that has left open in the sidecar. */
import { setImmediate as nextTurn } from "node:timers/promises";

import { HOLDER } from "../provider_holders.cjs";
import { failure } from "./permissions.mjs";

const EVENTS_AHEAD = 64; // few, because each may be a large message
const BATCH_CHARS = 256 << 10;
/** These calls end with their page. Any other runs to its end, so that a write just before a reload is stored. */
const WAITING = ["account.fetch", "account.finish_move", "blob.get", "blob.kept", "group.wait", "topic.request", "topic.sync"];
/** These are never given up, as only their answers tell what has to be freed. */
const OPENING = ["topic.join", "topic.follow", "topic.handle", "provider.register", "blob.begin"];
const WHEN_FULL = ": each window takes one, one more while it listens to signals, and one for each call of subscribe, so end a feed or close another window";
let lastNumber = 0;

/**
 * @typedef {object} Feed
 * @property {string} [name] a feed of `node.subscribe` has none
 * @property {AsyncGenerator<any>} events
 * @property {Promise<IteratorResult<any>>} next
 * @property {number} run the latest process that the page has been told of; Infinity if it is told of none
 * @property {() => void} [wake] ends the wait for an event
 */

export class Session {
  #node;
  #sidecar;
  #permissions;
  #prefix = `${++lastNumber}/`; // keeps a page from replacing the cursors of the host and of other pages
  #isClosed = false;
  /** @type {Map<number, Feed>} */
  #feeds = new Map();
  /** The call that frees each thing that the page holds in the present process. @type {Map<string, [string, any]>} */
  #held = new Map();
  /** @type {Set<AbortController>} */
  #waiting = new Set();
  /** @type {Array<(value?: unknown) => void>} */
  #wantState = [];

  /**
   * @param {any} node the result of `Kukuri.open`, including what its published types leave out
   * @param {import("./permissions.mjs").Permissions} permissions
   */
  constructor(node, permissions) {
    this.#node = node;
    this.#sidecar = node.sidecar;
    this.#permissions = permissions;
    this.#sidecar.onState.add(this.#onState);
  }

  /** @param {string} command @param {any} args @param {AbortController} cancel */
  async answer(command, args, cancel) {
    this.#permissions.requireCommand(command);
    if (command === "state") return await this.#state(args.known);
    this.#requireOpen();
    try {
      if (command === "call") return await this.#call(args, cancel);
      if (command === "subscribe") return await this.#subscribe(args);
      if (command === "next") return await this.#next(args.feed);
      if (command === "unsubscribe") return await this.#unsubscribe(args.feed);
      if (command === "start") return null; // A kept sidecar starts again by itself.
      throw failure("not_allowed", "only the Tauri plugin has this command");
    } catch (error) {
      this.#requireOpen();
      throw error;
    }
  }

  async close() {
    this.#isClosed = true;
    for (const cancel of this.#waiting) cancel.abort();
    const freed = [this.#free(), ...Array.from(this.#feeds.keys(), (feed) => this.#unsubscribe(feed))];
    this.#sidecar.onState.delete(this.#onState);
    this.#onState();
    await Promise.all(freed);
  }

  #requireOpen() {
    if (this.#isClosed || this.#sidecar.state.phase === "ended") throw failure("closed", "the host has closed the node");
  }

  #onState = () => {
    this.#held.clear(); // In the next process the same numbers are those of other cursors.
    for (const wake of this.#wantState.splice(0)) wake();
    for (const feed of this.#feeds.values()) feed.wake?.();
  };

  /** @param {unknown} known */
  async #state(known) {
    if (JSON.stringify(known) === JSON.stringify(this.#sidecar.state)) await new Promise((wake) => this.#wantState.push(wake));
    return this.#isClosed ? { phase: "ended" } : this.#sidecar.state;
  }

  /** @param {{ method: string, params?: object, timeoutMs?: number }} args @param {AbortController} cancel */
  async #call({ method, params, timeoutMs }, cancel) {
    const options = OPENING.includes(method) ? { timeoutMs: 2 ** 31 - 1 } : { timeoutMs: timeoutMs ?? undefined, signal: cancel.signal };
    if (WAITING.includes(method)) this.#waiting.add(cancel);
    try {
      return await this.#permissions.call((name, allowed) => this.#pass(name, allowed, options), method, params ?? {});
    } finally {
      this.#waiting.delete(cancel);
    }
  }

  /** @param {string} method @param {any} params @param {object} options */
  async #pass(method, params, options) {
    const follow = method === "topic.follow" ? params : params.follow;
    if (typeof follow?.name === "string") follow.name = this.#prefix + follow.name;
    if (typeof params.cursor_prefix === "string") params.cursor_prefix = this.#prefix + params.cursor_prefix;
    // The cursors of others count as unknown.
    if (method === "topic.unfollow" && !this.#held.delete(`cursor ${params.cursor}`)) params.cursor = 2 ** 31 - 1;
    const result = await this.#node.call(method, params, { ...options, [HOLDER]: this });
    const { topic_id, owner, name } = params;
    const cursor = (method === "topic.follow" ? result : result.follow)?.cursor;
    if (cursor) this.#held.set(`cursor ${cursor}`, ["topic.unfollow", { cursor }]);
    if (method === "topic.handle") this.#held.set(`handlers ${topic_id} ${owner}`, [method, { topic_id, owner }]);
    if (method === "provider.register") this.#held.set(`provider ${name}`, ["provider.unregister", { name }]);
    if (method === "provider.unregister") this.#held.delete(`provider ${name}`);
    if (method === "blob.begin") this.#held.set(`draft ${result.draft}`, ["blob.discard", { draft: result.draft }]);
    if (method === "blob.add" || method === "blob.discard") this.#held.delete(`draft ${params.draft}`);
    if (this.#isClosed) await this.#free();
    return result;
  }

  /** A call fails if its topic or its process is gone, and then nothing is left to free. */
  #free() {
    const calls = Array.from(this.#held.values(), (call) => this.#sidecar.call(...call, { [HOLDER]: this }));
    this.#held.clear();
    return Promise.allSettled(calls);
  }

  /** @param {{ name?: string, filter?: Record<string, unknown>, withWarnings?: boolean }} args */
  async #subscribe({ name, filter, withWarnings }) {
    const isNamed = name !== undefined;
    for (const [feed, one] of this.#feeds) if (isNamed && one.name === name) await this.#unsubscribe(feed);
    this.#requireOpen();
    const { types, topic_ids, passive, cursor_prefix, subscription, ...others } = filter ?? {};
    // By its number, a page could take over a subscription of the host or of another page.
    if (!isNamed && (subscription ?? null) !== null) throw failure("invalid_params", "each feed is new: leave out `subscription`");
    const cursors = typeof cursor_prefix === "string" && { cursor_prefix: this.#prefix + cursor_prefix };
    const params = { ...(!isNamed && { ...others, cursor_prefix }), types, topic_ids, passive, ...cursors };
    const events = this.#sidecar.subscribe(params, { highWaterMark: EVENTS_AHEAD });
    const [number, feed] = [++lastNumber, { name, events, next: events.next(), run: Infinity }];
    this.#feeds.set(number, feed);
    try {
      // A call waits for earlier subscriptions, so a refusal comes before its answer.
      const answered = this.#sidecar.call("ping");
      await Promise.race([feed.next, isNamed ? answered.catch(() => {}) : answered]);
    } catch (error) {
      await this.#unsubscribe(number);
      if (Object(error).details?.limit === "subscriptions") Object(error).message += WHEN_FULL;
      throw error;
    }
    if (!isNamed) feed.run = this.#sidecar.run();
    return withWarnings ? { feed: number, warnings: events.warnings ?? [] } : number;
  }

  /** Pages pull their events, so that a slow one costs the host a bounded queue. @param {number} number */
  async #next(number) {
    const feed = this.#feeds.get(number);
    if (!feed) return [];
    /** @type {IteratorResult<any> | void} */
    let step;
    while (!(step = await this.#stepOrState(feed))) {
      const { phase, run } = this.#sidecar.state;
      if (phase === "running" && run > feed.run) return [restarted(feed, run)];
    }
    const batch = [];
    const drained = nextTurn();
    for (let chars = 0; step && !step.done && chars < BATCH_CHARS; step = await Promise.race([feed.next, drained])) {
      const run = this.#sidecar.run(step.value);
      if (run > feed.run) batch.push(restarted(feed, run));
      batch.push({ run, event: step.value });
      chars += JSON.stringify(step.value).length;
      feed.next = feed.events.next();
    }
    if (batch.length === 0) this.#requireOpen();
    return batch;
  }

  /** Resolves to nothing if the process may have changed, but events that wait come first. @param {Feed} feed */
  #stepOrState(feed) {
    const { phase, run } = this.#sidecar.state;
    /** @type {Promise<void>} */
    const changed = phase === "running" && run > feed.run ? nextTurn() : new Promise((wake) => (feed.wake = wake));
    return Promise.race([feed.next, changed]);
  }

  /** @param {number} number */
  async #unsubscribe(number) {
    const feed = this.#feeds.get(number);
    this.#feeds.delete(number);
    await feed?.events.return(undefined);
  }
}

/** @param {Feed} feed @param {number} run */
function restarted(feed, run) {
  feed.run = run;
  return { run, event: { type: "restarted", ts_ms: Date.now() } };
}
