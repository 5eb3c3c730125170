/** The messages of several rooms as one list. Each room has a window of its own, and the list reaches as far back as all of them do. */
import { createStore, reuseItems } from "./core.mjs";
import { compare, isKept, MessageWindow, NO_MESSAGES } from "./messages.mjs";

/** @import { Room, RoomMessage } from "../rooms.d.cts" */
/** @import { Fields, Options } from "./messages.mjs" */
/** @typedef {{ room: Room, window?: MessageWindow, store: import("../stores.d.mts").Store<import("../stores.d.mts").Snapshot<Fields["data"], Fields>> }} Part */

export class Timeline {
  #run;
  /** @type {Part[]} */
  #parts;
  #pageSize;
  #paged; // how many messages were asked for, besides those that have come live
  /** @type {WeakMap<RoomMessage, RoomMessage & { room: Room }>} */
  #rows = new WeakMap();
  /** @type {Promise<void> | null} */
  #loading = null;

  /** @param {import("./core.mjs").Run<Fields>} run @param {Room[]} rooms @param {Options} options */
  constructor(run, rooms, options) {
    this.#run = run;
    this.#pageSize = this.#paged = options.pageSize;
    this.#parts = rooms.map((room) => {
      /** @type {Part} */
      const part = { room, store: createStore(NO_MESSAGES, (inner) => (part.window = new MessageWindow(inner, room, options)).follow(), room) };
      return part;
    });
  }

  follow() {
    const { get, set, defer } = this.#run;
    set({ loadOlder: async () => (get().hasOlder ? await (this.#loading ??= this.#loadOlder()) : undefined) });
    for (const { store } of this.#parts) defer(store.subscribe(() => this.#show()));
    this.#show();
  }

  async #loadOlder() {
    this.#run.set({ isLoadingOlder: true });
    this.#paged += this.#pageSize;
    await Promise.resolve(); // `#loading` is set only then.
    for (let last, part; (part = this.#shortest()) && part.window?.oldest !== last && this.#merge().missing > 0; ) {
      last = part.window?.oldest; // It stays if the room cannot be read just now.
      await part.store.getSnapshot().loadOlder();
    }
    this.#loading = null;
    this.#run.set({ isLoadingOlder: false });
    this.#show();
  }

  /** Of the rooms that have older messages, the one whose window begins last. */
  #shortest() {
    const open = this.#parts.flatMap((part) => (part.window?.oldest ? [{ part, oldest: part.window.oldest }] : []));
    return open.sort((a, b) => compare(a.oldest, b.oldest)).at(-1)?.part;
  }

  #merge() {
    const live = new Set();
    const all = this.#parts.flatMap(({ room, window, store }) =>
      store.getSnapshot().data.map((message) => {
        const row = this.#rows.get(message) ?? { ...message, room };
        this.#rows.set(message, row);
        if (window?.isLive(message.id)) live.add(row);
        return row;
      }),
    );
    all.sort(compare);
    const edge = this.#shortest()?.window?.oldest;
    const paged = all.filter((row) => isKept(row) && !live.has(row) && (!edge || compare(row, edge) >= 0));
    const oldest = paged.length > this.#paged ? paged[paged.length - this.#paged] : edge;
    const shown = all.filter((row) => !oldest || live.has(row) || compare(row, oldest) >= 0);
    return { shown, hasOlder: Boolean(oldest), missing: this.#paged - paged.length };
  }

  #show() {
    const { get, set, fail } = this.#run;
    const snapshots = this.#parts.map(({ store }) => store.getSnapshot());
    const errors = snapshots.flatMap(({ error }) => error ?? []);
    // A room that was left must not take the others off the screen.
    const error = errors.find(({ kind }) => kind !== "closed") ?? (errors.length === snapshots.length && errors[0]);
    if (error) return void fail(error);
    if (this.#loading || snapshots.some(({ status }) => status === "loading")) return;
    const { shown, hasOlder } = this.#merge();
    set({ data: reuseItems(get().data, shown, "id"), hasOlder });
  }
}
