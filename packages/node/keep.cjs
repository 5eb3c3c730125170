/**
 * A sidecar that is started again when it dies: 1 s, 2 s, 4 s … 30 s after its death, 1 s again after a good minute.
 * Calls wait for the next process; subscriptions go on with its events; settings and providers stay.
 */
const { SidecarTooOld } = require("./errors.cjs");
const { Feed } = require("./feed.cjs");
const { KeptProviders } = require("./kept_providers.cjs");
const { copyOf, KeptSettings } = require("./kept_settings.cjs");
const { CALL_OPTIONS, knownOptions } = require("./options.cjs");
const { HOLDER } = require("./provider_holders.cjs");
const runtime = require("./runtime.cjs");
const { timeoutOf, timerMs } = require("./timeouts.cjs");

const FIRST_PAUSE_MS = 1000;
const LONGEST_PAUSE_MS = 30_000;
const FORGOTTEN_MS = 1000;
const EVENTS_AHEAD = 4096;
const GOOD_LIFE_MS = 60_000;
const NUMBERS_PER_PROCESS = 1e9; // exceeds the number of subscriptions that one process ever creates
const ON_ANSWER = Symbol("onAnswer"); // the option of `call` that learns whether the sidecar has accepted it
const STORAGE_ERROR = Symbol("storageError"); // after `close`: why the profile lacks something, or null

class KeptSidecar {
  #spawn;
  #prepare;
  #onDown;
  #firstPauseMs;
  #process = null; // the latest
  #ready = gate(); // the process that takes calls
  #offset = 0; // is added to the subscription numbers of the latest process
  #feeds = new Set();
  #settings = new KeptSettings();
  #providers = new KeptProviders();
  #subscribed = Promise.resolve(); // resolves when every subscription so far has been answered
  #ahead = 0; // how many subscriptions and calls a new call must not overtake
  #failure = null; // why no process is started any more
  #end = new AbortController();
  /** For the bridge: the process's state as the Tauri plugin words it, and the functions to call when it changes. */
  state = { phase: "starting" };
  onState = new Set();

  constructor(spawn, prepare, { onDown, firstPauseMs = FIRST_PAUSE_MS } = {}) {
    this.#spawn = spawn;
    this.#prepare = prepare;
    this.#onDown = onDown;
    this.#firstPauseMs = firstPauseMs;
  }

  get pid() {
    return this.#process?.pid;
  }

  get [STORAGE_ERROR]() {
    return this.#process?.[STORAGE_ERROR] ?? null;
  }

  /** Tells the latest process from the others; given an event, the process that has sent it. */
  run(event) {
    return Math.floor((event?.subscription ?? this.#offset) / NUMBERS_PER_PROCESS);
  }

  /** The first start. When it fails nothing runs and nothing is tried again: a wrong configuration does not heal. */
  async start() {
    try {
      await this.#launch();
    } catch (error) {
      await this.close();
      throw error;
    }
    this.#keep();
  }

  /** As Sidecar.call; the time-out includes waiting for a process. */
  async call(method, params = {}, options = {}) {
    const { timeoutMs = timeoutOf(method), signal } = knownOptions("call", options, CALL_OPTIONS);
    const sender = (sidecar, given) => (name, sent, onAnswer) =>
      this.#send(sidecar, name, sent, { timeoutMs, signal: given, [HOLDER]: options[HOLDER], [ON_ANSWER]: onAnswer });
    // Waiting costs more than a small call, and leaves a timer behind.
    if (this.state.phase === "running" && this.#ahead === 0) {
      const send = sender(this.#process, signal);
      // A patch that is aborted before it is sent must not reach the next process either.
      return await this.#settings.call(method, params, Promise.resolve().then(() => signal?.throwIfAborted() ?? send));
    }
    const late = AbortSignal.timeout(timerMs(timeoutMs));
    const given = signal ? AbortSignal.any([signal, late]) : late;
    // A subscription that was begun before this call must get its events.
    const ready = unless(given, this.#subscribed).then(() => unless(given, this.#ready.promise));
    const sending = (this.#process ? ready : this.#unlessForgotten(method, ready, late)).then((sidecar) => sender(sidecar, given));
    this.#stayBehind(sending);
    return await this.#settings.call(method, params, sending);
  }

  #stayBehind(promise) {
    const pass = () => this.#ahead--;
    this.#ahead++;
    promise.then(pass, pass);
  }

  #send(sidecar, method, params, options) {
    if (method.startsWith("events.") && params?.subscription > this.#offset) {
      params = { ...params, subscription: params.subscription - this.#offset };
    }
    return sidecar.call(method, params, options);
  }

  /** A call before `start()` is allowed and waits for it, but `start()` may also have been forgotten. */
  async #unlessForgotten(method, ready, late) {
    const advice = `${method}: no sidecar runs, because start() has not been called: await start() first`;
    const timer = setTimeout(() => this.#process || process.emitWarning(advice), FORGOTTEN_MS);
    try {
      return await ready;
    } catch (error) {
      throw error === late.reason && !this.#process ? new DOMException(advice, "TimeoutError") : error;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Events of this process and every later one. Before `start()`, none is missed. */
  subscribe(params = {}, options = {}) {
    const { highWaterMark = EVENTS_AHEAD } = knownOptions("subscribe", options, ["highWaterMark"]);
    const feed = this.#feedFor(params);
    const events = feed.read(params, highWaterMark);
    const followed = this.#ready.promise.then(
      (sidecar) => feed.follow(sidecar, this.#offset),
      () => {}, // close() ends the feeds
    );
    this.#subscribed = this.#subscribed.then(() => followed);
    this.#stayBehind(this.#subscribed);
    if (this.#end.signal.aborted || this.#failure) feed.end(this.#failure);
    return events;
  }

  /** For `node.subscribe`: resolves when the sidecar has the subscription, and marks each restart with an event. */
  async openFeed(filter, ahead = EVENTS_AHEAD) {
    if (typeof filter !== "object" || !filter || Array.isArray(filter)) throw new TypeError('subscribe takes a filter such as { types: ["topic.*"] }');
    if ("subscription" in filter && filter.subscription === undefined) throw new TypeError("`subscription` is undefined: the event `restarted` has none, so go on after another");
    const params = copyOf(filter);
    const sidecar = await this.#whenReady("events.subscribe");
    this.#end.signal.throwIfAborted();
    const feed = this.#feedFor(params);
    feed.checkPosition(params);
    const events = feed.read(params, ahead, true);
    const error = await feed.follow(sidecar, this.#offset);
    if (error) {
      await events.return();
      throw error;
    }
    feed.release();
    for (const text of events.warnings ?? []) process.emitWarning(text, "KukuriWarning");
    return events;
  }

  /** As Sidecar.provide, for this process and every later one. */
  async provide(name, handlers, options = {}) {
    if (typeof handlers !== "object" || !handlers) throw new TypeError("provide needs a name, and handlers such as { resolve }");
    const known = knownOptions("provide", options, ["onError"]);
    return await this.#providers.add([name, handlers, known], this.#whenReady("provider.register"));
  }

  #whenReady(method) {
    return unless(AbortSignal.timeout(timerMs(timeoutOf(method))), this.#ready.promise);
  }

  #feedFor({ subscription }) {
    return [...this.#feeds].find((feed) => feed.owns(subscription)) ?? new Feed(this.#feeds);
  }

  async close() {
    if (!this.#end.signal.aborted) {
      const over = new Error("this sidecar was closed");
      this.#end.abort(over);
      this.#ready.reject(over);
      this.#enter({ phase: "ended" });
      for (const feed of this.#feeds) feed.end(null);
    }
    await this.#process?.close();
  }

  async #launch() {
    const sidecar = this.#spawn((params, send) => this.#initialize(params, send));
    if (this.#process) this.#offset += NUMBERS_PER_PROCESS;
    this.#process = sidecar;
    const follow = (feed) => feed.follow(sidecar, this.#offset);
    try {
      await this.#providers.restore(sidecar);
      const errors = await Promise.all([...this.#feeds].filter((feed) => feed.knowsFilter).map(follow));
      if (errors.some(Boolean)) throw errors.find(Boolean);
      await this.#prepare(sidecar);
      this.#end.signal.throwIfAborted();
    } catch (error) {
      await sidecar.close();
      throw error;
    }
    // A feed may continue a subscription that `prepare` has just created.
    for (const feed of this.#feeds) follow(feed).then(() => feed.release());
    this.#ready.resolve(sidecar);
    this.#enter({ phase: "running", pid: this.pid, run: this.run() });
  }

  async #initialize(params, send) {
    const started = await this.#settings.initialize(params, send).catch((error) => {
      // Such a sidecar does not start, and so does not tell its version.
      if (error.kind === "invalid_params" && error.details.path === "unanswered") return null;
      throw error;
    });
    const { refusalOf, tooOld } = await import("./version.mjs");
    const refusal = started ? refusalOf(started.version) : tooOld("before 0.12.0");
    if (refusal) throw new SidecarTooOld(refusal);
    return started;
  }

  #enter(state) {
    this.state = state;
    for (const listener of this.onState) listener();
  }

  async #keep() {
    const { signal } = this.#end;
    for (let pauseMs = this.#firstPauseMs; ; ) {
      const begin = performance.now();
      const exit = await this.#process.exited;
      if (signal.aborted) return;
      this.#ready = gate();
      if (performance.now() - begin >= GOOD_LIFE_MS) pauseMs = this.#firstPauseMs;
      let reason = new Error(`kukuri-sidecar ended with ${exit.signal ?? `code ${exit.code}`}`);
      while (reason) {
        const failure = { kind: "sidecar_ended", message: reason.message, retryable: true, details: {} };
        this.#enter({ phase: "waiting", reason: failure, retry_at_ms: Date.now() + pauseMs });
        this.#onDown?.(reason, pauseMs);
        await runtime.sleep(pauseMs, null, { signal }).catch(() => {});
        if (signal.aborted) return;
        pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS);
        reason = await this.#launch().then(
          () => null,
          (error) => error,
        );
        if (signal.aborted) return;
        if (["profile_locked", "sidecar_too_old"].includes(reason?.kind)) return this.#giveUp(reason);
      }
    }
  }

  /** Every further process would be the same program with the same key, and fail in the same way. */
  #giveUp(error) {
    const { kind, message, retryable } = error;
    const { data_dir: _, ...details } = error.details ?? {}; // Pages see the state.
    this.#failure = error;
    this.#ready.reject(error);
    this.#enter({ phase: "failed", reason: { kind, message, retryable, details } });
    for (const feed of this.#feeds) feed.end(error);
    this.#onDown?.(error, Infinity);
  }
}

/** A promise with its ends; nobody has to wait for it. */
function gate() {
  let resolve, reject;
  const promise = new Promise((...ends) => ([resolve, reject] = ends));
  promise.catch(() => {});
  return { promise, resolve, reject };
}

/** What `promise` brings, or the reason of `signal` when that comes first. */
async function unless(signal, promise) {
  signal.throwIfAborted();
  let abort;
  const aborted = new Promise((_, reject) => {
    abort = () => reject(signal.reason);
    signal.addEventListener("abort", abort, { once: true });
  });
  try {
    return await Promise.race([promise, aborted]);
  } finally {
    signal.removeEventListener("abort", abort);
  }
}

module.exports = { KeptSidecar, ON_ANSWER, STORAGE_ERROR };
