/** Checks a room's messages and state against the application's schemas (docs/guides/checked-values.md). */
import { personOf } from "./group.mjs";
import { hotUpdates, reloadIfUpdated } from "./page/hot_update.mjs";
import { decode, isTable } from "./payload.mjs";
import { warn } from "./warnings.mjs";

/** @import { RoomEntry, RoomMessage, RoomSignal, StandardSchema } from "./rooms.d.cts" */
/** @typedef {{ messages?: StandardSchema, state?: ByPrefix, signals?: ByPrefix }} Schemas */
/** @typedef {[prefix: string, schema: StandardSchema][]} ByPrefix */
/** @typedef {{ key: string, value: unknown, reason: string }} Refusal */

export const MAX_REPORTED = 10_000;
const USAGE = 'schema is { messages, state, signals }, each a Standard Schema such as one of Zod; state and signals may be { "prefix/": schema }';
const UNHEARD = 'a value does not fit the room\'s schema, and is left out: room.on("invalid") tells which and why';

/** @param {any} value */
const isSchema = (value) => typeof value?.["~standard"]?.validate === "function";
/** @param {any} value */
const holdsSchemas = (value) => isTable(value) && !isSchema(value);

/**
 * Reads the option `schema`. A misspelt one must not leave the room unchecked.
 * @param {any} option
 * @returns {Schemas}
 */
export function schemasOf(option) {
  if (option === undefined || option === null) return {};
  const { messages, state, signals, ...others } = option;
  const keyed = { state: byPrefix(state), signals: byPrefix(signals) };
  const all = [...(messages === undefined ? [] : [messages]), ...[...(keyed.state ?? []), ...(keyed.signals ?? [])].map(([, schema]) => schema)];
  if (!holdsSchemas(option) || Object.keys(others).length > 0 || !all.every(isSchema)) throw new TypeError(USAGE);
  return { messages, ...keyed };
}

/** Puts the longest prefix first. @param {any} given @returns {ByPrefix | undefined} */
function byPrefix(given) {
  if (given === undefined) return undefined;
  return holdsSchemas(given) ? Object.entries(given).sort(([one], [other]) => other.length - one.length) : [["", given]];
}

/** @param {ByPrefix} one @param {ByPrefix} other */
function differ(one = [], other = []) {
  return one.length !== other.length || one.some(([prefix, schema], at) => prefix !== other[at][0] || schema !== other[at][1]);
}

export class Checks {
  /** @type {Schemas} */
  #schemas = {};
  #updates = hotUpdates();
  #reported = new Set();
  /** @type {WeakMap<RoomEntry, Refusal>} */
  #refusals = new WeakMap();
  #hasWarned = false;
  #room;

  /** @param {{ emit(name: string, value: unknown): void, hears(name: string): boolean }} room */
  constructor(room) {
    this.#room = room;
  }

  get checksMessages() {
    return Boolean(this.#schemas.messages);
  }

  /**
   * Takes the schemas of a join, and returns whether those of the state have changed.
   * @param {Schemas} schemas
   */
  use({ messages = this.#schemas.messages, state = this.#schemas.state, signals = this.#schemas.signals }) {
    const isNewState = differ(this.#schemas.state, state);
    if (isNewState || differ(this.#schemas.signals, signals) || messages !== this.#schemas.messages) reloadIfUpdated(this.#updates); // The stores hold the old schema's output.
    this.#schemas = { messages, state, signals };
    return isNewState;
  }

  /**
   * Throws if the others would leave out this message, or this value of `key`.
   * @param {Uint8Array} payload
   * @param {string} [key]
   */
  require(payload, key) {
    return key === undefined ? requireFit(this.#schemas.messages, payload, "the message") : requireFit(this.#schemaOf(key), payload, `the value of "${key}"`);
  }

  /** @param {Uint8Array} payload @param {string | null} key */
  requireSignal(payload, key) {
    return requireFit(this.#signalSchemaOf(key), payload, "the signal");
  }

  /**
   * Returns the signal with the schema's output, or null. A member's invalid signals are reported once for each key.
   * @param {RoomSignal} signal
   */
  async signal(signal) {
    const { key, author } = signal;
    const schema = this.#signalSchemaOf(key);
    if (!schema) return signal;
    const { value: data, issues } = await validate(schema, signal.data);
    if (!issues) return { ...signal, data };
    this.#report(`signal ${author} ${key ?? ""}`, signal, { signal: true, ...(key !== null && { key }), value: signal.data, reason: reasonOf(issues) });
    return null;
  }

  /** @param {string | null} key */
  #signalSchemaOf(key) {
    return this.#schemas.signals?.find(([prefix]) => (key ?? "").startsWith(prefix))?.[1];
  }

  /**
   * Returns the message with the schema's output, or null.
   * @param {RoomMessage} message
   */
  async message(message) {
    if (!this.#schemas.messages) return message;
    const { value: data, issues } = await validate(this.#schemas.messages, message.data);
    if (!issues) return { ...message, data };
    // The listeners have not asked for private messages, and a reason may quote the value.
    const what = message.toPerson ? { value: undefined, reason: "a private message does not fit the schema" } : { value: message.data, reason: reasonOf(issues) };
    this.#report(message.id, message, { id: message.id, ...what });
    return null;
  }

  /**
   * Returns a reader of messages that skips the invalid ones.
   * @param {{ next(): Promise<IteratorResult<RoomMessage>> }} reader
   * @param {(message: RoomMessage) => void} [onInvalid]
   */
  reader(reader, onInvalid) {
    const next = async () => {
      for (;;) {
        const read = await reader.next();
        if (read.done || !this.#schemas.messages) return read;
        const value = await this.message(read.value);
        if (value) return { value, done: false };
        onInvalid?.(read.value);
      }
    };
    return { next };
  }

  /**
   * Returns the entries with the schemas' output. An invalid one has no value, like a deleted one.
   * @param {RoomEntry[]} entries
   */
  async entries(entries) {
    return this.#schemas.state ? await Promise.all(entries.map((entry) => this.#entry(entry))) : entries;
  }

  /** Tells an invalid result of `entries` from a deleted one. @param {RoomEntry} entry */
  refusalOf(entry) {
    return this.#refusals.get(entry);
  }

  /**
   * Returns the entries with the schemas' output, or null if one is invalid or its schema is asynchronous.
   * @param {RoomEntry[]} entries
   */
  entriesNow(entries) {
    const checked = [];
    try {
      for (const entry of entries) {
        const schema = entry.value !== undefined && this.#schemaOf(entry.key);
        /** @type {any} */
        const result = schema ? schema["~standard"].validate(entry.value) : entry;
        result.then?.(null, () => {});
        if (result.then || result.issues) return null;
        checked.push({ ...entry, value: result.value });
      }
    } catch {
      return null; // The write's own check reports it.
    }
    return checked;
  }

  /** @param {RoomEntry} entry */
  async #entry(entry) {
    const { key, author, time } = entry;
    const schema = entry.value !== undefined && this.#schemaOf(key);
    if (!schema) return entry;
    const { value, issues } = await validate(schema, entry.value);
    if (!issues) return { ...entry, value };
    const [hidden, refusal] = [{ ...entry, value: undefined }, { key, value: entry.value, reason: reasonOf(issues) }];
    this.#report(`${author} ${time} ${key}`, entry, refusal);
    this.#refusals.set(hidden, refusal);
    return hidden;
  }

  /** @param {string} key */
  #schemaOf(key) {
    const anybodys = key.replace(/^~[0-9a-f]{64}\//, "~/");
    return this.#schemas.state?.find(([prefix]) => key.startsWith(prefix) || anybodys.startsWith(prefix))?.[1];
  }

  /**
   * Every loop and watch comes across the same value, but the listeners hear of it once.
   * @param {string} name
   * @param {{ author: string, person?: string }} from
   * @param {object} what
   */
  #report(name, { author, person }, what) {
    if (!this.#room.hears("invalid")) {
      if (!this.#hasWarned) warn(UNHEARD);
      this.#hasWarned = true;
    } else if (!this.#reported.has(name)) {
      this.#reported.add(name);
      if (this.#reported.size > MAX_REPORTED) this.#reported.delete(this.#reported.values().next().value);
      this.#room.emit("invalid", { ...what, author, ...personOf({ person }) });
    }
  }
}

/** @param {StandardSchema | undefined} schema @param {Uint8Array} payload @param {string} what */
async function requireFit(schema, payload, what) {
  const { issues } = schema ? await validate(schema, decode(payload)) : {};
  if (issues) throw Object.assign(new TypeError(`${what} does not fit the room's schema: ${reasonOf(issues)}`), { issues });
}

/**
 * A schema that throws on a member's value must not end the loops.
 * @param {StandardSchema} schema
 * @param {unknown} value
 * @returns {Promise<{ value?: unknown, issues?: readonly any[] }>}
 */
async function validate(schema, value) {
  try {
    return await schema["~standard"].validate(value);
  } catch (error) {
    return { issues: [{ message: String(error) }] };
  }
}

/** @param {readonly { message: string, path?: any[] }[]} issues */
function reasonOf([first]) {
  const path = Array.from(first?.path ?? [], (step) => String(step?.key ?? step)).join(".");
  return `${path && `${path}: `}${first?.message ?? "invalid"}`;
}
