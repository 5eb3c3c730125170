/** The writes of a room that have not reached the sidecar, whichever queue of the client holds them. */
import { warn } from "./warnings.mjs";

/** How long an ending waits without any write getting through. Ours: enough for a sidecar that has died to start again. */
export const STALL_MS = 10_000;
const LONGEST_MS = 2 ** 31 - 1; // what setTimeout takes
const STALLED = `the last writes may be lost, as none was stored for ${STALL_MS / 1000} s: await your writes before you close or leave`;

export class Backlog {
  /** Each write's end, and whether it counts for `unsent`. @type {Map<Promise<void>, boolean>} */
  #open = new Map();
  /** @type {Set<() => void>} */
  #onProgress = new Set();
  #added = 0;
  #unsent = 0;
  #onUnsent;

  /** @param {() => void} [onUnsent] is called with the first of a run of writes that count */
  constructor(onUnsent) {
    this.#onUnsent = onUnsent;
  }

  get isEmpty() {
    return this.#open.size === 0;
  }

  /** Returns `write`, whose failure the caller must report. @template T @param {Promise<T>} write */
  add(write, { counts = true } = {}) {
    const end = () => {
      this.#open.delete(ended);
      if (counts) this.#unsent--;
      for (const listener of this.#onProgress) listener();
    };
    /** @type {Promise<void>} */
    const ended = write.then(end, end);
    this.#open.set(ended, counts);
    if (counts) this.#added++;
    if (counts && this.#unsent++ === 0) this.#onUnsent?.();
    return write;
  }

  /** Returns a function that tells whether an answer to a question that is asked now may have missed a write. */
  mark() {
    const ended = this.#added - this.#unsent;
    return () => this.#added > ended;
  }

  /** Waits for the writes so far that count, but no longer than `timeoutMs`. @param {number} timeoutMs @param {Promise<unknown>[]} others end the wait too */
  async stored(timeoutMs, ...others) {
    const writes = [...this.#open].flatMap(([ended, counts]) => (counts ? [ended] : []));
    let timer;
    await Promise.race([Promise.all(writes), new Promise((resolve) => (timer = setTimeout(resolve, Math.min(timeoutMs, LONGEST_MS)))), ...others]);
    clearTimeout(timer);
  }

  /** Waits for all writes so far, as long as some get through. */
  async drain() {
    if (this.isEmpty) return;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let timer;
    let wait = () => {};
    const isStalled = await new Promise((resolve) => {
      wait = () => {
        clearTimeout(timer);
        timer = setTimeout(resolve, STALL_MS, true);
      };
      wait();
      this.#onProgress.add(wait);
      void Promise.all(this.#open.keys()).then(() => resolve(false));
    });
    this.#onProgress.delete(wait);
    clearTimeout(timer);
    if (isStalled) warn(STALLED);
  }
}
