/** The sends of a room that wait for a neighbour, because no history has their messages. */

const VERDICT_MS = 35_000; // The sidecar waits 30 s for a neighbour's verdict. Later, its event must have been lost.
const ADVICE = "send it again when a member is online, or join with `history`";
/** @type {Record<string, string>} */
const WHY = {
  expired: `no member has taken the message in time: ${ADVICE}`,
  refused: "the members have refused the message: see `room.diagnose()`",
  failed: `the room was left or paused before a member took the message: ${ADVICE}`,
  ended: `the room was closed or left before a member confirmed the message: ${ADVICE}`,
  stopped: `the sidecar ended before a member confirmed the message: ${ADVICE}`,
  unknown: `no member is known to have taken the message: ${ADVICE}`,
};

export class Untaken {
  /** The function that ends each wait, and the id of its message, which repeats if it is unsigned. @type {Map<(outcome: string) => void, string>} */
  #waiting = new Map();
  #isOver = false;
  #errorOf;

  /** @param {(method: string, error: object) => Error} errorOf */
  constructor(errorOf) {
    this.#errorOf = errorOf;
  }

  /**
   * Resolves to null once a neighbour has taken the message, and otherwise to the error of its send.
   * @param {string} id @param {number} expiresInMs
   */
  async failure(id, expiresInMs) {
    let timer, end;
    /** @type {string} */
    const outcome = await new Promise((resolve) => {
      if (this.#isOver) resolve("ended");
      this.#waiting.set((end = resolve), id);
      timer = setTimeout(resolve, expiresInMs + VERDICT_MS, "unknown");
    });
    clearTimeout(timer);
    if (end) this.#waiting.delete(end);
    if (outcome === "acked") return null;
    const details = { state: "isolated", next_attempt_at_ms: null };
    return this.#errorOf("topic.publish", { code: 1303, kind: "no_neighbors", message: WHY[outcome], retryable: true, details });
  }

  /** Takes what `topic.published` says. @param {string} id @param {string} state */
  hear(id, state) {
    for (const [end, awaited] of this.#waiting) if (awaited === id) end(state);
  }

  /** Fails the sends that wait, as their messages have gone with the process. */
  stopped() {
    for (const end of this.#waiting.keys()) end("stopped");
  }

  /** Fails the sends that wait, and those whose answer is still on its way. */
  end() {
    this.#isOver = true;
    for (const end of this.#waiting.keys()) end("ended");
  }
}
