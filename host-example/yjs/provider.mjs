/** Keeps a Yjs document and its awareness equal among the members of a room. README.md has the protocol. */
import * as decoding from "lib0/decoding";
import * as encoding from "lib0/encoding";
import { applyAwarenessUpdate, Awareness, encodeAwarenessUpdate, removeAwarenessStates } from "y-protocols/awareness";
import * as Y from "yjs";

const [UPDATE, ASK, ASK_BACK, AWARENESS] = [0, 1, 2, 3];
const PART_BYTES = 200_000; // below the 256 KiB of a room's message
const MAX_PARTS = 255;
const RETRY_MS = 1000;

export class RoomProvider {
  #room;
  #doc;
  #messages;
  #stops;
  #onError;
  #met = new Set();
  #parts = new Map(); // author → whether it is for all → the parts of a message so far
  #clients = new Map(); // author → its awareness clients
  #applying = null; // the author whose awareness is being applied
  #unsent = [];
  #retry;

  constructor(room, doc, { awareness = new Awareness(doc), onError = console.error } = {}) {
    this.#room = room;
    this.#doc = doc;
    this.#onError = onError;
    this.awareness = awareness;
    doc.on("update", this.#onUpdate);
    awareness.on("update", this.#onAwareness);
    this.#stops = [
      room.on("members", (members) => this.#meet(members)),
      room.on("gap", () => this.#meetAgain()),
      room.on("rejoin", () => this.#meetAgain()),
    ];
    this.#messages = room.messages({ past: true });
    this.#read().catch(onError);
  }

  destroy() {
    this.#doc.off("update", this.#onUpdate);
    this.awareness.off("update", this.#onAwareness);
    for (const stop of this.#stops.splice(0)) stop();
    clearTimeout(this.#retry);
    void this.#messages.return();
  }

  #onUpdate = (update, origin) => {
    if (origin === this) return;
    this.#unsent.push(update);
    this.#sendUpdates();
  };

  #onAwareness = ({ added, updated, removed }, origin) => {
    const changed = [...added, ...updated, ...removed];
    if (this.#applying) this.#clients.set(this.#applying, new Set([...(this.#clients.get(this.#applying) ?? []), ...changed]));
    if (origin !== this && changed.includes(this.#doc.clientID)) this.#sendAwareness();
  };

  #sendUpdates = coalesced(() => this.#send(UPDATE, "", Y.mergeUpdates(this.#unsent.splice(0)), true));
  #sendAwareness = coalesced(() => this.#send(AWARENESS, "", encodeAwarenessUpdate(this.awareness, [this.#doc.clientID])));

  /** History holds only the latest updates, so everybody compares documents with each member that appears. */
  #meet(members) {
    const others = new Set(members.filter(({ own }) => !own).map(({ id }) => id));
    for (const id of others) if (!this.#met.has(id)) void this.#send(ASK, id, Y.encodeStateVector(this.#doc));
    for (const id of this.#met) {
      if (others.has(id)) continue;
      const clients = [...(this.#clients.get(id) ?? [])].filter((client) => client !== this.#doc.clientID);
      removeAwarenessStates(this.awareness, clients, this);
      this.#clients.delete(id);
      this.#parts.delete(id);
    }
    this.#met = others;
  }

  #meetAgain() {
    for (const id of this.#met) void this.#send(ASK, id, Y.encodeStateVector(this.#doc));
  }

  async #read() {
    for await (const message of this.#messages) {
      try {
        if (message.data instanceof Uint8Array) this.#hear(message);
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
    } else if (kind === AWARENESS) {
      this.#applying = author;
      try {
        applyAwarenessUpdate(this.awareness, body, this);
      } finally {
        this.#applying = null;
      }
    } else if (kind === ASK || kind === ASK_BACK) {
      void this.#send(UPDATE, author, Y.encodeStateAsUpdate(this.#doc, body));
      if (kind === ASK) void this.#send(ASK_BACK, author, Y.encodeStateVector(this.#doc));
      // A new clock, because a member that has removed our state ignores the old one.
      this.awareness.setLocalState(this.awareness.getLocalState());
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
    return encoding.encode((encoder) => parts.forEach((one) => encoding.writeUint8Array(encoder, one)));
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
      await Promise.all(Array.from({ length: count }, (_, index) => this.#room.send(part(index), { keep })));
    } catch (error) {
      if (this.#stops.length === 0) return;
      if (error.kind && !error.retryable) return this.#onError(error);
      // The document itself still holds the update, and comparing documents passes it on.
      clearTimeout(this.#retry);
      this.#retry = setTimeout(() => this.#meetAgain(), RETRY_MS);
    }
  }
}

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
