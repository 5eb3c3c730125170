/** What the joins of one room have asked for, so that a new sidecar can be given the same room. */
export const MAX_WAYS = 8;
export const MAX_PEERS = 64; // as many as `topic.join` takes
const NAMING = ["topic", "derive", "topic_id", "password", "key_hex", "invitation"];
// Repeated, the first would send a later request that is to wait, and the second would delete later messages. The third is about one removal.
const FOR_ONE_CALL = ["ask_anyway", "discard", "same_device"];

export class Joins {
  #ways = []; // each spelling of the room, oldest first
  #options = {};
  #greeting; // of the last join by invitation

  /** Takes the params of a join that has succeeded, and its result. */
  add(params, joined) {
    const given = Object.entries(params).filter(([name, value]) => value != null && !FOR_ONE_CALL.includes(name));
    const way = Object.fromEntries(given.filter(([name]) => NAMING.includes(name)));
    const { history, bootstrap = [], greeting, ...options } = Object.fromEntries(given.filter(([name]) => !NAMING.includes(name)));
    if (way.invitation) this.#greeting = greeting;
    const before = this.#options;
    this.#options = { ...before, ...options, access: joined.access, presence: joined.presence };
    // A new sidecar may not know that the room exists, and must not refuse the secret that the last one took.
    if (way.password || way.key_hex || "check_secret" in this.#options) this.#options.check_secret = false;
    this.#options.bootstrap = [...new Set([...bootstrap, ...(before.bootstrap ?? [])])].slice(0, MAX_PEERS);
    if (options.state) this.#options.state = { ...before.state, ...options.state }; // `{}` keeps a limit.
    if (history) {
      // Only limits that the host has named are repeated, as any other could lower a stored one.
      const named = Object.entries({ ...before.history, ...history }).filter(([, limit]) => limit != null);
      // `forever` and a limit of age or number end each other, which the result shows as null.
      const limits = named.map(([name, limit]) => [name, joined.history ? joined.history[name] : limit]);
      this.#options.history = Object.fromEntries(limits.filter(([, limit]) => limit != null));
    }
    // A link or an exported key that is used again could bring a removed device back.
    if (joined.standing && joined.remembered) this.#ways = [{ topic_id: joined.topic_id }];
    else this.#addWay(way);
  }

  /** The params that repeat the joins in order: the first brings an invitation's settings, any may bring the key. */
  repeats(changes) {
    // The invitation alone would empty the greeting. A remembered group has its own, which another window may have replaced.
    return this.#ways.map((way) => ({ ...way, ...(way.invitation && this.#greeting && { greeting: this.#greeting }), ...this.#options, ...changes }));
  }

  /** Whether these params spell the room as an earlier join did. */
  has(params) {
    return this.#ways.some((one) => NAMING.every((name) => one[name] === (params[name] ?? undefined)));
  }

  #addWay(way) {
    const ways = this.#ways;
    if (!this.has(way)) ways.push(way);
    const isSpare = (one, at) => at > 0 && !one.password && !one.key_hex;
    if (ways.length > MAX_WAYS) ways.splice(Math.max(1, ways.findIndex(isSpare)), 1);
  }
}
