/** The part of a topic's history that is on the screen: a few pages, which move as the reader scrolls. */
import type { Room } from "tauri-plugin-kukuri-api";

import { indexFor, type Message, messageOf } from "./world.ts";

export const PAGE_MESSAGES = 50;
export const MAX_PAGES = 10;

/** A page is read `from` the `before` of the next newer one. `messages` are oldest first. */
interface Page {
  from: string | null;
  before: string | null;
  messages: Message[];
}

const reaches = ({ before, messages }: Page, ts_ms: number) => before === null || (messages[0]?.ts_ms ?? Infinity) < ts_ms;

export class Pages {
  /** The reader is at the newest message, and moves on with the next. */
  isFollowing = true;
  #pages: Page[] = []; // newest first
  #newer: Page["from"][] = []; // History is read backwards only, so the way forward is remembered.
  #retracted = new Set<string>(); // while a page is on its way
  #turn = Promise.resolve();
  #waiting = 0;

  constructor(private readonly room: Pick<Room, "history">) {}

  get isBusy(): boolean {
    return this.#waiting > 0;
  }

  get hasOlder(): boolean {
    return Boolean(this.#pages.at(-1)?.before);
  }

  get hasNewer(): boolean {
    return this.#newer.length > 0;
  }

  get messages(): Message[] {
    return this.#pages.toReversed().flatMap(({ messages }) => messages);
  }

  /** The pages, and those of the `heard` messages that belong among them: the sidecar may not have these. */
  shown(heard: Message[]): Message[] {
    const stored = this.messages;
    const from = this.hasOlder ? (stored[0]?.ts_ms ?? 0) : -Infinity;
    const until = this.hasNewer ? (stored.at(-1)?.ts_ms ?? 0) : Infinity;
    const shown = heard.filter(({ ts_ms }) => from <= ts_ms && ts_ms <= until);
    const ids = new Set(shown.map(({ id }) => id));
    for (const message of stored) {
      if (!ids.has(message.id)) shown.splice(indexFor(message, shown), 0, message);
      ids.add(message.id);
    }
    return shown;
  }

  older(): Promise<void> {
    return this.#inTurn(async () => {
      const before = this.#pages.at(-1)?.before;
      if (!before) return;
      this.#pages.push(await this.#read(before));
      if (this.#pages.length > MAX_PAGES) this.#newer.push(this.#pages.shift()!.from);
    });
  }

  newer(): Promise<void> {
    return this.#inTurn(async () => {
      if (!this.hasNewer) return;
      const [newer, newest] = [this.#newer.slice(0, -1), this.messages.at(-1)?.ts_ms ?? Infinity];
      let page = await this.#read(this.#newer.at(-1)!);
      // What has come meanwhile lies between that page and ours.
      while (page.before !== this.#pages[0]?.from && !reaches(page, newest)) {
        newer.push(page.from);
        page = await this.#read(page.before);
      }
      [this.#pages, this.#newer] = [[page, ...this.#pages].slice(0, MAX_PAGES), newer];
    });
  }

  /** Reads the newest page for a reader who follows, and otherwise the same stretch of time again. */
  refresh(): Promise<void> {
    return this.#inTurn(async () => {
      const from = this.isFollowing ? null : (this.#pages[0]?.from ?? null);
      const [pages, newer] = [[await this.#read(from)], from === null ? [] : [...this.#newer]];
      const oldest = this.messages[0]?.ts_ms ?? Infinity;
      while (!this.isFollowing && !reaches(pages.at(-1)!, oldest + 1)) {
        pages.push(await this.#read(pages.at(-1)!.before));
        if (pages.length > MAX_PAGES) newer.push(pages.shift()!.from);
      }
      [this.#pages, this.#newer] = [pages, newer];
    });
  }

  remove(id: string) {
    for (const page of this.#pages) page.messages = page.messages.filter((message) => message.id !== id);
    if (this.isBusy) this.#retracted.add(id);
  }

  async #read(from: string | null): Promise<Page> {
    const { messages, before } = await this.room.history({ before: from, limit: PAGE_MESSAGES });
    return { from, before, messages: messages.map(messageOf).reverse() };
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    this.#waiting++;
    const done = this.#turn.then(work).finally(() => {
      for (const id of this.#retracted) this.remove(id);
      this.#retracted.clear();
      this.#waiting--;
    });
    this.#turn = done.catch(() => {});
    return done;
  }
}
