/** Answers the sidecar's discovery questions with functions of this program: see Sidecar.provide. */
const { SidecarExit } = require("./errors.cjs");
const { readable, sendPeers } = require("./provider_parts.cjs");

const MAX_ERROR_CHARS = 256; // what provider.respond takes
const processes = new WeakMap(); // Sidecar → Providers

/** The providers at one process. They share a subscription, as the sidecar has few. */
class Providers {
  #sidecar;
  #named = new Map(); // name → { handlers, onError }
  #events = null;
  #turn = Promise.resolve();

  constructor(sidecar) {
    this.#sidecar = sidecar;
  }

  add(name, provider) {
    return this.#inTurn(async () => {
      const kinds = Object.keys(provider.handlers);
      if (!this.#events) this.#listen((this.#events = await this.#sidecar.subscribe({ types: ["provider.request"] })));
      const replaced = this.#named.get(name);
      this.#named.set(name, provider); // The first question may be read together with the answer.
      try {
        await this.#sidecar.call("provider.register", { name, kinds });
      } catch (error) {
        if (replaced) this.#named.set(name, replaced);
        else await this.#forget(name);
        throw error;
      }
      return { stop: () => this.#remove(name, provider) };
    });
  }

  #remove(name, provider) {
    return this.#inTurn(async () => {
      if (this.#named.get(name) !== provider) return;
      await this.#sidecar.call("provider.unregister", { name });
      await this.#forget(name);
    });
  }

  async #forget(name) {
    this.#named.delete(name);
    if (this.#named.size > 0) return;
    const events = this.#events;
    this.#events = null;
    await events.return();
  }

  #inTurn(work) {
    const done = this.#turn.then(work);
    this.#turn = done.catch(() => {});
    return done;
  }

  async #listen(events) {
    try {
      for await (const event of events) {
        const provider = this.#named.get(event.provider);
        if (provider?.handlers[event.kind]) this.#answer(event, provider);
      }
    } catch {
      // the sidecar is gone: its death is told elsewhere
    }
  }

  async #answer(question, { handlers, onError }) {
    const { request_id, kind, timeout_ms } = question;
    const respond = (params) => this.#sidecar.call("provider.respond", { request_id, ...params });
    const timeout = AbortSignal.timeout(Math.max(0, timeout_ms));
    const deadline = performance.now() + timeout_ms;
    try {
      const found = (await handlers[kind](question, timeout)) ?? [];
      if (kind === "publish") {
        await respond({});
      } else if (kind === "admission" && typeof found === "boolean") {
        await respond(found ? {} : { error: "not admitted" });
      } else {
        const complaint = await sendPeers(kind !== "admission" && typeof found === "string" ? [found] : found, respond, deadline);
        if (complaint) await report(complaint, question, onError);
      }
    } catch (error) {
      const text = [...`${error?.message ?? error}`].slice(0, MAX_ERROR_CHARS).join("");
      // This goes first, as `onError` may be slow.
      respond({ error: readable(text) || "failed" }).catch(() => {}); // the sidecar is gone: its death is told elsewhere
      await report(error, question, onError);
    }
  }
}

async function report(error, question, onError) {
  const warn = (what, why) => process.emitWarning(`${what} "${question.provider}" has failed at ${question.kind}: ${why}`, "KukuriWarning");
  try {
    if (onError) await onError(error, question);
    else if (!(error instanceof SidecarExit)) warn("provider", error);
  } catch (again) {
    warn("onError of the provider", again);
  }
}

function provide(sidecar, name, handlers, onError) {
  if (!processes.has(sidecar)) processes.set(sidecar, new Providers(sidecar));
  return processes.get(sidecar).add(name, { handlers, onError });
}

module.exports = { provide };
