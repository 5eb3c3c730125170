/** Passes the events of all profiles to the inspector's pages, as lines of JSON. It subscribes only while a page is open. */
import { isStore } from "./calls.mjs";
import { mask, shownEvent } from "./filter.mjs";

/** @import { Kukuri } from "../client.d.cts" */
/** @typedef {import("node:stream").Writable} Page */

export const MAX_WAITING_BYTES = 1 << 20; // for each page
const EVENTS_AHEAD = 256; // few, because each may be a large message
const SIGNAL_EVERY_MS = 1000; // Pointers would otherwise push every other event off the page.

export class InspectorFeed {
  /** @type {Map<Page, Map<string, number>>} how many events of each profile a page has missed */
  pages = new Map();
  /** @type {Map<Kukuri, { events: AsyncIterableIterator<any>, failure?: string }>} */
  #watched = new Map();
  #running;

  /** @param {() => Map<string, Kukuri>} running */
  constructor(running) {
    this.#running = running;
  }

  /** @param {Page} page */
  add(page) {
    /** @type {Map<string, number>} */
    const missed = new Map();
    this.pages.set(page, missed);
    page.on("drain", () => {
      for (const [profile, count] of missed) page.write(line({ profile, event: { type: "lagged", ts_ms: Date.now(), missed: count } }));
      missed.clear();
    });
    page.on("close", () => {
      this.pages.delete(page);
      this.update();
    });
    this.update();
  }

  /** Call it when a profile has started or ended. */
  update() {
    const wanted = this.pages.size > 0 ? [...this.#running()] : [];
    for (const [node, { events }] of this.#watched) {
      if (wanted.some(([, one]) => one === node)) continue;
      this.#watched.delete(node);
      void events.return?.();
    }
    for (const [profile, node] of wanted) if (!this.#watched.has(node)) void this.#watch(profile, node);
    const profiles = wanted.map(([name, node]) => ({ name, id: node.id, failure: this.#watched.get(node)?.failure }));
    for (const page of this.pages.keys()) page.write(line({ profiles }));
  }

  /** @param {string} profile @param {Kukuri} node */
  async #watch(profile, node) {
    /** @type {{ events: AsyncIterableIterator<any>, failure?: string }} */
    const watch = { events: node.sidecar.subscribe({ passive: true }, { highWaterMark: EVENTS_AHEAD }) };
    this.#watched.set(node, watch);
    /** Whether each topic is the store of the account's settings. @type {Map<string, boolean>} */
    const isHidden = new Map();
    let signalAt = -Infinity;
    try {
      for await (const event of watch.events) {
        if (event.type === "topic.signal") {
          if (performance.now() < signalAt + SIGNAL_EVERY_MS) continue;
          signalAt = performance.now();
        }
        if (event.type.startsWith("state.") && !isHidden.has(event.topic_id)) {
          const answer = await isStore(Object(node).call, event.topic_id).catch(() => null);
          if (answer === null) continue; // The process has ended.
          isHidden.set(event.topic_id, answer);
        }
        if (!isHidden.get(event.topic_id)) this.#tell(profile, event);
      }
    } catch (error) {
      watch.failure = mask(String(Object(error).message));
      this.update();
    }
  }

  /** @param {string} profile @param {Record<string, any>} event */
  #tell(profile, event) {
    let text;
    for (const [page, missed] of this.pages) {
      if (page.writableLength < MAX_WAITING_BYTES) page.write((text ??= line({ profile, event: shownEvent(event) })));
      else missed.set(profile, (missed.get(profile) ?? 0) + (event.type === "lagged" ? event.missed : 1));
    }
  }
}

const line = (/** @type {object} */ value) => `${JSON.stringify(value)}\n`;
