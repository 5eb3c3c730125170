/** The node's event `room`: remembered rooms that came by the account, another window or an earlier run. */
import { warn } from "./warnings.mjs";

/** @import { Room } from "./rooms.d.cts" */
/** @typedef {{ topic_id: string, access: string }} Topic */
/** @typedef {{ listener: (room: Room) => void, open: (topic: Topic) => Promise<Room>, seen: Set<string> }} Watcher */

export class Arrivals {
  /** @type {Set<Watcher>} */
  #watchers = new Set();
  #isDue = false;
  #node;

  /**
   * `isOwn` says whether the app has the room from `create` or `join`, and `isOver` whether an error is the end of the process.
   * @param {{ list(): Promise<Topic[]>, isOwn(id: string): boolean, inTurn(work: () => Promise<void>): Promise<void>, isOver(error: unknown): boolean }} node
   */
  constructor(node) {
    this.#node = node;
  }

  /** @param {Watcher["listener"]} listener @param {Watcher["open"]} open */
  on(listener, open) {
    const watcher = { listener, open, seen: new Set() };
    this.#watchers.add(watcher);
    this.look();
    return () => void this.#watchers.delete(watcher);
  }

  /** @param {{ type: string, topic_id: string, state?: string }} event */
  hear({ type, topic_id, state }) {
    if (type !== "topic.state" && type !== "group.changed") return;
    for (const { seen } of this.#watchers) {
      if (state === "left") seen.delete(topic_id);
      else if (this.#node.isOwn(topic_id)) seen.add(topic_id);
      else if (!seen.has(topic_id)) this.look();
    }
  }

  look() {
    if (this.#isDue || this.#watchers.size === 0) return;
    this.#isDue = true;
    this.#node.inTurn(() => this.#openNew()).catch(this.#report);
  }

  async #openNew() {
    this.#isDue = false;
    for (const topic of await this.#node.list()) {
      for (const watcher of this.#watchers) {
        if (this.#node.isOwn(topic.topic_id)) watcher.seen.add(topic.topic_id);
        if (watcher.seen.has(topic.topic_id)) continue;
        const room = await watcher.open(topic).catch(this.#report);
        if (!room) continue;
        watcher.seen.add(room.id);
        queueMicrotask(() => this.#watchers.has(watcher) && watcher.listener(room));
      }
    }
  }

  #report = (/** @type {Error} */ error) => {
    if (!this.#node.isOver(error)) warn(`a room has arrived, but could not be opened: ${error.message}`);
  };
}
