/** The feeds of `node.subscribe` in a page. The host marks restarts, and ends the feeds with the page's load. */
import { warn } from "../warnings.mjs";

/** @type {IteratorReturnResult<undefined>} */
const DONE = Object.freeze({ value: undefined, done: true });

/**
 * Begins a feed and shows the sidecar's warnings about its filter.
 * @param {(command: string, args: object) => Promise<any>} ask
 * @param {object} args
 * @returns {Promise<number>}
 */
export async function beginFeed(ask, args) {
  const { feed, warnings } = await ask("subscribe", { ...args, withWarnings: true });
  for (const text of warnings) warn(text);
  return feed;
}

/**
 * @param {(command: string, args: object) => Promise<any>} ask
 * @param {() => Error} closedError
 */
export function pageFeeds(ask, closedError) {
  /** @type {Set<() => Promise<void>>} */
  const ends = new Set();
  let isClosed = false;

  /** A generator would not do, as its `return` does nothing before the first `next`, and waits for a pending one. @param {number} feed */
  function iterate(feed) {
    /** @type {Array<{ event: { type: string, ts_ms: number } }>} */
    let unread = [];
    /** @type {Promise<unknown>} */
    let turn = Promise.resolve();

    async function end() {
      if (ends.delete(end)) await ask("unsubscribe", { feed }).catch(() => {}); // A host that is gone has no feeds.
    }

    async function take() {
      try {
        if (ends.has(end) && unread.length === 0) unread = await ask("next", { feed });
      } catch (error) {
        if (!ends.has(end)) return DONE;
        await end();
        throw error;
      }
      const event = ends.has(end) && unread.shift()?.event;
      if (!event) return await end().then(() => DONE);
      return { value: event.type === "restarted" ? { type: event.type, ts_ms: event.ts_ms } : event, done: false };
    }

    ends.add(end);
    const events = {
      next: () => (turn = turn.then(take, take)),
      return: () => end().then(() => DONE),
      [Symbol.asyncIterator]: () => events,
    };
    return events;
  }

  return {
    /** @param {unknown} filter */
    async subscribe(filter) {
      if (typeof filter !== "object" || !filter || Array.isArray(filter)) throw new TypeError('subscribe takes a filter such as { types: ["topic.*"] }');
      const events = iterate(await beginFeed(ask, { filter })); // Without a name, it is a feed of its own.
      if (!isClosed) return events;
      await events.return();
      throw closedError();
    },
    async close() {
      isClosed = true;
      await Promise.all(Array.from(ends, (end) => end()));
    },
  };
}
