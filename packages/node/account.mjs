/** A person's devices, settings and name. The rules are the sidecar's (docs/reference/accounts.md). No secret is kept here. */
import { Backlog } from "./backlog.mjs";
import { Checks } from "./checks.mjs";
import { checkedName, NAME_KEY, nameEntry, nameIn } from "./lasting_names.mjs";
import { notesIn, previewIn } from "./notes.mjs";
import { checkOptions } from "./options.mjs";
import { State } from "./state.mjs";
import { warnOfNotes } from "./warnings.mjs";

/** @import { AccountInfo, FetchProgress } from "./rooms.d.cts" */
/** @import { LastingNames } from "./lasting_names.mjs" */
/**
 * @typedef {object} Node
 * @property {(method: string, params?: object, options?: { signal?: AbortSignal }) => Promise<any>} call
 * @property {() => string} id
 * @property {() => Promise<number>} run
 * @property {(error: unknown) => boolean} isDeath
 * @property {() => LastingNames[]} names those of the open rooms
 * @property {() => Promise<unknown>} stored waits a moment for the writes that have not reached the sidecar
 * @property {(leave: () => Promise<any>) => Promise<any>} leaveGroups runs a call that leaves groups, and ends their rooms
 */

const NO_SETTINGS = "settings and the name need an account: call account.create or account.join, and wait until its standing is active";
const ignore = () => {};

/** Follows the account for one node. It asks the sidecar nothing until somebody wants to know. */
export class AccountView {
  /** The topic id of the settings. @type {string | null} */
  store = null;
  /** What only the node may call of `settings`. @type {any} */
  state;
  /** A listener for each running fetch. @type {Set<(event: any) => void>} */
  fetches = new Set();
  /** @type {AccountInfo | null} */
  #info = null;
  #isWanted = false;
  /** Each listener with what it was last told. @type {Map<(info: AccountInfo) => void, string>} */
  #listeners = new Map();
  /** @type {Promise<unknown>} */
  #reading = Promise.resolve();
  #node;

  /** @param {Node} node */
  constructor(node) {
    this.#node = node;
    const silent = { emit: ignore, hears: () => false };
    this.backlog = new Backlog();
    this.settings = new State(
      { ...node, openTopic: () => null, inTopic: this.#inStore.bind(this) },
      { ...silent, checks: new Checks(silent), names: this, backlog: this.backlog, person: ignore, maxPayloadBytes: Infinity, attach: (/** @type {unknown} */ state) => (this.state = state) },
    );
  }

  /** One read at a time, so that an older answer cannot replace a newer one. */
  read() {
    this.#isWanted = true;
    const read = this.#reading.then(() => this.#read());
    this.#reading = read.catch(ignore);
    return read;
  }

  /** A read fails when the process has ended, and the next one is asked again. */
  async refresh() {
    if (this.#isWanted) await this.read().catch(ignore);
  }

  /** Any key of the settings may have changed, and so may the name. */
  reload() {
    return this.refresh();
  }

  /** The settings call this when the account's name was written. */
  follow() {
    return this.refresh();
  }

  async name() {
    return (this.#info ?? (await this.read())).name;
  }

  /** @param {(info: AccountInfo) => void} listener */
  on(listener) {
    this.#listeners.set(listener, "");
    this.read().catch(ignore);
    return () => void this.#listeners.delete(listener);
  }

  async #read() {
    const { call, id, names } = this.#node;
    const told = await call("account.get");
    if (this.store && told.store !== this.store) this.state.reload();
    this.store = told.store; // From now on its events count, as one may overtake the name's answer.
    const name = told.store ? nameIn(await call("state.get", { topic_id: told.store, key: NAME_KEY, partial: true })) : null;
    const before = this.#info?.name ?? null;
    const info = (this.#info = infoOf(told, name, id()));
    if (name && name !== before) for (const one of names()) void one.adopt(before);
    const text = JSON.stringify(info);
    for (const [listener, last] of this.#listeners) {
      this.#listeners.set(listener, text);
      if (text !== last) queueMicrotask(() => listener(info));
    }
    return info;
  }

  /** @param {string} method @param {object} params @param {{ signal?: AbortSignal }} [options] */
  async #inStore(method, params, options) {
    if (!this.store) await this.read();
    if (!this.store) throw new Error(NO_SETTINGS);
    return await this.#node.call(method, { topic_id: this.store, ...params }, options);
  }
}

/** @param {import("./schema.d.cts").AccountResult} told @param {string | null} name @param {string} ownId @returns {AccountInfo} */
function infoOf({ standing, unlocked, note, notes, devices, keepers, rooms }, name, ownId) {
  return {
    standing,
    unlocked,
    name,
    note,
    notes,
    devices: devices.map(({ endpoint_id: id, standing, name, linked_ms: linkedMs }) => ({ id, standing, own: id === ownId, name, linkedMs })),
    keepers,
    rooms: rooms.map(({ topic_id: id, left_by: leftBy, ...rest }) => ({ id, leftBy, ...rest })),
  };
}

/** `node.account`. Types are in rooms.d.cts. */
export class Account {
  #node;
  #view;

  /** @param {Node} node @param {AccountView} view */
  constructor(node, view) {
    this.#node = node;
    this.#view = view;
    this.settings = view.settings;
  }

  get() {
    return this.#view.read();
  }

  /** @param {{ privateMessages?: boolean, name?: string, withNotes?: boolean }} options */
  async create(options = {}) {
    checkOptions("account.create", options, ["privateMessages", "name", "withNotes"]);
    const told = await this.#change("create", { private_messages: options.privateMessages, name: options.name });
    if (options.withNotes) return { recovery: told.recovery, ...notesIn(told) };
    warnOfNotes(notesIn(told));
    return told.recovery;
  }

  /** @param {string} recovery */
  async unlock(recovery) {
    await this.#change("unlock", { recovery });
  }

  async lock() {
    await this.#change("lock", {});
  }

  /** @param {{ role?: "device" | "keeper", name?: string }} options */
  async link(options = {}) {
    checkOptions("account.link", options, ["role", "name"]);
    return (await this.#change("link", options)).link;
  }

  /** @param {string} secret @param {{ peers?: string[], privateMessages?: boolean, name?: string, sameDevice?: boolean }} options */
  async join(secret, options = {}) {
    checkOptions("account.join", options, ["peers", "privateMessages", "name", "sameDevice"]);
    await this.#change("join", { secret, bootstrap: options.peers, private_messages: options.privateMessages, name: options.name, same_device: options.sameDevice });
  }

  /** @param {string} id @param {{ onProgress?: (progress: FetchProgress) => void, signal?: AbortSignal }} options */
  async fetch(id, options = {}) {
    checkOptions("account.fetch", options, ["onProgress", "signal"]);
    const { onProgress, signal } = options;
    /** @param {import("./schema.d.cts").AccountFetchingEvent} event */
    const hear = ({ endpoint_id, rooms_done: roomsDone, rooms, files_done: filesDone, files }) => {
      if (endpoint_id === id) onProgress?.({ roomsDone, rooms, filesDone, files });
    };
    this.#view.fetches.add(hear);
    try {
      /** @type {import("./schema.d.cts").AccountFetchResult} */
      const result = await this.#node.call("account.fetch", { endpoint_id: id }, signal && { signal });
      return { ...result, unreadable: result.unreadable.map(({ topic_id: roomId, ticket, name, rest }) => ({ roomId, ticket, name, rest })) };
    } finally {
      this.#view.fetches.delete(hear);
    }
  }

  /** @param {string} id @param {{ without?: string[], removeFiles?: boolean }} options */
  async finishMove(id, options = {}) {
    checkOptions("account.finishMove", options, ["without", "removeFiles"]);
    const params = { endpoint_id: id, without: options.without, remove_blobs: options.removeFiles };
    const result = await this.#node.leaveGroups(() => this.#call("finish_move", params));
    await this.#view.refresh();
    return result;
  }

  /** @param {string} id */
  async previewFinishMove(id) {
    await this.#node.stored();
    return await this.#preview("finish_move", { endpoint_id: id });
  }

  /** @param {string} id @param {unknown} [options] */
  async remove(id, options) {
    checkOptions("account.remove", options, []); // A `dryRun` must not remove the device.
    return await this.#change("remove", { endpoint_id: id });
  }

  /** @param {string} id */
  async previewRemove(id) {
    return await this.#preview("remove", { endpoint_id: id });
  }

  /** @param {string} id @param {{ sameDevice?: boolean }} options */
  async addRoom(id, options = {}) {
    checkOptions("account.addRoom", options, ["sameDevice"]);
    await this.#change("add", { topic_id: id, same_device: options.sameDevice });
  }

  /** @param {string} id */
  async forgetRoom(id) {
    await this.#change("forget", { topic_id: id });
  }

  /** @param {string} id */
  async release(id) {
    await this.#change("add", { endpoint_id: id });
  }

  /** @param {{ discard?: boolean }} options */
  async leave(options = {}) {
    checkOptions("account.leave", options, ["discard"]);
    const left = notesIn(await this.#change("leave", { discard: options.discard }));
    warnOfNotes(left);
    return left;
  }

  async previewLeave() {
    return previewIn(await this.#preview("leave", {}));
  }

  /** @param {string | null} typed */
  async setName(typed) {
    const name = checkedName(typed);
    const { name: before } = await this.get();
    await this.#view.state.write([nameEntry(NAME_KEY, name)]);
    await Promise.all(this.#node.names().map((one) => one.replace(before, name)));
    await this.#view.refresh();
  }

  /** The answer can overtake the event, and the caller expects to see its own change. @param {string} verb @param {object} params */
  async #change(verb, params) {
    const result = await this.#call(verb, params);
    await this.#view.refresh();
    return result;
  }

  /** @param {string} verb @param {object} params */
  #preview(verb, params) {
    return this.#call(verb, { ...params, dry_run: true });
  }

  /** @param {string} verb @param {object} params */
  #call(verb, params) {
    return this.#node.call(`account.${verb}`, params);
  }
}
