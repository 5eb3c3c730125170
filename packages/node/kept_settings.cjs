/** The settings that were changed while a KeptSidecar ran. Every later `initialize` gets them, so no packet leaves under earlier ones. */
const { RpcError, UNADDRESSED } = require("./errors.cjs");

/**
 * @typedef {Record<string, any>} Json
 * @typedef {(method: string, params: Json) => Promise<any>} Send
 * @typedef {{ name: string, field?: string, value: unknown }} Change `field` is one of the section `name`. A `value` of null deletes.
 * @typedef {object} Patch
 * @property {Change[]} changes
 * @property {"open" | "accepted" | "unanswered"} outcome
 * @property {boolean} [isSent] A process has got it, by itself or in `initialize`.
 * @property {boolean} [isWrong] `initialize` has failed because of it, or it changes a locked field.
 */

const INVALID = ["invalid_config", "invalid_params", "parse_error"];

class KeptSettings {
  /** In the order of the calls. @type {Patch[]} */
  #patches = [];
  /** The latest `initialize`: its own `config`, and the patches that went into it. @type {{ base: Json, patches: Patch[] }} */
  #started = { base: {}, patches: [] };

  /**
   * Makes a call at the process that `ready` gives. A patch counts from now on, as a process may start meanwhile.
   * @param {string} method @param {any} params @param {Promise<Send>} ready
   */
  async call(method, params, ready) {
    if (method !== "node.set_offline" && (method !== "config.set" || params?.dry_run)) return await (await ready)(method, params);
    ready.catch(() => {}); // Params that are no JSON fail before it is awaited.
    const sent = copyOf(params);
    if (hasHalfCharacter(sent)) return await (await ready)(method, sent); // No sidecar can read it.
    /** @type {Patch} */
    const patch = { changes: changesOf(method === "config.set" ? sent?.patch : { offline: sent?.offline }), outcome: "open" };
    this.#patches.push(patch);
    let send;
    try {
      send = await ready;
      patch.isSent = true;
      const result = await send(method, sent);
      this.#accept(patch);
      return result;
    } catch (error) {
      patch.outcome = "unanswered";
      // A cancellation, and the error of an unknown request, also end calls that have taken effect.
      const isRefused = error instanceof RpcError && error.kind !== "cancelled" && !(UNADDRESSED in error);
      if (isRefused || !patch.isSent) this.#patches = this.#patches.filter((other) => other !== patch);
      if (isRefused && send && this.#started.patches.includes(patch)) await this.#undo(patch, send).catch(() => {});
      throw error;
    }
  }

  /**
   * Sends `initialize` with the patches, but without those unanswered ones that turn out to be wrong.
   * @param {Json} params @param {Send} send
   */
  async initialize(params, send) {
    const base = copyOf(params?.config ?? {});
    let patches = this.#patches.filter(({ isWrong }) => !isWrong);
    const all = patches;
    /** @param {Patch[]} chosen */
    const attempt = async (chosen) => {
      for (const patch of chosen) patch.isSent = true;
      const result = await send("initialize", chosen.length > 0 ? { ...params, config: patched(base, chosen) } : params);
      this.#started = { base, patches: chosen };
      // Only a start proves the blame, as the cause may also be a file of the profile.
      for (const patch of all) patch.isWrong = !chosen.includes(patch);
      for (const patch of chosen) if (patch.outcome !== "accepted") await this.#undoIfLocked(patch, send).catch(() => {});
      return result;
    };
    for (;;) {
      try {
        return await attempt(patches);
      } catch (error) {
        const suspects = patches.filter((patch) => mayCause(patch, error)).reverse(); // Of two that conflict, the sidecar refuses the later.
        if (suspects.length === 0) throw error;
        for (const suspect of suspects) {
          try {
            return await attempt(patches.filter((patch) => patch !== suspect));
          } catch (again) {
            if (!(again instanceof RpcError)) throw again;
          }
        }
        // Several are wrong, so the error has to name the first.
        const [name, field] = `${/** @type {InstanceType<typeof RpcError>} */ (error).details.field}`.split(".");
        const named = suspects.find(({ changes }) => changes.some((change) => change.value !== null && covers(change, { name, field, value: null })));
        patches = patches.filter((patch) => patch !== (named ?? suspects[0]));
      }
    }
  }

  /** Forgets what the patch overrides, so that the list does not grow with every call. @param {Patch} patch */
  #accept(patch) {
    Object.assign(patch, { outcome: "accepted", isWrong: false });
    for (const earlier of this.#patches.slice(0, this.#patches.indexOf(patch))) {
      const left = earlier.changes.filter((change) => !patch.changes.some((later) => covers(later, change)));
      // An unanswered patch stands or falls as a whole.
      if (earlier.outcome === "accepted" || left.length === 0) earlier.changes = left;
    }
    this.#patches = this.#patches.filter(({ changes, outcome }) => changes.length > 0 || outcome === "open");
  }

  /** `initialize` lets a locked field pass, so a dry run has to judge the patch. @param {Patch} patch @param {Send} send */
  async #undoIfLocked(patch, send) {
    const isLocked = await send("config.set", { patch: nested(patch.changes), dry_run: true }).then(() => false, ({ kind }) => kind === "env_locked");
    if (!isLocked) return;
    patch.isWrong = true;
    await this.#undo(patch, send);
  }

  /**
   * Takes a refused patch out of the process that has started with it.
   * @param {Patch} refused @param {Send} send
   */
  async #undo(refused, send) {
    const { config, locked } = await send("config.get", {});
    const wanted = changesOf(patched(this.#started.base, this.#patches.filter(({ isSent, isWrong }) => isSent && !isWrong)));
    /** @type {Change[]} */
    const changes = [];
    for (const change of changesOf(config)) {
      const { name, field } = change;
      if (locked.includes(field ? `${name}.${field}` : name) || !refused.changes.some((one) => covers(one, change))) continue;
      const before = wanted.find((one) => covers(one, change));
      const value = before?.value === null && field?.startsWith("bind_") ? "off" : (before?.value ?? null); // as `config.set` spells it
      changes.push({ name, field, value });
    }
    await send("config.set", { patch: nested(changes) });
  }
}

/** @param {Patch} patch @param {unknown} error */
function mayCause({ outcome, changes }, error) {
  if (outcome === "accepted" || !(error instanceof RpcError) || !INVALID.includes(error.kind)) return false;
  // A port may come free between two attempts, which would put the blame on any patch.
  return !`${error.details.field}`.startsWith("net.bind_") || changes.some(({ name }) => name.startsWith("net"));
}

/** @param {unknown} value @returns {value is Json} */
const isTable = (value) => typeof value === "object" && value !== null && !Array.isArray(value);

/** What the sidecar would read, and the caller can no longer change. @param {unknown} value */
const copyOf = (value) => JSON.parse(JSON.stringify(value));

/** @param {unknown} value @returns {boolean} */
const hasHalfCharacter = (value) => (typeof value === "string" ? /\p{Cs}/u.test(value) : Object.entries(value ?? {}).flat().some(hasHalfCharacter));

/** @param {Change} change @param {Change} other */
const covers = (change, other) => change.name === other.name && (change.field === undefined || change.field === other.field);

/** The configuration has fields, and sections of fields. @param {unknown} patch @returns {Change[]} */
function changesOf(patch) {
  return Object.entries(isTable(patch) ? patch : {}).flatMap(([name, value]) => {
    if (isTable(value)) return Object.entries(value).map(([field, inner]) => ({ name, field, value: inner }));
    return value === undefined ? [] : [{ name, value }];
  });
}

/** The reverse of `changesOf`. @param {Change[]} changes */
function nested(changes) {
  /** @type {Json} */
  const patch = Object.create(null);
  for (const { name, field, value } of changes) patch[name] = field === undefined ? value : { ...patch[name], [field]: value };
  return patch;
}

/** @param {Json} base @param {Patch[]} patches */
function patched(base, patches) {
  /** @param {Json} table @param {string} key @param {unknown} value */
  const put = (table, key, value) => {
    const { [key]: _, ...others } = table;
    return value === null ? others : { ...others, [key]: value };
  };
  let config = base;
  for (const { name, field, value } of patches.flatMap(({ changes }) => changes)) {
    config = put(config, name, field === undefined ? value : put(isTable(config[name]) ? config[name] : {}, field, value));
  }
  return config;
}

module.exports = { copyOf, KeptSettings };
