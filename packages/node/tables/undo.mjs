/** Takes back own transactions, and keeps what others have written since. */
import { isUnedited } from "../copies.mjs";
import { isRow } from "./format.mjs";

/** @import { Edits, Rows, Step } from "./rows.mjs" */

const UNDO_STEPS = 100; // as many as TinyBase's checkpoints keep
const TYPING_MS = 1000; // Ours: a longer pause ends a thought.

/** The one text that a step changes, if it changes nothing else. @param {Step} step */
const textOf = ([{ keys }, other]) => (!other && keys.length === 1 && typeof keys[0].after === "string" ? keys[0] : null);

export class Undo {
  /** @type {Step[]} */
  #undos = [];
  /** @type {Step[]} */
  #redos = [];
  #lastTime = -Infinity;
  #rows;

  /** @param {Rows} rows */
  constructor(rows) {
    this.#rows = rows;
  }

  /** @param {Step} step */
  record(step) {
    const last = this.#undos.at(-1);
    const [typed, earlier] = [textOf(step), last && textOf(last)];
    if (typed && earlier?.key === typed.key && earlier.after === typed.before && Date.now() - this.#lastTime < TYPING_MS) earlier.after = typed.after;
    else if (this.#undos.push(step) > UNDO_STEPS) this.#undos.shift();
    this.#lastTime = Date.now();
    this.#redos.length = 0;
  }

  undo() {
    return this.#revert(this.#undos, this.#redos);
  }

  redo() {
    return this.#revert(this.#redos, this.#undos);
  }

  /** Reverts the latest step of which something is left. @param {Step[]} from @param {Step[]} to */
  #revert(from, to) {
    this.#lastTime = -Infinity;
    for (let step; (step = from.pop()); ) {
      const reverted = this.#rows.commit(this.#opposite(step));
      if (reverted.length === 0) continue;
      for (const { home } of reverted) this.#rows.dirty.add(home);
      to.push(reverted);
      return true;
    }
    return false;
  }

  /** @param {Step} step */
  #opposite(step) {
    /** @type {Edits} */
    const edits = new Map();
    for (const { home, keys } of step) {
      const now = this.#rows.read(home);
      const life = isRow(home) ? keys.find(({ key }) => key === home) : undefined;
      if (isRow(home) && now.get(home) !== (life?.after ?? true)) continue;
      const left = new Map(keys.filter(({ key, after }) => isUnedited(after, now.get(key))).map(({ key, before }) => [key, before]));
      if (!life) edits.set(home, left);
      // All cells are written again, so that another member's deletion takes the whole row or nothing.
      else if (!life.after) edits.set(home, new Map([...now, ...left]));
      else if (left.size === keys.length && now.size === keys.length) edits.set(home, new Map([[home, false]]));
    }
    return edits;
  }
}
