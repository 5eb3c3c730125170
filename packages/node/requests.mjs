/** A room's requests and messages to one member. The rules are the sidecar's (docs/reference/requests.md). */
import { checkOptions } from "./options.mjs";
import { decode, encode, fromBase64, toBase64 } from "./payload.mjs";
import { warn } from "./warnings.mjs";

export const REQUEST_TYPES = ["topic.request", "topic.request_ended", "topic.direct"];
const REQUEST_MS = 20_000;
const LONGEST_REQUEST_MS = 300_000; // what `topic.request` takes
const ANSWER_MS = 30_000; // how long a call may take beyond its own waiting
const MAX_ERROR_CHARS = 256; // what the member gets
const CANCELLED = { code: 1003, kind: "cancelled", message: "the request was cancelled", retryable: true };

// errors.cjs has the same class for `require`, so both are known by a mark.
const FOR_CALLER = Symbol.for("kukuri.HandlerError");

/** Throw it in a request handler to tell the member who has asked why. Of any other error, they get only "failed". */
export class HandlerError extends Error {
  name = "HandlerError";

  get [FOR_CALLER]() {
    return true;
  }
}

export class Requests {
  #node;
  #room;
  #handlers = new Map();
  #listens = false; // to signals
  #abandoned = null; // the ids of the requests that were running when the room ended
  #running = new Map(); // request id → the AbortController of its handler
  #declared = Promise.resolve();
  #sending = new Map(); // member → its last message that is not through

  /** `room` has `maxPayloadBytes`, `checks`, and `take`, which hands a `topic.direct` to the loops or returns null. */
  constructor(node, room) {
    this.#node = node;
    this.#room = room;
  }

  async handle(name, handler) {
    if (handler !== null && typeof handler !== "function") throw new TypeError("handle needs a name and a function, or null to remove it");
    await this.#declare(() => {
      const before = this.#handlers.get(name) ?? null;
      this.#set(name, handler);
      return () => this.#set(name, before);
    });
  }

  /** Asks for signals, or for no more. */
  async listen(listens) {
    await this.#declare(() => {
      this.#listens = listens;
      return () => (this.#listens = false);
    });
  }

  /** `change` returns a function that undoes it. */
  async #declare(change) {
    const declare = async () => {
      const undo = change();
      try {
        await this.#node.inTopic("topic.handle", this.#declaration());
      } catch (error) {
        if (this.#node.isDeath(error)) return; // The next process gets it with the room.
        undo();
        throw error;
      }
    };
    // Each call replaces the last, and Tauri runs commands side by side.
    const declared = this.#declared.then(declare);
    this.#declared = declared.catch(() => {});
    await declared;
  }

  /** Tells the sidecar of the handlers after a join. The room also works where it cannot have any. */
  async restore(topic_id) {
    await this.#node.call("topic.handle", { topic_id, ...this.#declaration() }).catch((error) => {
      if (this.#node.isDeath(error)) throw error;
      if (this.#handlers.size > 0) warn(`the room's handlers get no requests: ${error.message}`);
    });
  }

  async request(memberId, name, data = null, options = {}) {
    checkOptions("request", options, ["timeoutMs", "signal"]);
    const { timeoutMs = REQUEST_MS, signal } = options;
    const cancelled = () => Object.assign(this.#node.errorOf("topic.request", CANCELLED), { cause: signal.reason });
    if (signal?.aborted) throw cancelled();
    const label = signal && crypto.getRandomValues(new Uint32Array(4)).join("-");
    const asked = this.#call("topic.request", { endpoint_id: memberId, name, payload_b64: toBase64(encode(data, "a request")), label }, timeoutMs);
    const declared = this.#declared;
    let abort;
    const answer = await new Promise((resolve, reject) => {
      asked.then(resolve, reject);
      abort = () => {
        // It waits as the request does, so as not to overtake it. If it fails, the request has ended anyway.
        declared.then(() => this.#node.inTopic("topic.cancel", { label })).catch(() => {});
        reject(cancelled());
      };
      signal?.addEventListener("abort", abort, { once: true });
    }).finally(() => signal?.removeEventListener("abort", abort));
    return decode(fromBase64(answer.payload_b64));
  }

  async send(to, data) {
    // A member that was looked up and not found must not turn the message into one to everybody.
    if (typeof to !== "string") throw new TypeError("`to` must be a member's id: leave it out to send to everybody");
    const payload = encode(data, "a message");
    const params = { endpoint_id: to, payload_b64: toBase64(payload) };
    // One at a time keeps the order, and an absent member holds up no other.
    const sent = Promise.resolve(this.#sending.get(to))
      .then(() => this.#room.checks.require(payload))
      .then(() => this.#call("topic.send", params, REQUEST_MS));
    const through = sent.catch(() => {}).then(() => this.#sending.get(to) === through && this.#sending.delete(to));
    this.#sending.set(to, through);
    return { id: (await sent).message_id, state: "delivered" };
  }

  /** Takes one of `REQUEST_TYPES`, and resolves when the loops have room for the next event. */
  async hear(event) {
    if (event.type === "topic.request_ended") return this.#abort(event.request_id, event.reason);
    if (!event.owners.includes(this.#node.name)) return; // It is for another window.
    if (event.type === "topic.request") return void this.#serve(event);
    const taken = this.#room.take(event);
    this.#respond(event, { declined: !taken }).catch(() => {}); // The sender learns that the outcome is unknown.
    await taken;
  }

  /** Aborts the running handlers, when the event that would do so may never come. */
  abortAll(reason) {
    for (const id of this.#running.keys()) this.#abort(id, reason);
    if (reason === "left") this.#abandoned ??= [...this.#running.keys()];
  }

  /** In Tauri the sidecar outlives the node, and must not keep members waiting for it. */
  close(topic_id) {
    this.abortAll("left");
    const fail = (request_id) => this.#respond({ request_id }, { error: "the room was closed" });
    this.#node
      .call("topic.handle", { topic_id, owner: this.#node.name })
      .then(() => Promise.all(this.#abandoned.map(fail)))
      .catch(() => {});
  }

  #set(name, handler) {
    if (handler) this.#handlers.set(name, handler);
    else this.#handlers.delete(name);
  }

  #declaration() {
    return { owner: this.#node.name, names: [...this.#handlers.keys()], messages: true, ...(this.#listens && { signals: true }) };
  }

  async #call(method, params, timeoutMs) {
    const timeout_ms = timeoutMs === Infinity ? LONGEST_REQUEST_MS : Math.ceil(timeoutMs);
    if (!Number.isFinite(timeout_ms)) throw new TypeError("timeoutMs must be a number of milliseconds, at most 300000");
    await this.#declared; // A request to this node finds a handler that was not awaited.
    try {
      return await this.#node.inTopic(method, { ...params, timeout_ms }, { timeoutMs: timeout_ms + ANSWER_MS });
    } catch (error) {
      // A request that is too large to be read is refused with the limit of all topics.
      if (error.kind === "message_too_large") error.details.limit = Math.min(error.details.limit, this.#room.maxPayloadBytes);
      throw error;
    }
  }

  async #serve(event) {
    const [handler, controller] = [this.#handlers.get(event.name), new AbortController()];
    this.#running.set(event.request_id, controller);
    try {
      if (!handler) return void (await this.#respond(event, { declined: true }).catch(() => {})); // The sidecar is gone.
      const answer = await handler(decode(fromBase64(event.payload_b64)), event.endpoint_id, controller.signal, event.person ?? undefined);
      if (this.#abandoned) return; // The handler was cut short, so its result is no answer.
      await this.#respond(event, { payload_b64: toBase64(encode(answer ?? null, "an answer")) }).catch((error) => {
        if (!this.#node.isDeath(error)) throw error; // The request has ended with its process.
      });
    } catch (error) {
      // An accidental error can name local paths or quote secrets, so only the host sees it.
      const isForCaller = error?.[FOR_CALLER] === true;
      if (!isForCaller && !isAbort(error, controller.signal)) warn(`the handler of "${event.name}" has failed, and its caller gets only "failed": ${traceOf(error)}`);
      if (!this.#abandoned) await this.#respond(event, { error: isForCaller ? textOf(error) : "failed" }).catch(() => {}); // The sidecar is gone.
    } finally {
      this.#running.delete(event.request_id);
    }
  }

  #respond({ request_id }, outcome) {
    return this.#node.call("topic.respond", { request_id, ...outcome });
  }

  #abort(id, reason) {
    const name = reason === "timeout" ? "TimeoutError" : "AbortError";
    this.#running.get(id)?.abort(new DOMException(`nobody waits for the answer: ${reason}`, name));
  }
}

/** Whether a handler has only given up because nobody waits for its answer. */
const isAbort = (error, signal) => signal.aborted && (error === signal.reason || error?.name === "AbortError");

/** Anything can be thrown, and only some browsers put the message into the stack. */
function traceOf(error) {
  if (Object(error) !== error) return String(error);
  const [text, stack] = [error.message, error.stack].map((one) => (typeof one === "string" ? one : ""));
  return (stack.includes(text) ? stack : `${text}\n${stack}`.trim()) || "it has thrown an object that is no Error";
}

/** The way through UTF-8 replaces half characters, which the sidecar would refuse. */
const textOf = ({ message }) => new TextDecoder().decode(new TextEncoder().encode(String(message).slice(0, MAX_ERROR_CHARS) || "failed"));
