/** A Vite plugin that gives pages a sidecar for each profile during development. Types are in vite.d.mts. */
import { join, resolve } from "node:path";

import { listen } from "./bridge.mjs";
import { Kukuri, TestNetwork } from "./client.mjs";
import { inspect } from "./inspector/server.mjs";
import { OPEN_OPTIONS } from "./kukuri.cjs";
import { typedOptions, VITE_TYPES } from "./option_types.cjs";
import { checkOptions } from "./options.mjs";
import { failure, Permissions } from "./page/permissions.mjs";
import { exposeSocket, serveChannel } from "./vite/channel.mjs";
import { dataHome, loadKey, showKey, withKey } from "./vite/key.mjs";
import { OwnPages } from "./vite/origins.mjs";
import { requireUnserved } from "./vite/served.mjs";

export const MAX_PROFILES = 16; // Each is a process, and any link to the page can ask for one.
const PROFILE = /^[\p{L}\p{N}][\p{L}\p{M}\p{N}_-]{0,23}$/u;

/** @type {typeof import("./vite.d.mts").kukuri} */
export function kukuri(given) {
  checkOptions("the kukuri plugin", given, [...OPEN_OPTIONS, "permissions", "allowPath", "inspector"]);
  if (!given?.app) throw new TypeError('the kukuri plugin needs the name of your application: kukuri({ app: "garden" })');
  const { permissions, allowPath, inspector: isInspected = true, ...options } = typedOptions("the kukuri plugin", given, VITE_TYPES);
  /**
   * Newest first. When Vite restarts, it makes a new server before it closes the old one.
   * @type {Array<{ key: string, bridge: { url?: string, close(): Promise<void> }, profiles: Profiles, inspector?: { url: string, close(): void } }>}
   */
  const servers = [];
  return {
    name: "kukuri",
    apply: "serve",
    api: { node: (profile = "default") => servers[0].profiles.open(profile), inspector: () => servers[0].inspector?.url },
    transform: (code, id) => (servers[0] ? exposeSocket(code, id, servers[0].key, servers[0].bridge.url) : null),
    /** @param {any} server */
    async configureServer(server) {
      const profiles = new Profiles(options, server.config);
      profiles.folder("default"); // A wrong dataDir fails at the start.
      const granted = { permissions, allowPath };
      void new Permissions(granted); // So does a wrong permission.
      const key = await loadKey(server.config);
      showKey(server, key);
      const open = (/** @type {string} */ profile) =>
        profiles.open(profile).catch((error) => {
          server.config.logger.error(`kukuri: ${error.message}`);
          throw error;
        });
      const ownPages = new OwnPages();
      server.middlewares.use((/** @type {any} */ request, /** @type {unknown} */ _, /** @type {() => void} */ next) => {
        ownPages.learn(request);
        next();
      });
      const hasChannel = server.config.server.ws !== false;
      const remind = (/** @type {string} */ origin) =>
        server.config.logger.warn(`kukuri: a page has come without the key. If it is yours, open ${withKey(origin + server.config.base, key)}`);
      const bridge = hasChannel
        ? serveChannel(server.ws, open, { ownPages, key, remind }, granted)
        : await listen(open, { ...granted, token: key, origins: () => [...ownPages.origins] });
      const inspector = isInspected ? await startInspector(server, options.app, profiles) : undefined;
      servers.unshift({ key, bridge, profiles, inspector });
    },
    // Vite waits for this when it closes a server, so the profiles are unlocked before the next one opens them.
    async buildEnd() {
      const oldest = servers.pop();
      oldest?.inspector?.close();
      await oldest?.bridge.close();
      await oldest?.profiles.close();
    },
  };
}

/**
 * Its address goes only to the terminal, as the token in it must not reach the app's page.
 * @param {any} server @param {string} app @param {Profiles} profiles
 */
async function startInspector(server, app, profiles) {
  const { logger, root } = server.config;
  const inspector = await inspect(`${app} ${root}`, profiles.running).catch((error) => void logger.warn(`kukuri: the inspector cannot start: ${error.message}`));
  if (!inspector) return undefined;
  profiles.onStart = inspector.update;
  const print = () => logger.info(`  ➜  Inspector: ${inspector.url}`);
  const printUrls = server.printUrls;
  server.printUrls = () => {
    printUrls.call(server);
    print();
  };
  if (!server.httpServer) print(); // In middleware mode, Vite prints no addresses.
  return inspector;
}

/** The nodes of one development server. Each starts when a page first asks for it. */
class Profiles {
  /** @type {Map<string, Kukuri>} */
  running = new Map();
  onStart = () => {};
  #options;
  #config;
  /** @type {Map<string, Promise<Kukuri>>} */
  #nodes = new Map();
  /** @type {Promise<TestNetwork> | undefined} */
  #network;

  /** @param {import("./vite.d.mts").ViteOptions} options @param {unknown} config Vite's resolved one */
  constructor(options, config) {
    this.#options = options;
    this.#config = config;
  }

  /** @param {string} typed */
  async open(typed) {
    const name = typed.trim().toLowerCase().normalize(); // Some file systems take "Ben" and "ben" as one folder.
    if (!PROFILE.test(name)) throw failure("invalid_params", "a profile's name has up to 24 letters, digits, - and _, as in ?profile=ben");
    let node = this.#nodes.get(name);
    if (!node) {
      if (this.#nodes.size >= MAX_PROFILES) throw failure("limit_reached", `${MAX_PROFILES} profiles are open: restart Vite to use others`);
      node = this.#start(name);
      this.#nodes.set(name, node);
      node.catch(() => this.#nodes.delete(name)); // A reload tries again.
    }
    return await node;
  }

  /** @param {string} name */
  folder(name) {
    const { dataDir, ephemeral } = this.#options;
    if (!dataDir && ephemeral) return undefined;
    const folder = dataDir ? (typeof dataDir === "function" ? resolve(dataDir(name)) : resolve(dataDir, name)) : undefined;
    requireUnserved(this.#config, folder ?? join(dataHome(), "kukuri-sidecar-apps"), "the private keys", "choose a dataDir outside it");
    return folder;
  }

  async close() {
    await Promise.allSettled([...this.#nodes.values(), this.#network].map(async (one) => (await one)?.close()));
  }

  /** @param {string} name */
  async #start(name) {
    const { app, network, ephemeral = false, command, binary, env } = this.#options;
    if (network === "test") this.#network ??= TestNetwork.start({ command, binary, env });
    const own = { app: `${app}-dev-${name}`, dataDir: this.folder(name), network: network === "test" ? await this.#network : network };
    const node = await Kukuri.open({ ...this.#options, ...own, ephemeral });
    this.running.set(name, node);
    this.onStart();
    return node;
  }
}
