/** Keeps a provider's name registered at one process while the host or any page holds it. The latest holder's params apply. */

/** The option of `call` that says which page calls. Without it, the host does. */
const HOLDER = Symbol.for("kukuri.holder");

/**
 * @typedef {(method: string, params: object) => Promise<unknown>} Send
 * @typedef {{ holder: unknown, params: { name?: unknown }, open: Promise<unknown> | null }} Claim `open` until it is answered
 */

class ProviderHolders {
  /** In the order of the calls. @type {Claim[]} */
  #claims = [];

  /** @param {unknown} holder @param {Claim["params"]} params @param {Send} send */
  async register(holder, params, send) {
    const earlier = this.#claims.filter((one) => one.holder === holder && one.params.name === params?.name);
    /** @type {Claim} */
    const claim = { holder, params: { ...params }, open: send("provider.register", params) };
    this.#claims.push(claim);
    try {
      const result = await claim.open;
      this.#drop(earlier);
      return result;
    } catch (error) {
      this.#drop([claim]);
      throw error;
    } finally {
      claim.open = null;
    }
  }

  /** @param {unknown} holder @param {Claim["params"]} params @param {Send} send */
  async unregister(holder, params, send) {
    const named = () => this.#claims.filter((one) => one.params.name === params?.name);
    this.#drop(named().filter((one) => one.holder === holder));
    // A registration that is still on its way may be refused.
    while (named().some(({ open }) => open)) await Promise.allSettled(named().flatMap(({ open }) => open ?? []));
    const heir = named().at(-1);
    if (!heir) return await send("provider.unregister", params);
    await send("provider.register", heir.params);
    return { was_registered: true };
  }

  /** @param {Claim[]} claims */
  #drop(claims) {
    this.#claims = this.#claims.filter((one) => !claims.includes(one));
  }
}

module.exports = { HOLDER, ProviderHolders };
