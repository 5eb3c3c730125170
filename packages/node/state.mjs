/** A room's shared state: a map that all members write. Types are in rooms.d.cts. */
import { copyOf } from "./copies.mjs";
import { personOf } from "./group.mjs";
import { FOLLOW, NAMED } from "./inside.mjs";
import { isNameKey, nameIn } from "./lasting_names.mjs";
import { checkOptions } from "./options.mjs";
import { decode, encode, fromBase64, isTable, toBase64 } from "./payload.mjs";
import { iterate } from "./reader.mjs";
import { warn } from "./warnings.mjs";
import { prefixScope, Watch } from "./watch.mjs";
import { Writes } from "./writes.mjs";

const PAGE_ENTRIES = 1000; // as many as `state.list` gives
const DELETED = Symbol("deleted");
const FULL = "this member cannot hold all of a room's shared state: join with a larger `state: { maxBytes }`";

/** Returns the `state` of `topic.join` for the option `state`. */
export function stateParams(option) {
  if (option === true) return {};
  const { maxBytes, ...others } = option;
  if (typeof option !== "object" || Object.keys(others).length > 0) throw new TypeError("state must be true or { maxBytes }");
  return maxBytes === undefined ? {} : { max_bytes: maxBytes };
}

export class State {
  #node;
  #room;
  #watches = new Set();
  #withInvalid = new WeakSet(); // the watches that get invalid entries
  #awaitingWhole = new WeakSet(); // and those that get a view when the state stops being partial
  #screens = new Set();
  #writes;
  #isFull = false;
  #isPartial = false;
  #end = null;

  /** `room` has `emit`, `hears`, `person`, `checks`, `names`, `backlog`, `isKeeper`, `maxPayloadBytes` and `attach`, which takes what only the room may call. */
  constructor(node, room) {
    this.#node = node;
    this.#room = room;
    this.#writes = new Writes(node);
    room.attach({
      hear: (event, run) => this.#hear(event, run),
      get: (key, withHidden) => this.#get(key, true, undefined, withHidden),
      write: (entries) => this.#write("state.set", { entries }),
      reload: () => this.#watches.forEach((watch) => watch.reload()),
      stopped: () => this.#watches.forEach((watch) => watch.stopped()),
      end: (error) => {
        this.#end ??= { error };
        for (const watch of this.#watches) watch.end(error);
      },
    });
  }

  get mine() {
    return `~${this.#room.person() ?? this.#node.id()}/`;
  }

  get full() {
    return this.#isFull;
  }

  async set(key, value, options) {
    checkOptions("set", options, []);
    await this.#set([[checked(key), value]], ([entry]) => entry);
  }

  async setMany(changes, options) {
    checkOptions("setMany", options, []);
    if (typeof changes !== "object" || !(isTable(changes) || changes?.[Symbol.iterator])) throw new TypeError("setMany takes an object, a Map or pairs");
    const pairs = Array.from(Symbol.iterator in changes ? changes : Object.entries(changes), (pair) => {
      if (!Array.isArray(pair) || pair.length !== 2) throw new TypeError("setMany takes pairs of a key and a value");
      return [checked(pair[0]), pair[1] === undefined ? DELETED : pair[1]];
    });
    const { note } = pairs.length > 0 ? await this.#set(pairs, (entries) => ({ entries })) : {};
    if (note) warn(note);
  }

  async delete(key, options) {
    checkOptions("delete", options, []);
    await this.#shown([[key, null]], this.#write("state.delete", { key: checked(key) }));
  }

  async get(key, options = {}) {
    return (await this.#read("get", key, options))?.value;
  }

  entry(key, options = {}) {
    return this.#read("entry", key, options);
  }

  async #read(what, key, options) {
    checkOptions(what, options, ["partial", "signal"]);
    const [entry] = await this.#entries([await this.#get(key, options.partial, options.signal)]);
    const refusal = entry && this.#room.checks.refusalOf(entry);
    if (refusal) throw this.#invalid(refusal);
    return entry?.value === undefined ? undefined : entry;
  }

  /** The sidecar knows no schema, so this error has none of its codes. */
  #invalid(details) {
    const message = `the value of "${details.key}" does not fit the room's schema (${details.reason}): a newer app may have written it, so do not replace it with a default`;
    return this.#node.errorOf("state.get", { code: 0, kind: "invalid", message, retryable: false, details });
  }

  /** An invalid entry gets `error`, and the value null, so that a watch keeps it. */
  #marked(entries) {
    return entries.map((entry) => {
      const refusal = this.#room.checks.refusalOf(entry);
      return refusal ? { ...entry, value: null, error: this.#invalid(refusal) } : entry;
    });
  }

  async list(options = {}) {
    checkOptions("list", options, ["prefix", "limit", "after", "reverse", "partial", "signal"]);
    const { prefix = "", limit = Infinity, reverse = false, signal } = options;
    if (!(limit >= 1) || Math.floor(limit) !== limit) throw new TypeError("limit must be a whole number of entries, at least 1");
    const entries = [];
    let { after = null, partial = false } = options;
    do {
      const page = await this.#page({ prefix: checked(prefix), after, reverse, partial, limit: Math.min(PAGE_ENTRIES, limit - entries.length) }, signal);
      entries.push(...page.entries);
      [after, partial] = [page.next, true]; // The first page has done the waiting.
    } while (after !== null && entries.length < limit);
    return entries;
  }

  watch(options = {}) {
    checkOptions("watch", options, ["prefix", "signal", "frozen"]);
    const { prefix = "", signal, frozen = false } = options;
    return iterate(...this.#watch(prefixScope(checked(prefix), (params) => this.#page({ ...params, partial: true })), { frozen }, signal));
  }

  /** See `follow` in unseen.mjs. */
  [FOLLOW]({ scopeOf, signal, screen, patient, withInvalid, ...form }) {
    const scope = scopeOf((params) => patient(() => this.#page({ ...params, prefix: checked(params.prefix), partial: true }, undefined, withInvalid)));
    const [watch] = this.#watch(scope, form, signal, { run: () => patient(this.#node.run), isDeath: this.#node.isDeath });
    if (withInvalid) this.#withInvalid.add(watch);
    if (screen) this.#awaitingWhole.add(watch);
    if (screen && !signal.aborted) this.#screens.add(screen);
    signal.addEventListener("abort", () => this.#screens.delete(screen));
    const write = async (changes) => {
      const { version, note } = await this.#set(changes.map(({ key, value = DELETED }) => [checked(key), value]), (entries) => ({ entries }));
      if (note) warn(note);
      return version;
    };
    return { watch, write, isDeath: this.#node.isDeath, isPartial: () => this.#isPartial };
  }

  #watch(scope, form, signal, node = this.#node) {
    const watch = new Watch(node, scope, form);
    const close = () => {
      signal?.removeEventListener("abort", close);
      this.#watches.delete(watch);
      watch.close();
    };
    this.#watches.add(watch);
    signal?.addEventListener("abort", close);
    if (signal?.aborted) close();
    if (this.#end) watch.end(this.#end.error);
    return [watch, close];
  }

  async #get(key, partial = false, signal = undefined, withHidden = false) {
    await this.#writes.ended;
    return await this.#call("state.get", { key: checked(key), partial, ...(withHidden && { with_hidden: true }) }, signal);
  }

  async #set(pairs, paramsOf) {
    try {
      const payloads = pairs.map(([key, value]) => [key, value === DELETED ? null : encode(value, `the value of "${key}"`)]);
      const entries = payloads.map(([key, payload]) => ({ key, value_b64: payload && toBase64(payload) }));
      const check = () => Promise.all(payloads.map(([key, payload]) => payload && this.#room.checks.require(payload, key)));
      return await this.#shown(payloads, this.#write("state.set", paramsOf(entries), check));
    } catch (error) {
      for (const watch of this.#watches) watch.undoEdits();
      for (const screen of this.#screens) screen.redraw();
      throw error;
    }
  }

  /** Shows a write in the stores. All have it before any subscriber is told, so none sees half of it. */
  #shown(payloads, answer) {
    if (this.#screens.size === 0) return answer;
    const by = { author: this.#node.id(), ...personOf({ person: this.#room.person() }), time: Date.now(), own: true };
    const written = payloads.filter(([key]) => !isNameKey(key)).map(([key, payload]) => ({ key, value: payload ? decode(payload) : undefined, ...by }));
    const entries = this.#room.checks.entriesNow(written);
    if (entries) for (const run of [...this.#screens].flatMap((screen) => screen.add(entries, answer))) run.tell();
    return answer;
  }

  #write(method, params, check) {
    return this.#explained(params, this.#room.backlog.add(this.#writes.add(method, params, check)));
  }

  async #page(params, signal, withInvalid = false) {
    await this.#writes.ended;
    const page = await this.#call("state.list", params, signal);
    this.#isPartial = page.partial ?? false;
    this.#setFull(page.full);
    const entries = await this.#entries(page.entries);
    return { ...page, entries: (withInvalid ? this.#marked(entries) : entries).filter(({ value }) => value !== undefined) };
  }

  #call(method, params, signal) {
    return this.#explained(params, this.#node.inTopic(method, params, signal && { signal }));
  }

  async #explained(params, answer) {
    try {
      return await answer;
    } catch (error) {
      if (error.kind === "mode_mismatch" && !this.#room.isKeeper) error.message += "; join the room with { state: true }";
      // A request that is too large to be read is refused with the limit of all topics.
      if (error.kind === "message_too_large" && params.key) error.details.limit = Math.min(error.details.limit, this.#room.maxPayloadBytes);
      throw error;
    }
  }

  async #hear(event, run) {
    if (event.type === "state.synced") {
      this.#isPartial = event.partial ?? false;
      for (const watch of this.#watches) if (!event.partial && this.#awaitingWhole.has(watch)) watch.hearWhole(run);
      void this.#room.names.refresh();
      return this.#setFull(event.full);
    }
    const named = event.entries.filter(({ key }) => isNameKey(key));
    if (event.entries.length === 0) void this.#room.names.reload(); // Any key may have changed, as after a hiding.
    if (named.length > 0) void this.#room.names.follow(named.map((one) => [one.key, nameIn(one)]));
    for (const { key } of named) if (key.startsWith("~")) this.#room.emit(NAMED, key.slice(1, key.indexOf("/")));
    if (this.#watches.size === 0 && !this.#room.hears("state")) return;
    const entries = await this.#entries(event.entries);
    for (const watch of this.#watches) watch.hear(run, event.version, this.#withInvalid.has(watch) ? this.#marked(entries) : entries);
    if (entries.length > 0) this.#room.emit("state", { entries }, copyOf);
  }

  #setFull(isFull) {
    if (isFull === this.#isFull) return;
    this.#isFull = isFull;
    if (isFull && !this.#room.hears("full")) warn(FULL);
    this.#room.emit("full", isFull);
  }

  #entries(told) {
    return this.#room.checks.entries(told.filter(({ key }) => !isNameKey(key)).map((one) => this.#entry(one)));
  }

  #entry({ key, value_b64, author, person, time_ms }) {
    const value = value_b64 === null ? undefined : decode(fromBase64(value_b64));
    return { key, value, author, ...personOf({ person }), time: time_ms, own: author === this.#node.id() };
  }
}

/** The sidecar cannot read a request with half a surrogate pair, which would fail the other open calls too. */
function checked(key) {
  if (typeof key !== "string" || /\p{Surrogate}/u.test(key)) throw new TypeError("a key or prefix must be well-formed text");
  return key;
}
