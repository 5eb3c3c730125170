/** The providers of a KeptSidecar. Each new process gets them before `initialize`, so that no stranger slips in unasked. */
const { SidecarExit } = require("./errors.cjs");

/**
 * @typedef {import("./client.d.cts").Sidecar} Sidecar
 * @typedef {import("./client.d.cts").Provider} Provider
 * @typedef {NonNullable<import("./client.d.cts").ProviderHandlers["admission"]>} Admission
 * @typedef {object} Entry
 * @property {Parameters<Sidecar["provide"]>} args
 * @property {{ sidecar: Sidecar, provider: Promise<Provider> }} [at] Its latest registration.
 * @property {boolean} [isAccepted]
 */

const DECIDE_SHARE = 0.8; // of a question's time; the rest is for the refusal to arrive

class KeptProviders {
  /** @type {Set<Entry>} */
  #entries = new Set();

  /** @param {Entry["args"]} args @param {Promise<Sidecar>} ready @returns {Promise<Provider>} */
  async add([name, handlers, options], ready) {
    const { admission } = handlers;
    /** @type {Entry} */
    const entry = { args: [name, admission ? { ...handlers, admission: strict(admission.bind(handlers)) } : { ...handlers }, options] };
    const stop = async () => {
      if (!this.#entries.delete(entry)) return;
      const provider = await entry.at?.provider.catch(() => null);
      await provider?.stop().catch((error) => {
        if (!(error instanceof SidecarExit)) throw error;
      });
    };
    this.#entries.add(entry);
    try {
      await this.#register(entry, await ready);
    } catch (error) {
      await stop();
      throw error;
    }
    return { stop };
  }

  /** Registers those that this process lacks. @param {Sidecar} sidecar */
  async restore(sidecar) {
    for (const entry of this.#entries) {
      try {
        await this.#register(entry, sidecar);
      } catch (error) {
        if (entry.isAccepted) throw error; // `add` reports the refusal of a new one.
      }
    }
  }

  /** @param {Entry} entry @param {Sidecar} sidecar */
  async #register(entry, sidecar) {
    if (!this.#entries.has(entry)) return;
    if (entry.at?.sidecar !== sidecar) entry.at = { sidecar, provider: sidecar.provide(...entry.args) };
    await entry.at.provider;
    if (entry.isAccepted) return;
    for (const other of this.#entries) if (other.isAccepted && other.args[0] === entry.args[0]) this.#entries.delete(other);
    entry.isAccepted = true;
  }
}

/**
 * Only `true` admits. A slow handler fails with a TimeoutError, which refuses.
 * @param {Admission} admission @returns {Admission}
 */
function strict(admission) {
  return async (question) => {
    const waitMs = Math.max(0, Math.floor(DECIDE_SHARE * question.timeout_ms));
    const timeout = AbortSignal.timeout(waitMs);
    const late = new Promise((_, reject) => {
      timeout.addEventListener("abort", () => reject(new DOMException(`admission: no decision within ${waitMs} ms`, "TimeoutError")));
    });
    late.catch(() => {}); // A handler that throws at once leaves nobody to wait for it.
    return (await Promise.race([admission(question, timeout), late])) === true;
  };
}

module.exports = { KeptProviders };
