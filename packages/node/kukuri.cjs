/** Starts a sidecar for rooms. The rooms themselves are ES modules, because pages of Tauri load the same files. */
const { RpcError, SidecarClosed, SidecarExit } = require("./errors.cjs");
const { forStorageKey } = require("./find.cjs");
const { STORAGE_ERROR } = require("./keep.cjs");
const { copyOf } = require("./kept_settings.cjs");
const { tidyName } = require("./names.cjs");
const { typedOptions } = require("./option_types.cjs");
const { KEEP_OPTIONS, knownOptions, SPAWN_OPTIONS } = require("./options.cjs");
const runtime = require("./runtime.cjs");
const { Sidecar } = require("./sidecar.cjs");

const OPTIONS = ["app", "network", "dataDir", "ephemeral", "config", "storageKey", ...KEEP_OPTIONS];
const NAME = "rooms";
const KEY_BYTES = 32;
const EVENTS_AHEAD = 256; // few, because each may be a large message

const Kukuri = {
  async open(given = {}) {
    const known = typedOptions("Kukuri.open", knownOptions("Kukuri.open", given, OPTIONS));
    const { app, network, dataDir, ephemeral = Boolean(network && !dataDir), config, storageKey, ...options } = known;
    if (!app) throw new TypeError('Kukuri.open needs the name of your application: { app: "garden" }');
    const [{ eventFilter, Rooms }, { Streams }, { isTable, requireJson }] = await Promise.all([import("./rooms.mjs"), import("./streams.mjs"), import("./payload.mjs")]);
    requireJson(config, "config"); // A promise in it would leave that part at its public defaults.
    const params = { api_version: 1, client: { name: app }, config: copyOf(merged(isTable, network?.config, config)), ...sealing(given) };
    if (dataDir) params.data_dir = runtime.path.resolve(dataDir);
    // The key stays in this process, so that a restarted sidecar is the same member.
    if (ephemeral) Object.assign(params, { ephemeral, secret_key_hex: randomKey() });
    let id, rooms, closed;
    const prepare = async (sidecar) => {
      const started = await sidecar.call("initialize", params);
      if (!id) for (const text of started.warnings) process.emitWarning(text, "KukuriWarning");
      id = started.endpoint_id;
      void rooms?.restarted(id); // Its calls wait until this function has returned.
    };
    const onDown = (...why) => {
      rooms?.stopped();
      options.onDown?.(...why);
    };
    const kept = Sidecar.keep(prepare, { ...(storageKey ? forStorageKey(options) : options), onDown });
    await kept.start();
    const call = (...args) => kept.call(...args);
    const info = await call("node.info").catch((error) => kept.close().then(() => Promise.reject(error)));
    const host = {
      events: kept.subscribe(eventFilter(NAME), { highWaterMark: EVENTS_AHEAD }),
      tidyName,
      Streams,
      call,
      subscribe: (filter, ahead) => kept.openFeed(filter, ahead),
      name: NAME,
      hasProfile: !ephemeral,
      close: () => (closed ??= closeAndWarn(kept)),
      closedError: () => new SidecarClosed(0),
      errorOf: (method, { code, message, ...data }) => new RpcError(method, { code, message, data }),
      run: () => kept.call("ping").then(() => kept.run()),
      runOf: (event) => kept.run(event),
      absolute: (path) => runtime.path.resolve(path),
      isDeath: (error) => error instanceof SidecarExit || error.name === "TimeoutError",
    };
    const provide = (...args) => kept.provide(...args);
    rooms = Object.assign(new Rooms(host, id), { sidecar: kept, provide, offline: info.working_offline });
    return rooms;
  },

  async restore(path, given = {}) {
    const known = knownOptions("Kukuri.restore", given, [...OPTIONS, "password", "newDevice"]);
    const { app, dataDir, password, newDevice } = typedOptions("Kukuri.restore", known);
    const params = { path: runtime.path.resolve(path), password, app, data_dir: dataDir && runtime.path.resolve(dataDir), ...sealing(given) };
    const options = Object.fromEntries(SPAWN_OPTIONS.map((name) => [name, given[name]]));
    const sidecar = Sidecar.spawn(given.storageKey ? forStorageKey(options) : options);
    try {
      return await sidecar.call("profile.restore", { ...params, new_device: newDevice });
    } finally {
      await sidecar.close();
    }
  },
};

async function closeAndWarn(kept) {
  await kept.close();
  const error = kept[STORAGE_ERROR];
  if (error) process.emitWarning(`not everything is saved: ${error}`, "KukuriWarning");
  return error;
}

/** Even `undefined` is refused, as a keychain that has returned nothing must not lead to a plain profile. */
function sealing(options) {
  if (!("storageKey" in options)) return {};
  const key = options.storageKey;
  if (!key) throw new TypeError("storageKey is empty: leave it out for a profile that is not sealed");
  if (typeof key !== "string" || !/^[0-9a-f]{64}$/i.test(key)) throw new TypeError("storageKey must be 32 random bytes, as 64 hex digits");
  return { storage_key_hex: key.toLowerCase() };
}

const randomKey = () => Buffer.from(crypto.getRandomValues(new Uint8Array(KEY_BYTES))).toString("hex");

function merged(isTable, base = {}, changes = {}) {
  const entries = Object.entries(changes).map(([name, value]) => [
    name,
    isTable(value) && isTable(base[name]) ? merged(isTable, base[name], value) : value,
  ]);
  return { ...base, ...Object.fromEntries(entries) };
}

module.exports = { Kukuri, OPEN_OPTIONS: OPTIONS };
