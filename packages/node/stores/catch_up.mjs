/** Paces a list while missed messages pour in. They often come oldest first, so each row would be rendered only to be pushed out. */

export const MAX_TRICKLE = 50; // Ours: so many missed messages at once are shown like live ones.
// Ours. The count falls by ten a second, so a talk with somebody whose clock is slow is no flood.
const [FORGET_MS, MAX_COUNTED] = [100, 200];
// Ours. Batches come 50 to 500 ms apart on a busy computer, and after a repeated request over a second.
const [FIRST_PAUSE_MS, LONGEST_PAUSE_MS] = [250, 2000];
const PAUSES_PER_REST = 8;

export class CatchUp {
  #missed = 0;
  #missedAt = -Infinity;
  #shownAt = 0;
  #pauseMs = 0; // It doubles with each showing.
  #hasLive = false;

  /** Notes a missed message, and returns how many have come lately. @param {number} now */
  missed(now) {
    const forgotten = Math.floor(now / FORGET_MS) - Math.floor(this.#missedAt / FORGET_MS);
    this.#missed = Math.min(MAX_COUNTED, Math.max(0, this.#missed - forgotten) + 1);
    this.#missedAt = now;
    if (this.#missed <= MAX_TRICKLE) this.#pauseMs = 0;
    return this.#missed;
  }

  /** A live message, such as the user's own, does not wait. */
  live() {
    this.#hasLive = true;
  }

  /** @param {number} now */
  shown(now) {
    if (this.#missed > MAX_TRICKLE) this.#pauseMs = Math.min(LONGEST_PAUSE_MS, 2 * this.#pauseMs || FIRST_PAUSE_MS);
    [this.#shownAt, this.#hasLive] = [now, false];
  }

  /** When to show the list next: once the messages pause, or it has rested long enough. */
  get dueAt() {
    return this.#hasLive ? 0 : Math.min(this.#missedAt + this.#pauseMs, this.#shownAt + PAUSES_PER_REST * this.#pauseMs);
  }
}
