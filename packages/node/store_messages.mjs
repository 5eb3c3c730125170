/** The newest messages of a room as one list without holes, from pages of the history and a live loop. */
import { patiently, reuseItems } from "./store_core.mjs";

/** @import { HistoryPage, Room, RoomMessage } from "./rooms.d.cts" */
/** @typedef {{ data: readonly RoomMessage[] } & import("./stores.d.mts").Paging} Fields */

export const MAX_APPENDED = 1000; // A window that stays open for weeks must not grow for ever.
export const MAX_UNSTORED = 1000; // Signals and direct messages each have so many places, so that they push nothing else out.

/** @param {RoomMessage} message */
const isSignal = (message) => message.keep === false;
/** @param {RoomMessage} message */
const isDirect = (message) => message.direct;
/** @param {RoomMessage} message */
const isKept = (message) => !isSignal(message) && !isDirect(message);

/** The order of the history, which is the same for all members. @param {RoomMessage} a @param {RoomMessage} b */
const compare = (a, b) =>
  a.time - b.time || Number(a.author > b.author) - Number(a.author < b.author) || Number(a.session) - Number(b.session) || Number(a.seq) - Number(b.seq);

export class MessageWindow {
  #run;
  #room;
  #pageSize;
  /** @type {Map<string, RoomMessage>} */
  #messages = new Map();
  #paged = 0; // how many messages were asked for
  #appended = 0; // and how many have come live since
  #hasHistory = true;
  /** Where the list begins, if older messages are stored. A cut has no cursor. @type {{ oldest: RoomMessage, before: string | null } | null} */
  #edge = null;
  /** @type {Promise<void> | null} */
  #loading = null;
  #retracted = new Set(); // while a page is on its way
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;

  /** @param {import("./store_core.mjs").Run<Fields>} run @param {Room} room @param {number} pageSize */
  constructor(run, room, pageSize) {
    this.#run = run;
    this.#room = room;
    this.#pageSize = pageSize;
  }

  async follow() {
    const { defer, set } = this.#run;
    const live = this.#room.messages(); // It begins before the first page, so nothing falls between the two.
    defer(() => live.return?.());
    defer(() => clearTimeout(this.#timer));
    defer(this.#room.on("retracted", ({ id }) => this.#retract(id)));
    set({ loadOlder: async () => (this.#edge ? await this.#load() : undefined) });
    void this.#load();
    for await (const message of live) {
      if (this.#messages.has(message.id)) continue;
      this.#messages.set(message.id, message);
      // A newcomer fetches the whole history, of which it wants to see one page.
      if (isKept(message) && !message.late && this.#appended < MAX_APPENDED) this.#appended++;
      this.#showSoon();
    }
  }

  /** @param {string} id */
  #retract(id) {
    if (this.#loading) this.#retracted.add(id);
    if (this.#messages.delete(id)) this.#showSoon();
  }

  #load() {
    return (this.#loading ??= this.#addPage().catch((error) => {
      this.#run.set({ isLoadingOlder: false });
      this.#run.fail(error);
    }));
  }

  async #addPage() {
    const { get, set, signal } = this.#run;
    set({ isLoadingOlder: this.#edge !== null });
    const wanted = get().data.filter(isKept).length + this.#pageSize;
    const options = this.#edge?.before ? { before: this.#edge.before, limit: this.#pageSize } : { limit: wanted };
    [this.#paged, this.#appended] = [wanted, 0];
    /** @type {HistoryPage} */
    const { messages, before } = await patiently(signal, () => this.#room.history(options)).catch((error) => {
      if (error.kind !== "mode_mismatch") throw error;
      this.#hasHistory = false;
      return { messages: [], before: null };
    });
    for (const message of messages) {
      if (!this.#messages.has(message.id) && !this.#retracted.has(message.id)) this.#messages.set(message.id, message);
    }
    this.#edge = before === null ? null : { oldest: messages[messages.length - 1], before };
    this.#retracted.clear();
    this.#loading = null;
    this.#show();
  }

  /** A burst of messages is sorted and rendered once. */
  #showSoon() {
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      if (!this.#loading) this.#show();
    });
  }

  #show() {
    const edge = this.#edge;
    const all = [...this.#messages.values()].filter((message) => !edge || compare(message, edge.oldest) >= 0).sort(compare);
    const kept = all.filter(isKept);
    const newest = kept.slice(-(this.#paged + this.#appended));
    const isCut = newest.length < kept.length;
    if (isCut && this.#hasHistory) this.#edge = { oldest: newest[0], before: null };
    const fitting = new Set([newest, all.filter(isSignal).slice(-MAX_UNSTORED), all.filter(isDirect).slice(-MAX_UNSTORED)].flat());
    const shown = all.slice(isCut ? all.indexOf(newest[0]) : 0).filter((message) => fitting.has(message));
    this.#messages = new Map(shown.map((message) => [message.id, message]));
    this.#run.set({ data: reuseItems(this.#run.get().data, shown, "id"), hasOlder: this.#edge !== null, isLoadingOlder: false });
  }
}
