/** Recognises repeats for a node without a profile, whose restarted sidecar fetches the room's history anew. */
export const MAX_SESSIONS = 10_000;

export class Seen {
  #sessions = new Map(); // author and session → ascending ranges of the numbers seen

  /** Returns false for a message that was added before. */
  add({ author, session, seq }) {
    if (seq === null) return true;
    const key = `${author} ${session}`;
    const ranges = this.#sessions.get(key) ?? [];
    this.#sessions.delete(key);
    this.#sessions.set(key, ranges);
    if (this.#sessions.size > MAX_SESSIONS) this.#sessions.delete(this.#sessions.keys().next().value);
    return add(ranges, seq);
  }

  /** Lets a message come once more. */
  delete({ author, session, seq }) {
    const ranges = this.#sessions.get(`${author} ${session}`) ?? [];
    const at = ranges.findIndex(([first, last]) => first <= seq && seq <= last);
    if (at >= 0) ranges.splice(at, 1, ...[[ranges[at][0], seq - 1], [seq + 1, ranges[at][1]]].filter(([first, last]) => first <= last));
  }
}

/** Adds a number to ascending [first, last] ranges. Returns false if they held it. */
function add(ranges, seq) {
  const at = ranges.findLastIndex(([first]) => first <= seq);
  const [before, after] = [ranges[at], ranges[at + 1]];
  if (before && seq <= before[1]) return false;
  const [extendsBefore, extendsAfter] = [before?.[1] === seq - 1, after?.[0] === seq + 1];
  if (extendsBefore && extendsAfter) before[1] = ranges.splice(at + 1, 1)[0][1];
  else if (extendsBefore) before[1] = seq;
  else if (extendsAfter) after[0] = seq;
  else ranges.splice(at + 1, 0, [seq, seq]);
  return true;
}
