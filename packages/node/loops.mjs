/**
 * The loops over one room's messages, fed by the sidecar's cursors.
 *
 * The room's cursor runs from the join on and feeds every loop. A loop that is behind it reads the stored messages with
 * a cursor of its own until both have the same position. That one stops while the loop is full, so it holds nobody up.
 * A filtered loop keeps its own cursor for good, and gets nothing from the room's.
 * The first loop begins behind, at the join, if `Early` has left messages in the history.
 */
import { copyOf } from "./copies.mjs";
import { Early } from "./early.mjs";
import { personOf } from "./group.mjs";
import { STORED } from "./inside.mjs";
import { explainOlder } from "./queries.mjs";
import { iterate, MAX_UNREAD_BYTES, Reader } from "./reader.mjs";
import { Seen } from "./seen.mjs";

export const MAX_RETRACTED = 10_000;
const SETTLE_MS = 500;
const SETTLE_POLL_MS = 5;
const FORMER_CURSORS = 32; // more than the joins of one restart make

/** Each process numbers its cursors anew. */
const isSame = (one, other) => one?.cursor === other.cursor && one.run === other.run;

export class Loops {
  mayFollow = true; // A page may be allowed to join, but not to open a further cursor.
  #foreverBytes = 0;
  #node;
  #room;
  #loops = new Set();
  #cursor = null; // the room's, as { run, cursor }; null while it is being replaced
  #cursors = []; // that one and those before it, whose entries may still be on their way
  #position = null;
  #joined = null; // the position at the join
  #begun = new Set(); // whether "ordinary" and "private" messages have had their first loop
  #early = new Early(); // until the first loop begins
  #sent = new Map(); // own session → its latest number
  #retracted = new Map(); // id → whether a listener was told
  #isOver = false;

  /** `room` has `message`, which makes one of an entry, `emit`, `hears`, `history`, `checks` and `isKeeper`. */
  constructor(node, room) {
    this.#node = node;
    this.#room = room;
  }

  get isForever() {
    return this.#foreverBytes > 0;
  }

  /** Takes the history's limits. Lower ones may delete messages, for which the first loop must not wait. */
  limit(history) {
    const bytes = history?.forever ? history.max_bytes : 0;
    if (bytes < this.#foreverBytes) this.#early?.forget();
    this.#foreverBytes = bytes;
  }

  /** Whether the room has its cursor in the process `run`. */
  follows(run) {
    return this.#room.isKeeper || this.#node.isOlder || this.#cursor?.run === run;
  }

  /** Gives up the room's cursor, and returns where the next one has to start. */
  release() {
    this.#cursor = null;
    return this.#position === null ? {} : { after: this.#position };
  }

  /** Takes a new cursor of the room. One that has not started at `release` only supplies what is not stored. */
  followed(run, { cursor, position }, isInStep = true) {
    this.#cursors = [...this.#cursors.slice(-FORMER_CURSORS), { run, cursor }];
    if (isInStep) [this.#cursor, this.#position] = [{ run, cursor }, position];
    this.#joined ??= position;
  }

  /** Entries were lost, so the later ones of the present cursors must not move a position past them. */
  lagged() {
    this.release();
    for (const loop of this.#loops) this.#stop(loop);
  }

  /** Gives the loops that are behind a cursor again. */
  resume() {
    for (const loop of this.#loops) if (loop.isBehind && !loop.isPaused) this.#catchUp(loop);
  }

  /** Waits for the cursors of new filtered loops, so that none misses what is sent, or comes after a page. */
  async begun() {
    for (const loop of Array.from(this.#loops)) {
      if (loop.filter && loop.held && !loop.opening) this.#catchUp(loop);
      if (loop.filter && loop.opening) await loop.opening;
    }
  }

  /** The entry of a message can come after the answer, and is no news to a loop that begins between the two. */
  sent({ message_id, author_session, author_seq }) {
    this.#sent.set(author_session, author_seq);
    for (const loop of this.#loops) if (!loop.filter) loop.lastSent = message_id;
  }

  /** Waits briefly for the entry of the last own message and for early ones, so that a room's end does not overtake them. */
  async settle() {
    const isDue = (loop) => loop.early || (loop.lastSent && loop.lastSent !== loop.lastOwn);
    for (let ms = 0; ms < SETTLE_MS && [...this.#loops].some(isDue); ms += SETTLE_POLL_MS) {
      await new Promise((resolve) => setTimeout(resolve, SETTLE_POLL_MS));
    }
  }

  isRetracted(id) {
    return this.#retracted.has(id);
  }

  /** Begins a filtered loop at the room's position, over the entries that it `accepts`. It does not count as the room's first. */
  openAside(filter, accepts) {
    return this.open({ after: this.#position, filter, accepts, fromNow: true });
  }

  open({ past, after, filter, accepts, fromNow, onEarly, onInvalid }) {
    const early = filter ? null : this.#early;
    if (!filter) this.#early = null;
    const kind = filter?.with_person ? "private" : "ordinary";
    const isFirst = !fromNow && !this.#begun.has(kind);
    if (!fromNow) this.#begun.add(kind);
    const hasStart = past || after !== null;
    const rereads = !hasStart && early?.left > 0;
    const isBehind = !this.#room.isKeeper && (hasStart || rereads || filter !== null);
    // The room's position does not move with private messages, so from there they would come again.
    const present = rereads || (filter && isFirst) ? this.#joined : fromNow || kind === "private" ? null : this.#position;
    const loop = {
      filter,
      accepts,
      past,
      opening: null,
      seen: this.#node.hasProfile && !this.#node.isOlder ? null : new Seen(),
      sent: early || isFirst || hasStart ? null : new Map(this.#sent),
      position: hasStart ? after : present,
      isBehind,
      isPaused: false,
      lastSent: null, // ids of own messages: the last that was sent during this loop, and the last that it got
      lastOwn: null,
      cursor: null,
      index: null, // in the name of its cursor
      held: isBehind && !rereads ? [] : null, // messages that wait until the loop has a position
      early: rereads ? early : null, // until the loop has had all of it
      keptIds: null, // the stored messages that it gets from there, and not from its cursor
      onEarly,
    };
    loop.reader = new Reader((message) => this.#take(loop, message));
    this.#loops.add(loop);
    for (const { message } of early?.kept ?? []) onEarly?.(message);
    if (rereads) this.#reread(loop);
    else for (const { message, stored } of early?.kept ?? []) if (!isBehind || !stored) this.#give(loop, message, stored);
    const count = isBehind && !rereads ? early?.droppedUnstored : early?.dropped;
    if (count) this.#room.emit("gap", { author: null, count, keep: true });
    if (this.#isOver) this.#end(loop);
    else if (isBehind) this.#catchUp(loop);
    return iterate(this.#room.checks.reader(loop.reader, onInvalid), () => {
      loop.reader.close();
      this.#end(loop);
    });
  }

  /** Takes a `topic.entry` of the process `run`, and resolves when the loops have room for the next. */
  async hear(entry, run) {
    const from = { run, cursor: entry.cursor };
    for (const loop of this.#loops) if (isSame(loop.cursor, from)) return this.#hearOwn(loop, entry);
    const isCurrent = isSame(this.#cursor, from);
    if (isCurrent) this.#position = entry.position;
    else if (!this.#cursors.some((one) => isSame(one, from))) return;
    // The next cursor repeats what is stored, unless the store has died with the process.
    else if (entry.stored && (this.#node.hasProfile || run === this.#cursors.at(-1).run)) return;
    await this.pass(entry);
  }

  /** Hands an entry of the room's cursor to the loops. */
  async pass(entry) {
    const { stored } = entry;
    const message = entry.kind === "retraction" ? this.#retract(entry) : this.#room.message(entry, this.#position);
    if (message && stored) this.#room.emit(STORED, message);
    if (this.#early) this.#noteEarly(this.#early, entry, message);
    for (const loop of this.#loops) {
      if (loop.filter) continue;
      if (loop.early) {
        this.#passEarly(loop, entry, message && copyOf(message));
        continue;
      }
      // A history that forgets nothing can keep the messages for a full loop, while the other rooms go on.
      if (stored && this.isForever && loop.reader.bytes > MAX_UNREAD_BYTES && !loop.isBehind) loop.isBehind = loop.isPaused = true;
      if (!loop.isBehind) loop.position = this.#position;
      if (message && !(loop.isBehind && stored)) this.#give(loop, this.#loops.size > 1 ? copyOf(message) : message, stored);
      this.#meet(loop);
    }
    const mostBytes = (this.isForever ? 2 : 1) * MAX_UNREAD_BYTES;
    for (const { reader, filter } of this.#loops) if (!filter && reader.bytes > mostBytes) await reader.hasRoom(mostBytes);
  }

  /** Hands a message to this member alone to the loops, as `pass` does. Returns null if no loop will get it. */
  passDirect(entry) {
    if (this.#isOver || !(this.#early || [...this.#loops].some((loop) => !loop.filter))) return null;
    return this.pass(entry);
  }

  end(error) {
    this.#isOver = true;
    for (const loop of this.#loops) this.#end(loop, error);
    if (this.#cursor) this.#node.unfollow(this.#cursor);
    this.#cursor = null;
  }

  #hearOwn(loop, entry) {
    if (loop.early || (entry.kind === "message" && loop.keptIds?.has(entry.message_id))) this.#hearEarly(loop, entry);
    else if (entry.kind === "retraction") this.#retract(entry);
    else if (loop.accepts ? loop.accepts(entry) : entry.stored || loop.filter) this.#give(loop, this.#room.message(entry, entry.position), entry.stored, entry.position);
    if (loop.isBehind) loop.position = entry.position;
    this.#meet(loop);
    if (!loop.isBehind || loop.reader.bytes <= MAX_UNREAD_BYTES) return;
    if (loop.filter && !entry.stored) return loop.reader.hasRoom(); // A later cursor could not make up for these.
    loop.isPaused = true;
    this.#stop(loop);
  }

  #give(loop, message, stored, position = loop.position) {
    if (message.changed) return void loop.reader.push(message);
    if (message.own && message.seq <= loop.sent?.get(message.session)) return;
    if (loop.lastSent === loop.lastOwn) loop.lastSent = null; // An edit or a reaction may follow it.
    if (message.own && !message.direct) loop.lastOwn = message.id;
    if (loop.held) return void loop.held.push(message);
    if (loop.seen && (stored || this.#node.isOlder) && !loop.seen.add(message)) {
      // A sidecar that fetches a message anew may have other edits and reactions for it.
      return void (loop.filter?.folded && loop.reader.push({ ...message, changed: true }));
    }
    // Whoever saves the room's position from a loop that is behind would skip the messages between.
    loop.reader.push(loop.isBehind && !stored ? { ...message, position } : message);
  }

  #take(loop, message) {
    if (loop.isPaused && loop.reader.bytes <= MAX_UNREAD_BYTES / 4) this.#catchUp(loop);
    return !this.#retracted.has(message.id);
  }

  #meet(loop) {
    if (loop.filter || !loop.isBehind || loop.held || loop.position === null || loop.position !== this.#position) return;
    this.#goLive(loop);
  }

  #goLive(loop) {
    this.#endEarly(loop, loop.early?.isExact ? loop.early.left : 0);
    Object.assign(loop, { isBehind: false, isPaused: false, position: this.#position, keptIds: null });
    this.#stop(loop);
  }

  #catchUp(loop) {
    loop.isPaused = false;
    if (this.#node.isOlder && !loop.filter) return void this.#readPages(loop).catch((error) => this.#end(loop, error));
    const follow = async (run, call) => {
      if (!this.#loops.has(loop) || !loop.isBehind || loop.isPaused || loop.cursor?.run === run) return;
      const taken = new Set(Array.from(this.#loops, ({ index }) => index));
      for (let index = 1; loop.index === null; index++) if (!taken.has(index)) loop.index = index;
      loop.cursor = null;
      const start = loop.position === null ? { past: Boolean(loop.past) } : { after: loop.position };
      const { cursor, position } = await call(loop.index, { ...start, ...loop.filter }).catch(explainOlder);
      loop.cursor = { run, cursor };
      if (!this.#loops.has(loop) || !loop.isBehind) return this.#stop(loop);
      loop.position = position;
      this.#release(loop);
      this.#meet(loop);
    };
    // After a death, `resume` brings us here again.
    const opening = this.#node.follow(follow).catch((error) => this.#node.isDeath(error) || this.#refused(loop, error));
    loop.opening = opening;
    void opening.then(() => loop.opening === opening && (loop.opening = null));
  }

  /** A first loop that gets no cursor has a gap, but goes on. */
  #refused(loop, error) {
    if (!loop.early) return this.#end(loop, error);
    this.#endEarly(loop, loop.early.left);
    this.#goLive(loop);
  }

  /** An older sidecar has no cursors, and stores at most 10,000 messages. */
  async #readPages(loop) {
    const { messages } = await this.#room.history({ limit: Infinity }).catch((error) => {
      if (error.kind !== "mode_mismatch" && !this.#node.isDeath(error)) throw error;
      return { messages: [] };
    });
    loop.held = [...messages.reverse(), ...(loop.held ?? [])];
    this.#release(loop);
  }

  #release(loop) {
    const held = loop.held ?? [];
    loop.held = null;
    for (const message of held) this.#give(loop, message, false);
  }

  #stop(loop) {
    if (loop.cursor) this.#node.unfollow(loop.cursor);
    loop.cursor = null;
  }

  #end(loop, error) {
    this.#loops.delete(loop);
    this.#stop(loop);
    this.#release(loop);
    this.#endEarly(loop, this.#isOver ? loop.early?.left : 0);
    loop.reader.end(error);
  }

  /** Every cursor that passes a retraction reports it. */
  #retract({ message_id: id, author, person }) {
    if (this.#retracted.get(id)) return;
    this.#retracted.set(id, this.#room.hears("retracted"));
    if (this.#retracted.size > MAX_RETRACTED) this.#retracted.delete(this.#retracted.keys().next().value);
    this.#room.emit("retracted", { id, author, ...personOf({ person }) });
  }

  #noteEarly(early, entry, message) {
    if (!message) early.retract(entry);
    else if (entry.permanent && this.mayFollow) early.leave(entry, message.data);
    else early.keep(message, entry.stored);
  }

  #reread(loop) {
    loop.early.isOpen = true;
    loop.keptIds = new Set(loop.early.kept.filter(({ stored }) => stored).map(({ message }) => message.id));
    this.#advance(loop);
  }

  /** What comes while the first loop reads the history takes its place behind the early messages. */
  #passEarly(loop, entry, message) {
    const { early } = loop;
    // Unless the runs are exact, the loop's own cursor may have given this one already.
    if (early.isExact || !message || !entry.stored) {
      this.#noteEarly(early, entry, message);
      if (message && entry.stored && !entry.permanent) loop.keptIds.add(message.id);
    }
    if (early.isFull) this.#endEarly(loop);
    else this.#advance(loop);
    this.#meet(loop);
  }

  /** Takes an entry of the first loop's own cursor. The room's tells of the retractions. */
  #hearEarly(loop, entry) {
    if (entry.kind === "retraction" || !entry.stored || loop.keptIds.has(entry.message_id)) return;
    const { early } = loop;
    const run = early.strike(entry);
    if (run) this.#giveKept(loop, early.take(run.place), false);
    else if (early.isExact) this.#endEarly(loop); // This cursor has overtaken the room's.
    const message = this.#room.message({ ...entry, ...(run && { delivered_from: run.via, round: run.hops }) }, entry.position);
    if (run?.isEarly ?? !early.isExact) loop.onEarly?.(message);
    this.#give(loop, message, true);
    loop.position = entry.position;
    if (run) this.#advance(loop);
  }

  #advance(loop) {
    const { early } = loop;
    if (early.isExact) this.#giveKept(loop, early.take(), true);
    if (early.hasRuns) return;
    if (early.isExact) this.#goLive(loop);
    else this.#endEarly(loop);
  }

  /** A message keeps its position only if `isInTurn`, which is that the loop has had all before it. */
  #giveKept(loop, kept, isInTurn) {
    for (const { message, stored } of kept) {
      const { position } = isInTurn ? message : loop;
      this.#give(loop, { ...message, position }, stored, position);
    }
  }

  #endEarly(loop, missed = 0) {
    if (loop.early) this.#giveKept(loop, loop.early.take(Infinity), false);
    loop.early = null;
    if (missed) this.#room.emit("gap", { author: null, count: missed, keep: true });
  }
}
