/** A search in one conversation. The sidecar decides what matches. */
import type { History } from "./pages.ts";
import { type Message, messageOf } from "./world.ts";

export const PAGE_HITS = 20;
/** So many characters stand before the word that was found, so that it fits into one line of a narrow window. */
const LEAD_CHARS = 12;

export class Search {
  /** Empty while nothing is searched for. */
  text = "";
  /** Newest first. */
  hits: Message[] = [];
  failure = "";
  #before: string | null = null;
  #running: AbortController | null = null;
  #retracted = new Set<string>(); // while hits are on their way

  constructor(
    private readonly room: History,
    private readonly changed: () => void,
  ) {}

  get isBusy(): boolean {
    return this.#running !== null;
  }

  get hasMore(): boolean {
    return this.#before !== null;
  }

  async find(text: string) {
    this.close();
    this.text = text.trim();
    if (this.text) await this.#read();
  }

  async more() {
    if (this.hasMore && !this.isBusy) await this.#read();
  }

  /** Also cancels the sidecar's scan. */
  close() {
    this.#running?.abort();
    [this.text, this.hits, this.failure, this.#before, this.#running] = ["", [], "", null, null];
    this.changed();
  }

  remove(id: string) {
    this.hits = this.hits.filter((hit) => hit.id !== id);
    if (this.isBusy) this.#retracted.add(id);
  }

  async #read() {
    const { signal } = (this.#running = new AbortController());
    this.#retracted.clear();
    this.failure = "";
    this.changed();
    try {
      // Without `searchFields`, the author's name and a picture's ticket would match too.
      const page = await this.room.history({ search: this.text, searchFields: ["text"], before: this.#before, limit: PAGE_HITS, signal });
      if (signal.aborted) return;
      this.hits.push(...page.messages.filter(({ id }) => !this.#retracted.has(id)).map(messageOf));
      this.#before = page.before;
    } catch (error) {
      if (signal.aborted) return;
      this.failure = (error as Error).message;
    }
    this.#running = null;
    this.changed();
  }
}

/** Cuts a hit into pieces, from just before the first word that was searched for. Every second piece is such a word. */
export function excerpt(text: string, search: string): string[] {
  const words = search.normalize("NFKC").trim().split(/\s+/);
  const pattern = words.map((word) => word.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|");
  const [lead = "", ...rest] = text.normalize("NFKC").split(new RegExp(`(${pattern})`, "iu"));
  const letters = Array.from(lead);
  return [rest.length && letters.length > LEAD_CHARS ? `…${letters.slice(-LEAD_CHARS).join("")}` : lead, ...rest];
}
