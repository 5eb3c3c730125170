/** Keeps a Yjs document in a room, and it and its awareness equal among the members. README.md has the protocol. */
import { equalFlat } from "lib0/array";
import { toHexString } from "lib0/buffer";
import * as decoding from "lib0/decoding";
import * as encoding from "lib0/encoding";
import { ObservableV2 } from "lib0/observable";
import { applyAwarenessUpdate, Awareness, encodeAwarenessUpdate, removeAwarenessStates } from "y-protocols/awareness";
import * as Y from "yjs";

const [UPDATE, ASK, ASK_BACK, AWARENESS] = [0, 1, 2, 3];
const PART_BYTES = 200_000; // below the 256 KiB of a room's message
const TICKET_BYTES = 2048; // more than the longest ticket of a file
const MAX_PARTS = 255;
const RETRY_MS = 1000;
const LIVE_BYTES = 8192; // A larger update travels only in the state where it can, or all who hear it might save a copy.
const SIGNAL_BYTES = 1024; // as many as a signal holds
const AWARENESS_MS = 30; // the pause between two awareness updates

const PREFIX = "yjs/";
const KEY = /^(?<name>yjs\/[0-9a-f]+)(?:\/(?<index>\d+)\/(?<count>\d+))?$/; // a tail, or a part of a segment
const TAIL_BYTES = 8192; // Each save sends the tail again, and each tail ends as a deleted key of about 300 bytes.
const SEGMENT_BYTES = 64_000; // so that several that overlap can be replaced in one write
const WRITE_KEYS = 256; // as many as one write takes
const SAVE_MS = 250;
const AUTHOR_MS = 2000; // how long the author of an update has to save it, before the others do
const CATCH_UP_MS = 10_000;

export class RoomProvider extends ObservableV2 {
  /** Whether the document has caught up with a member or a keeper. The events `sync` and `synced` tell of a change. */
  synced = false;
  #room;
  #doc;
  #store;
  #messages;
  #stops;
  #onError;
  #met = new Set();
  #editors = new Map(); // member that runs a provider → whether it follows the state
  #parts = new Map(); // author → whether it is for all → the parts of a message so far
  #clients = new Map(); // author → its awareness clients
  #applying = null; // the author whose awareness is being applied
  #unsent = [];
  #retry;
  #ownAwareness;
  #destroyed;
  #ruling = null;

  constructor(room, doc, { awareness, onError = console.error, warnOfSubdocs = true } = {}) {
    super();
    awareness ??= this.#ownAwareness = new Awareness(doc);
    this.#room = room;
    this.#doc = doc;
    this.#onError = onError;
    this.awareness = awareness;
    doc.on("update", this.#onUpdate);
    awareness.on("update", this.#onAwareness);
    if (warnOfSubdocs && doc.subdocs.size > 0) this.#onSubdocs();
    else if (warnOfSubdocs) doc.on("subdocs", this.#onSubdocs);
    // What only the state has brought is missing at members that do not read it, and what it has refused at those that do.
    const onNews = () => this.#meetSoon();
    const onFailure = (error) => (this.#meetSoon(), onError(error));
    this.#store = new Store(room, doc, { origin: this, onError: onFailure, onNews, onSynced: () => this.#setSynced(true) });
    this.loaded = this.#store.open();
    this.#stops = [
      room.on("signal", (signal) => this.#hearSignal(signal)),
      room.on("gap", () => this.#meetAgain()),
      room.on("rejoin", () => this.#store.open().then(() => this.#meetAgain())),
    ];
    if ("ruling" in room) this.#stops.push(room.on("people", () => this.#followRuling()));
    this.#messages = room.messages({ past: true });
    this.#read().catch(onError);
  }

  /** Whether edits are being saved in the room's state; false until `loaded`. */
  get isKept() {
    return this.#store.isKept;
  }

  /** Resolves when the document, as it is now, survives a kill. Rejects if it cannot be kept. */
  flush() {
    return this.#store.flush();
  }

  /** Disconnects at once, and resolves when the last edits are saved or `onError` has been told. */
  destroy() {
    if (this.#stops.length === 0) return this.#destroyed;
    this.#doc.off("subdocs", this.#onSubdocs);
    this.#doc.off("update", this.#onUpdate);
    this.awareness.off("update", this.#onAwareness);
    for (const stop of this.#stops.splice(0)) stop();
    clearTimeout(this.#retry);
    void this.#messages.return();
    const others = [...this.#clients.values()].flatMap((clients) => [...clients]);
    removeAwarenessStates(this.awareness, others.filter((client) => client !== this.#doc.clientID), this);
    // Its timer would keep Node running. It is not destroyed, as the app may pass it to another provider.
    this.#ownAwareness?._checkInterval?.unref?.();
    const goodbye = this.#announce(encodeAwarenessUpdate(this.awareness, [this.#doc.clientID], new Map()));
    this.#destroyed = Promise.all([goodbye, this.#sendUnsent(), this.#store.close()]).then(() => {});
    this.#setSynced(false);
    super.destroy();
    return this.#destroyed;
  }

  #setSynced(synced) {
    if (synced === this.synced || (synced && this.#stops.length === 0)) return;
    this.synced = synced;
    try {
      for (const name of ["synced", "sync"]) this.emit(name, [synced]);
    } catch (error) {
      this.#onError(error); // from a listener
    }
  }

  /** Yjs cannot take a refused edit back, and later ones build on it, so it is passed on once writing is allowed again. */
  #followRuling() {
    const isLifted = this.#ruling && !this.#room.ruling;
    this.#ruling = this.#room.ruling;
    if (isLifted) void this.#store.open().then(() => this.#meetAgain());
  }

  #onSubdocs = () => {
    this.#doc.off("subdocs", this.#onSubdocs);
    console.warn("RoomProvider neither shares nor saves a subdocument's content: give each a room and a provider, and pass `warnOfSubdocs: false`");
  };

  #onUpdate = (update, origin) => {
    if (origin === this) return;
    this.#unsent.push(update);
    const sending = this.#sendUpdates();
    this.#room.waitUntil(sending);
  };

  #onAwareness = ({ added, updated, removed }, origin) => {
    const changed = [...added, ...updated, ...removed];
    if (this.#applying) this.#clients.set(this.#applying, new Set([...(this.#clients.get(this.#applying) ?? []), ...changed]));
    if (origin !== this && changed.includes(this.#doc.clientID)) this.#sendAwareness();
  };

  #sendUpdates = coalesced(() => this.#sendUnsent());
  #sendAwareness = coalesced(async () => {
    if (this.#destroyed) return;
    await this.#announce(encodeAwarenessUpdate(this.awareness, [this.#doc.clientID]));
    await new Promise((resolve) => setTimeout(resolve, AWARENESS_MS));
  });

  /** Sends awareness as a signal, and as a message if it does not fit into one or misses an editor. Its clock puts the two in order. */
  async #announce(update) {
    if (this.#room.ruling) return;
    const sent = update.length <= SIGNAL_BYTES && (await this.#room.signal(update, { key: PREFIX + this.#doc.clientID }).catch(() => null));
    if (!sent || sent.reached < Math.max(sent.listeners, this.#editors.size)) await this.#send(AWARENESS, "", update);
  }

  /** A history holds every keystroke, deleted ones too, so it is used only in a room without state. */
  async #sendUnsent() {
    await this.loaded;
    if (this.#unsent.length === 0) return;
    const update = Y.mergeUpdates(this.#unsent.splice(0));
    if (this.#suitsState(update, this.#editors.keys()) && (await this.flush().then(() => true, () => false))) return;
    await this.#send(UPDATE, "", update, !this.#store.hasState && this.#room.settings?.history !== false);
  }

  /** Whether to leave it to the state to bring this update to these members. */
  #suitsState(update, members) {
    return update.length > LIVE_BYTES && this.isKept && [...members].every((id) => this.#editors.get(id));
  }

  /** Sends our state vector, and whether we follow the state. */
  #ask(kind, to) {
    const follows = this.isKept && !this.#room.state.full;
    void this.#send(kind, to, joined([Y.encodeStateVector(this.#doc), Uint8Array.of(Number(follows))]));
  }

  /** A member may be without the state, so everybody compares documents with each one that appears. */
  #meet(members) {
    const others = new Set(members.filter(({ own }) => !own).map(({ id }) => id));
    for (const id of others) if (!this.#met.has(id)) this.#ask(ASK, id);
    for (const id of this.#met) {
      if (others.has(id)) continue;
      const clients = [...(this.#clients.get(id) ?? [])].filter((client) => client !== this.#doc.clientID);
      removeAwarenessStates(this.awareness, clients, this);
      this.#clients.delete(id);
      this.#parts.delete(id);
      this.#editors.delete(id);
    }
    this.#met = others;
  }

  #meetSoon() {
    if (this.#stops.length > 0) this.#retry ??= setTimeout(() => this.#meetAgain(), RETRY_MS);
  }

  #meetAgain() {
    clearTimeout(this.#retry);
    this.#retry = undefined;
    if (this.#stops.length === 0) return;
    for (const id of this.#met) this.#ask(ASK, id);
  }

  async #read() {
    await this.loaded; // or every member would send what is on this disk
    if (this.#stops.length === 0) return;
    this.#stops.push(this.#room.on("members", (members) => this.#meet(members)));
    for await (const message of this.#messages) {
      try {
        if (ArrayBuffer.isView(message.data)) this.#hear(message);
      } catch (error) {
        this.#onError(new Error(`${message.author} has sent something that is not Yjs`, { cause: error }));
      }
    }
  }

  #hear({ data, author, own }) {
    const decoder = decoding.createDecoder(data);
    const [kind, index, count] = [0, 1, 2].map(() => decoding.readUint8(decoder));
    const to = decoding.readVarString(decoder);
    // Own updates may come from the history of an earlier run.
    if ((own && kind !== UPDATE) || (to && to !== this.#room.members[0].id)) return;
    const body = this.#assemble(author, to === "", index, count, decoding.readTailAsUint8Array(decoder));
    if (!body) return;
    if (kind === UPDATE) {
      Y.applyUpdate(this.#doc, body, this);
      if (to) this.#setSynced(true);
    } else if (kind === AWARENESS) {
      this.#applyAwareness(author, body);
    } else if (kind === ASK || kind === ASK_BACK) {
      this.#editors.set(author, followsState(body));
      const missing = Y.encodeStateAsUpdate(this.#doc, body);
      if (!this.#suitsState(missing, [author])) void this.#send(UPDATE, author, missing);
      if (kind === ASK) this.#ask(ASK_BACK, author);
      // A new clock, because a member that has removed our state ignores the old one.
      this.awareness.setLocalState(this.awareness.getLocalState());
    }
  }

  #hearSignal({ key, data, author }) {
    try {
      if (key?.startsWith(PREFIX) && ArrayBuffer.isView(data)) this.#applyAwareness(author, data);
    } catch (error) {
      this.#onError(new Error(`${author} has signalled something that is not Yjs`, { cause: error }));
    }
  }

  #applyAwareness(author, update) {
    this.#applying = author;
    try {
      applyAwarenessUpdate(this.awareness, update, this);
    } finally {
      this.#applying = null;
    }
  }

  /** Returns a message's body once all its parts have come in order. */
  #assemble(author, stream, index, count, part) {
    if (count === 1) return part;
    if (!this.#parts.has(author)) this.#parts.set(author, new Map());
    const streams = this.#parts.get(author);
    const parts = index === 0 ? [] : (streams.get(stream) ?? []);
    streams.delete(stream);
    if (index !== parts.length) return null;
    parts.push(part);
    if (parts.length < count) return void streams.set(stream, parts);
    return joined(parts);
  }

  async #send(kind, to, body, keep = false) {
    const count = Math.ceil(body.length / PART_BYTES);
    if (count > MAX_PARTS) return this.#onError(new Error(`an update of ${body.length} bytes is too large to send`));
    const part = (index) =>
      encoding.encode((encoder) => {
        for (const byte of [kind, index, count]) encoding.writeUint8(encoder, byte);
        encoding.writeVarString(encoder, to);
        encoding.writeUint8Array(encoder, body.subarray(index * PART_BYTES, (index + 1) * PART_BYTES));
      });
    try {
      const sent = await Promise.all(Array.from({ length: count }, (_, index) => this.#room.send(part(index), { keep })));
      // Members that are only cut off for a moment do not appear anew.
      if (this.#met.size > 0 && sent.some((one) => one?.state === "alone")) this.#meetSoon();
    } catch (error) {
      if (this.#stops.length === 0) return;
      if (error.details?.ruling && (kind !== UPDATE || to)) return; // Somebody who only reads has lost no edit.
      if (error.kind && !error.retryable) return this.#onError(error);
      // The document itself still holds the update, and comparing documents passes it on.
      this.#meetSoon();
    }
  }
}

/**
 * Keeps a document in the room's state. There the latest write of a key wins, so nobody may replace or delete a value
 * that could have changed unseen: a tail is written and deleted only by the run that made it, and a segment never changes.
 * Writes arrive in any order and perhaps never, so what replaces a key stands in the very write that deletes it.
 */
class Store {
  isKept = false;
  hasState = false;
  #room;
  #doc;
  #options;
  #saved; // a second document with what the state holds, which tells what is new in an update
  #read; // the name of a tail or complete segment → its entries and size, and its outline if it is valid
  #tail; // this run's updates that are in no segment yet, or null
  #waiting = []; // the document's updates in their order, each with the time at which it is due
  #isCatchingUp = false;
  #isApplying = false;
  #isClosed = false;
  #endPause = null; // is set while own edits wait for their save
  #failure;
  #watching;
  #timer;
  #turn = Promise.resolve();

  constructor(room, doc, options) {
    this.#room = room;
    this.#doc = doc;
    this.#options = options;
    doc.on("update", this.#onUpdate);
  }

  /** Reads the state from the beginning. A sidecar without a profile forgets it when it restarts. */
  open() {
    return this.#inTurn(() => this.#open());
  }

  flush() {
    this.#endPause?.();
    return this.#inTurn(async () => {
      if (!this.isKept) await this.#open();
      await this.#save(this.#waiting.length);
      if (!this.isKept) throw this.#failure;
    });
  }

  close() {
    this.#doc.off("update", this.#onUpdate);
    this.#endPause?.();
    return this.#inTurn(async () => {
      await this.#save(this.#waiting.length, { isLast: true });
      this.#isClosed = true;
      this.#stop(new Error("this provider was destroyed"));
      this.#watching?.abort();
    });
  }

  #inTurn(work) {
    const done = this.#turn.then(work);
    this.#turn = done.catch(() => {});
    return done;
  }

  async #open() {
    if (this.#isClosed) return;
    this.#stop(new Error("the document is not kept: join the room with `state: true`, through a sidecar that has shared state"));
    this.#watching?.abort();
    if (!this.#room.state) return;
    const { signal } = (this.#watching = new AbortController());
    this.#saved = new Y.Doc({ gc: this.#doc.gc });
    this.#read = new Map();
    this.#tail = null;
    await new Promise((resolve) => this.#watch(signal, resolve).finally(resolve));
  }

  async #watch(signal, onLoaded) {
    try {
      for await (const entries of this.#room.state.watch({ prefix: PREFIX, signal })) {
        if (signal.aborted) return;
        this.#apply(entries);
        if (onLoaded) this.#begin(signal);
        onLoaded?.();
        onLoaded = null;
      }
      if (signal.aborted) return;
      if (this.#waiting.some(({ isOwn }) => isOwn)) throw new Error("the last edits are not saved: await `destroy` before the room ends");
      this.#stop(new Error("this room was left or closed"));
    } catch (error) {
      if (signal.aborted || error.kind === "mode_mismatch") return;
      this.#stop(error);
      this.#options.onError(error);
    }
  }

  /** The document may hold more than the state: from before the provider, or from a time when saving failed. */
  #begin(signal) {
    this.isKept = this.hasState = true;
    this.#wait(integrated(this.#doc), this.#endPause ? null : 0);
    // A newcomer hears the document from the members while its state is still arriving, and must not save a copy.
    this.#isCatchingUp = true;
    const end = () => signal.aborted || (this.#isCatchingUp = false);
    this.#catchUp(signal, end).catch(end); // A restart opens the store again.
  }

  async #catchUp(signal, onWaited) {
    while (!signal.aborted) {
      const { complete: isComplete } = await this.#room.synced({ timeoutMs: CATCH_UP_MS });
      onWaited();
      // The answer can overtake the changes that the watch gets.
      if (isComplete && !signal.aborted && (await this.#hasReadAll())) return this.#options.onSynced();
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS).unref?.());
    }
  }

  /** The neighbours may be newcomers too, and an app fills an empty document when it is synced. */
  async #hasReadAll() {
    try {
      return this.#hasRead(await this.#room.state.list({ prefix: PREFIX }));
    } catch (error) {
      if (error.kind !== "not_caught_up") throw error;
      return false;
    }
  }

  #hasRead(entries) {
    return complete(entries).every(([name, [{ value }]]) => equalFlat(value, this.#read.get(name)?.parts[0].value ?? []));
  }

  #stop(failure) {
    this.isKept = false;
    this.#failure = failure;
    this.#waiting = [];
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  #apply(entries) {
    const before = this.#read;
    const fresh = [];
    this.#read = new Map();
    for (const [name, parts] of complete(entries)) {
      const size = parts.reduce((sum, { value }) => sum + value.length, 0);
      const [known, isTail] = [before.get(name), parts[0].key === name];
      const isKnown = known && (!isTail || known.parts[0].value === parts[0].value);
      this.#read.set(name, isKnown ? known : { parts, keys: parts.map(({ key }) => key), size, isTail, outline: null });
      if (!isKnown) fresh.push(this.#read.get(name));
    }
    this.#isApplying = true;
    try {
      if (fresh.length > 0) for (const update of this.#take(fresh)) Y.applyUpdate(this.#doc, update, this.#options.origin);
    } catch (error) {
      this.#options.onError(error); // from one of the document's listeners
    } finally {
      this.#isApplying = false;
    }
  }

  /** Adds values to `#saved`, and returns the valid ones as few updates: Yjs is slow with many that come too early. */
  #take(group) {
    try {
      const updates = group.map(({ parts }) => joined(parts.map(({ value }) => value)));
      const outlines = updates.map(outlineOf);
      const merged = Y.mergeUpdates(updates);
      Y.applyUpdate(this.#saved, merged);
      group.forEach((one, index) => (one.outline = outlines[index]));
      return [merged];
    } catch (error) {
      if (group.length > 1) return halvesOf(group).flatMap((half) => this.#take(half));
      this.#options.onError(new Error(`${group[0].parts[0].author} has saved something that is not Yjs`, { cause: error }));
      return [];
    }
  }

  #onUpdate = (update, origin) => {
    if (this.#isApplying) this.#options.onNews();
    if (this.isKept) this.#wait(update, origin === this.#options.origin ? AUTHOR_MS : null);
    if (origin !== this.#options.origin && !this.#endPause) this.#room.waitUntil(this.#saveEdits());
  };

  /** Resolves when the own edits so far are saved, also those made while the state was being read, or `onError` has been told. */
  async #saveEdits() {
    let timer;
    await new Promise((resolve) => (timer = setTimeout((this.#endPause = resolve), SAVE_MS)));
    clearTimeout(timer);
    await this.#inTurn(() => {
      this.#endPause = null;
      return this.#save(this.#waiting.findLastIndex(({ isOwn }) => isOwn) + 1);
    });
  }

  /** `delayMs` is null for an own edit. That takes the updates before it along, because it may build on them. */
  #wait(update, delayMs) {
    this.#waiting.push({ update, isOwn: delayMs === null, due: performance.now() + delayMs });
    this.#saveSoon();
  }

  #saveSoon() {
    const isDue = ({ isOwn, due }) => isOwn || (!this.#isCatchingUp && due <= performance.now());
    const save = async () => {
      await this.#save(this.#waiting.findLastIndex(isDue) + 1);
      clearTimeout(this.#timer);
      this.#timer = undefined;
      if (this.#waiting.length > 0) this.#saveSoon();
    };
    this.#timer ??= setTimeout(() => this.#inTurn(save), SAVE_MS);
  }

  async #save(count, { isLast = false, mayRepeat = true } = {}) {
    if (!this.isKept) return;
    try {
      const news = this.#news(this.#waiting.splice(0, count));
      const isLarge = news?.length > SEGMENT_BYTES;
      if (isLarge) for (const piece of pieces(this.#saved, outlineOf(news))) await this.#writeSegment(piece);
      else if (news) await this.#extendTail(news, isLast);
      if (isLarge || (this.#tail && (isLast || this.#tail.size > TAIL_BYTES))) await this.#seal();
      else if (news) await this.#erase(outlineOf(news).gone);
    } catch (error) {
      this.#stop(error);
      if (mayRepeat && !error.kind) await this.#open(); // It may have been the sidecar's death.
      if (this.isKept) await this.#save(this.#waiting.length, { isLast, mayRepeat: false });
      else this.#options.onError(error);
    }
  }

  /** Returns what the state lacks of these updates, or null. From now on it counts as saved. */
  #news(waiting) {
    const news = [];
    const hear = (update) => news.push(update);
    this.#saved.on("update", hear);
    this.#saved.transact(() => waiting.forEach(({ update }) => Y.applyUpdate(this.#saved, update)));
    this.#saved.off("update", hear);
    return news.length > 0 ? Y.mergeUpdates(news) : null;
  }

  async #extendTail(news, isLast) {
    const { keys = [], outline = { held: [], gone: [] } } = this.#tail ?? {};
    const update = encode(this.#saved, [outline, outlineOf(news)]);
    this.#tail = { keys, update, size: update.length, outline: outlineOf(update) };
    if (isLast || update.length > TAIL_BYTES) return;
    await this.#room.state.set((keys[0] ??= newName()), update);
  }

  /** Makes a segment of the tail, and compacts. */
  async #seal() {
    const all = [...this.#segments(), ...(this.#tail ? [this.#tail] : [])];
    await this.#compact(all.sort(byContent));
    if (this.#tail) await this.#replace([this.#tail], [this.#tail.update]);
  }

  /** Compacts the segments that hold these deleted ranges, so that a newcomer does not fetch their text. */
  async #erase(gone) {
    const isHit = (held) => gone.some(({ client, clock, end }) => client === held.client && clock < held.end && held.clock < end);
    if (gone.length > 0) await this.#compact(this.#segments().filter(({ outline }) => outline.held.some(isHit)).sort(byContent));
  }

  /** The segments that can be compacted. */
  #segments() {
    const isWhole = ({ held }) => held.every(({ client, end }) => end <= Y.getState(this.#saved.store, client));
    return [...this.#read.values()].filter(({ isTail, outline }) => !isTail && outline && isWhole(outline));
  }

  /** Replaces segments that are over twice the size of what is left of them, in groups that fit into one write. */
  async #compact(group) {
    const update = encode(this.#saved, group.map(({ outline }) => outline));
    if (group.reduce((sum, { size }) => sum + size, 0) <= 2 * update.length) return;
    const updates = update.length <= PART_BYTES && [...pieces(this.#saved, outlineOf(update))];
    if (updates && updates.length + keysOf(group).length <= WRITE_KEYS) return this.#replace(group, updates);
    if (group.length > 1) for (const half of halvesOf(group)) await this.#compact(half);
  }

  async #replace(group, updates) {
    const segments = Object.fromEntries(updates.map((update) => [`${newName()}/0/1`, update]));
    await this.#room.state.setMany({ ...segments, ...deleted(keysOf(group)) });
    if (group.includes(this.#tail)) this.#tail = null;
  }

  async #writeSegment(update) {
    const { state } = this.#room;
    const parts = [...partsOf(update)];
    const [name, count] = [newName(), parts.length];
    const keys = Array.from({ length: count }, (_, index) => `${name}/${index}/${count}`);
    for (const [index, key] of keys.entries()) {
      try {
        await state.set(key, parts[index]);
      } catch (error) {
        // A last part without an answer may have completed the segment, on which others then rely.
        const useless = error.kind ? keys.slice(0, index) : index < count - 1 ? keys.slice(0, index + 1) : [];
        while (useless.length > 0) await state.setMany(deleted(useless.splice(0, WRITE_KEYS)));
        throw error;
      }
    }
  }
}

/** Reads the byte behind a state vector, which is a count and two numbers for each client. */
function followsState(body) {
  const decoder = decoding.createDecoder(body);
  for (let left = 2 * decoding.readVarUint(decoder); left > 0; left--) decoding.readVarUint(decoder);
  return body[decoder.pos] === 1;
}

/** Yields the values of a segment. A file whose ticket were cut in two would count as unused. */
function* partsOf(update) {
  for (let at = 0, end; at < update.length; at = end) {
    end = at + PART_BYTES;
    const last = end < update.length ? String.fromCharCode(...update.subarray(end - TICKET_BYTES, end)) : "";
    end -= /b(l(o(b[a-z2-7]*)?)?)?$/.exec(last)?.[0].length ?? 0;
    yield update.subarray(at, end);
  }
}

/** Returns the ranges of ids that an update holds, and those that it deletes. */
function outlineOf(update) {
  const { structs, ds } = Y.decodeUpdate(update);
  const range = (client, clock, length) => ({ client, clock, end: clock + length });
  return {
    held: united(structs.filter((struct) => !(struct instanceof Y.Skip)).map(({ id, length }) => range(id.client, id.clock, length))),
    gone: [...ds.clients].flatMap(([client, items]) => items.map(({ clock, len }) => range(client, clock, len))),
  };
}

/** Returns one update with these outlines, as `doc` has them now: without deleted content. Yjs encodes only whole documents. */
function encode(doc, outlines) {
  const encoder = new Y.UpdateEncoderV1();
  const write = (...numbers) => numbers.forEach((number) => encoding.writeVarUint(encoder.restEncoder, number));
  const [held, gone] = ["held", "gone"].map((kind) => byClient(united(outlines.flatMap((outline) => outline[kind]))));
  write(held.size);
  doc.transact((transaction) => {
    for (const [client, ranges] of held) {
      const structs = ranges.flatMap((range, index) => {
        const { end = range.clock } = ranges[index - 1] ?? {};
        const gap = end < range.clock ? [new Y.Skip(Y.createID(client, end), range.clock - end)] : [];
        return [...gap, ...structsOf(transaction, range)];
      });
      write(structs.length, client, ranges[0].clock);
      for (const struct of structs) struct.write(encoder, 0);
    }
  });
  write(gone.size);
  for (const [client, ranges] of gone) {
    write(client, ranges.length);
    for (const { clock, end } of ranges) write(clock, end - clock);
  }
  return encoder.toUint8Array();
}

/** Yields an outline as updates of at most `SEGMENT_BYTES`, deletions last. Only a single value can be larger. */
function* pieces(doc, outline) {
  const update = encode(doc, [outline]);
  const halves = update.length > SEGMENT_BYTES && halved(doc, outline);
  if (!halves) return yield update;
  for (const half of halves) yield* pieces(doc, half);
}

function halved(doc, { held, gone }) {
  const half = (held.length + gone.length) >> 1;
  if (half > 0) {
    const rest = Math.max(0, half - held.length);
    return [{ held: held.slice(0, half), gone: gone.slice(0, rest) }, { held: held.slice(half), gone: gone.slice(rest) }];
  }
  const [{ client, clock, end }] = held;
  const structs = doc.store.clients.get(client);
  let middle = Math.floor((clock + end) / 2);
  const { id, content } = structs[Y.findIndexSS(structs, middle)];
  if (/[\udc00-\udfff]/.test(content?.str?.[middle - id.clock])) middle++; // Yjs would destroy a surrogate pair.
  if (middle === clock || middle === end) return null;
  return [{ held: [{ client, clock, end: middle }], gone }, { held: [{ client, clock: middle, end }], gone }];
}

function structsOf(transaction, { client, clock, end }) {
  const { store } = transaction.doc;
  for (const at of [clock, end]) if (at < Y.getState(store, client)) Y.getItemCleanStart(transaction, Y.createID(client, at));
  const structs = store.clients.get(client);
  return structs.slice(Y.findIndexSS(structs, clock), Y.findIndexSS(structs, end - 1) + 1).map((struct) => {
    const [from, to] = [Math.max(struct.id.clock, clock), Math.min(struct.id.clock + struct.length, end)];
    return struct instanceof Y.GC ? new Y.GC(Y.createID(client, from), to - from) : struct; // Only items get split.
  });
}

/** Sorts ranges, and joins those that touch. */
function united(ranges) {
  const result = [];
  for (const range of ranges.sort(inOrder)) {
    const last = result.at(-1);
    if (last?.client === range.client && range.clock <= last.end) last.end = Math.max(last.end, range.end);
    else result.push({ ...range });
  }
  return result;
}

function byClient(ranges) {
  const clients = new Map(ranges.map(({ client }) => [client, []]));
  for (const range of ranges) clients.get(range.client).push(range);
  return clients;
}

/** Returns the name and the entries of each tail, and of each segment whose parts are all there. */
function complete(entries) {
  const found = new Map();
  for (const entry of entries) {
    const { name, index = 0, count = 1 } = KEY.exec(entry.key)?.groups ?? {};
    if (!name || !ArrayBuffer.isView(entry.value)) continue;
    if (!found.has(name)) found.set(name, []);
    found.get(name).push({ ...entry, index: Number(index), count: Number(count) });
  }
  for (const parts of found.values()) parts.sort((one, other) => one.index - other.index);
  return [...found].filter(([, parts]) => parts.every(({ index, count }, at) => index === at && count === parts.length));
}

/** Returns the document without the updates that wait for others: it tells of those when they take effect. */
function integrated(doc) {
  const { pendingStructs, pendingDs } = doc.store;
  Object.assign(doc.store, { pendingStructs: null, pendingDs: null });
  const update = Y.encodeStateAsUpdate(doc);
  Object.assign(doc.store, { pendingStructs, pendingDs });
  return update;
}

const halvesOf = (list) => [list.slice(0, list.length >> 1), list.slice(list.length >> 1)];
const inOrder = (one, other) => other.client - one.client || one.clock - other.clock; // as in an update
const firstOf = ({ outline }) => outline.held[0] ?? { client: 0, clock: 0 };
const byContent = (one, other) => inOrder(firstOf(one), firstOf(other)); // Segments with the same content come into one group.
const newName = () => PREFIX + toHexString(crypto.getRandomValues(new Uint8Array(12)));
const keysOf = (group) => group.flatMap(({ keys }) => keys);
const deleted = (keys) => Object.fromEntries(keys.map((key) => [key, undefined]));
const joined = (parts) => encoding.encode((encoder) => parts.forEach((part) => encoding.writeUint8Array(encoder, part)));

/** Returns a function that starts `work`, or has it run once more if it is running. */
function coalesced(work) {
  let isRunning = false;
  let isWanted = false;
  return async () => {
    isWanted = true;
    if (isRunning) return;
    for (isRunning = true; isWanted; await work()) isWanted = false;
    isRunning = false;
  };
}
