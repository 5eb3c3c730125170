/** The part of a topic's history that is on the screen: a few pages, which move as the reader scrolls. */
import type { HistoryOptions, HistoryPage } from "tauri-plugin-kukuri-api";

import { amend, compareTimes, indexFor, type Message, messageOf } from "./world.ts";

export const PAGE_MESSAGES = 50;
export const MAX_PAGES = 10;
/** With more unread messages than this, a conversation opens at the oldest of the newest so many. */
const MAX_UNREAD = 1000;

export interface History {
  history(options?: HistoryOptions): Promise<HistoryPage>;
}

/** `messages` are oldest first. */
interface Page {
  before: string | null;
  after: string | null;
  messages: Message[];
}

/** Whether a call has failed because its message has left the history. */
export const isGone = (error: unknown) => (error as { kind?: string }).kind === "unknown_message";

export class Pages {
  /** The reader is at the newest message, and moves on with the next. */
  isFollowing = true;
  /** The message that the reader has jumped to, and whether it has yet to be scrolled into view. */
  hit: string | null = null;
  isJumping = false;
  /** The first message that was unread when the conversation was opened. */
  firstUnread: string | null = null;
  #pages: Page[] = []; // newest first
  #retracted = new Set<string>(); // while a page is on its way
  #changed = new Map<string, Message>(); // likewise
  #turn = Promise.resolve();
  #waiting = 0;

  constructor(private readonly room: History) {}

  get isBusy(): boolean {
    return this.#waiting > 0;
  }

  get hasOlder(): boolean {
    return Boolean(this.#pages.at(-1)?.before);
  }

  get hasNewer(): boolean {
    return Boolean(this.#pages[0]?.after);
  }

  get messages(): Message[] {
    return this.#pages.toReversed().flatMap(({ messages }) => messages);
  }

  /** The pages, and those of the `heard` messages that belong among them: the sidecar may not have these. */
  shown(heard: Message[]): Message[] {
    const stored = this.messages;
    const [first, last] = [stored[0], stored.at(-1)];
    const isInside = (one: Message) => (!this.hasOlder || !first || compareTimes(first, one) < 0) && (!this.hasNewer || (last && compareTimes(one, last) < 0));
    const marks = new Map(stored.map(({ id, delivery }) => [id, delivery]));
    const shown = heard
      .filter((one) => marks.has(one.id) || isInside(one))
      .map((one) => (marks.get(one.id) && one.delivery !== "acked" ? { ...one, delivery: marks.get(one.id) } : one));
    const ids = new Set(shown.map(({ id }) => id));
    for (const message of stored) {
      if (!ids.has(message.id)) shown.splice(indexFor(message, shown), 0, message);
      ids.add(message.id);
    }
    return shown;
  }

  /** Gives messages the reactions that the pages have for them, which leave out those who are muted. */
  withStoredReactions(messages: Message[]): Message[] {
    const stored = new Map(this.messages.map(({ id, reactions }) => [id, reactions]));
    return messages.map((one) => ({ ...one, reactions: stored.get(one.id) }));
  }

  /** Reads the page around the first unread message, or else the newest. */
  begin(): Promise<void> {
    return this.#inTurn(async () => {
      const first = (await this.room.history({ unread: "", limit: MAX_UNREAD })).messages.at(-1);
      this.#pages = [await this.#read(first ? { around: first.id } : {})];
      if (first) [this.firstUnread, this.isJumping, this.isFollowing] = [first.id, true, false];
    });
  }

  older(): Promise<void> {
    return this.#inTurn(async () => {
      const before = this.#pages.at(-1)?.before;
      if (before) this.#pages = [...this.#pages, await this.#read({ before })].slice(-MAX_PAGES);
    });
  }

  newer(): Promise<void> {
    return this.#inTurn(async () => {
      const after = this.#pages[0]?.after;
      if (after) this.#pages = [await this.#read({ after }), ...this.#pages].slice(0, MAX_PAGES);
    });
  }

  jump(id: string): Promise<void> {
    return this.#inTurn(async () => {
      this.#pages = [await this.#read({ around: id })];
      [this.hit, this.isJumping, this.isFollowing] = [id, true, false];
    });
  }

  /** Reads the newest page for a reader who follows, and otherwise reads again from the oldest message on the screen. */
  refresh(): Promise<void> {
    return this.#inTurn(async () => {
      const newest = this.isFollowing ? await this.#read({}) : null;
      // The reader may have scrolled away during that read.
      const pages = [(this.isFollowing ? null : await this.#readOldest()) ?? newest ?? (await this.#read({}))];
      while (pages[0]!.after && pages.length < MAX_PAGES) pages.unshift(await this.#read({ after: pages[0]!.after }));
      this.#pages = pages;
    });
  }

  remove(id: string) {
    for (const page of this.#pages) page.messages = page.messages.filter((message) => message.id !== id);
    if (this.isBusy) this.#retracted.add(id);
  }

  change(message: Message) {
    amend(this.messages, message);
    if (this.isBusy) this.#changed.set(message.id, message);
  }

  /** Returns the oldest page whose first message is still in the history. */
  async #readOldest(): Promise<Page | null> {
    for (const { id } of this.#pages.toReversed().flatMap(({ messages }) => messages[0] ?? [])) {
      try {
        const first = await this.#read({ around: id, limit: 1 });
        if (!first.after) return first;
        const rest = await this.#read({ after: first.after, limit: PAGE_MESSAGES - 1 });
        return { before: first.before, after: rest.after, messages: [...first.messages, ...rest.messages] };
      } catch (error) {
        if (!isGone(error)) throw error;
      }
    }
    return null;
  }

  async #read(where: HistoryOptions): Promise<Page> {
    const { messages, before, after } = await this.room.history({ limit: PAGE_MESSAGES, ...where });
    return { before, after, messages: messages.map(messageOf).reverse() };
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    this.#waiting++;
    const done = this.#turn.then(work).finally(() => {
      for (const id of this.#retracted) this.remove(id);
      this.#retracted.clear();
      for (const message of this.#changed.values()) amend(this.messages, message);
      this.#changed.clear();
      this.#waiting--;
    });
    this.#turn = done.catch(() => {});
    return done;
  }
}
