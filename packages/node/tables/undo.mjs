/** Takes back own transactions, and keeps what others have written since. */
import { isUnedited } from "../copies.mjs";
import { isRow } from "./format.mjs";

/** @import { Edits, Rows, Step } from "./rows.mjs" */

const UNDO_STEPS = 100; // as many as TinyBase's checkpoints keep
const QUICK_MS = 1000; // Ours: a longer pause ends a thought.

/** The rows that a step edits, with all values as one, or null if it creates or deletes a row. @param {Step} step */
function placeOf(step) {
  if (step.some(({ home, keys }) => isRow(home) && keys.some(({ key }) => key === home))) return null;
  return JSON.stringify([...new Set(step.map(({ home }) => (isRow(home) ? home : "")))].sort());
}

/** Whether one step has all cells of the other: a move along one axis changes only one of a drag's cells. @param {Step[]} steps */
function haveSameCells(...steps) {
  const [one, other] = steps.map((step) => step.flatMap(({ keys }) => keys.map(({ key }) => key)));
  return new Set([...one, ...other]).size === Math.max(one.length, other.length);
}

/** The steps as one, or null if somebody else has changed a cell between them. @param {Step[]} steps @returns {Step | null} */
function join(steps) {
  /** @type {Map<string, Map<string, Step[0]["keys"][0]>>} */
  const homes = new Map();
  for (const { home, keys } of steps.flat()) {
    const joined = homes.get(home) ?? new Map();
    homes.set(home, joined);
    for (const change of keys) {
      const earlier = joined.get(change.key);
      if (earlier && !isUnedited(earlier.after, change.before)) return null;
      joined.set(change.key, { ...(earlier ?? change), after: change.after });
    }
  }
  return Array.from(homes, ([home, joined]) => ({ home, keys: [...joined.values()] }));
}

export class Undo {
  /** @type {Step[]} */
  #undos = [];
  /** @type {Step[]} */
  #redos = [];
  /** When each step was last added to, since the last undo or redo. @type {WeakMap<Step, number>} */
  #times = new WeakMap();
  #rows;

  /** @param {Rows} rows */
  constructor(rows) {
    this.#rows = rows;
  }

  /** @param {Step} step */
  record(step) {
    const [undos, place, now] = [this.#undos, placeOf(step), Date.now()];
    const isRecent = (/** @type {Step} */ one) => now - (this.#times.get(one) ?? -Infinity) < QUICK_MS && placeOf(one) === place;
    let first = undos.length;
    // It looks past the latest step, because a drag may set x and y in turns.
    for (let at = first - 1; place && at >= 0 && isRecent(undos[at]); at--) if (haveSameCells(undos[at], step)) first = at;
    const joined = join([...undos.slice(first), step]);
    if (joined) undos.length = first;
    this.#times.set(joined ?? step, now);
    if (undos.push(joined ?? step) > UNDO_STEPS) undos.shift();
    this.#redos.length = 0;
  }

  undo() {
    return this.#revert(this.#undos, this.#redos);
  }

  redo() {
    return this.#revert(this.#redos, this.#undos);
  }

  canUndo() {
    return this.#canRevert(this.#undos);
  }

  canRedo() {
    return this.#canRevert(this.#redos);
  }

  /** @param {Step[]} steps */
  #canRevert(steps) {
    return steps.some((step) => step.some((one) => this.#opposite([one]).get(one.home)?.size));
  }

  /** Reverts the latest step of which something is left. @param {Step[]} from @param {Step[]} to */
  #revert(from, to) {
    this.#times = new WeakMap();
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
      if (!life) edits.set(home, new Map([...left].filter(([key, before]) => !isUnedited(before, now.get(key)))));
      // All cells are written again, so that another member's deletion takes the whole row or nothing.
      else if (!life.after) edits.set(home, new Map([...now, ...left]));
      else if (left.size === keys.length && now.size === keys.length) edits.set(home, new Map([[home, false]]));
    }
    return edits;
  }
}
