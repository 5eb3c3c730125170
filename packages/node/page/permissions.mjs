/** Keeps a page's calls within what its host has granted, by the rules of the Tauri plugin's commands.rs. */
import { lstat, realpath } from "node:fs/promises";
import { basename, dirname, isAbsolute, join } from "node:path";

import { checkOptions } from "../options.mjs";
import { SETS } from "./permission_sets.mjs";

/** @typedef {(method: string, params: any) => Promise<any>} Call */

const INVITE = "topic.invite";
const GROUP_INVITE = "group.invite"; // what the table calls `topic.invite` in a group
const KEEPER_FIELDS = ["keepers", "former_keepers", "keeper_copies"];
const NAMES = Object.keys(SETS).filter((name) => SETS[name].methods.length > 0 && name !== "look");
const METHODS = new Set(NAMES.flatMap((name) => SETS[name].methods));

/** @param {string} kind @param {string} message */
export const failure = (kind, message) => Object.assign(new Error(message), { kind });

export class Permissions {
  #commands = new Set();
  #methods = new Set();
  #allowPath;

  /** @param {import("../bridge.d.mts").ServeOptions} options */
  constructor(options) {
    checkOptions("serve", options, ["permissions", "allowPath"]);
    const { permissions = ["default"], allowPath } = options;
    if (!Array.isArray(permissions) || permissions.some((one) => typeof one !== "string")) {
      throw new TypeError('permissions is a list of names, such as ["default", "talk"]');
    }
    this.#allowPath = allowPath;
    for (const given of permissions) {
      const name = given.replace(/^kukuri:/, "");
      if (name.includes(":")) continue; // A Tauri capability also lists those of other plugins.
      if (!Object.hasOwn(SETS, name) && !METHODS.has(name)) throw new TypeError(`there is no permission "${given}": use ${NAMES.join(", ")}, or one of their methods`);
      const { commands, methods } = SETS[name] ?? { commands: ["call"], methods: [name] };
      for (const command of commands) this.#commands.add(command);
      for (const method of methods) this.#methods.add(method);
    }
  }

  /** @param {string} command */
  requireCommand(command) {
    if (!this.#commands.has(command)) throw refusal("default");
  }

  /**
   * Makes the call if it is allowed, and returns what the page may see of its result.
   * @param {Call} call
   * @param {string} method
   * @param {any} params
   */
  async call(call, method, params) {
    if (typeof params !== "object" || Array.isArray(params)) throw failure("invalid_params", "params must be an object");
    if (method === INVITE) return await this.#invite(call, params);
    this.#require(method);
    if (method === "group.set_role" && params.role === "owner") this.#require("group.make_owner");
    if (method === "account.finish_move") this.#require("topic.leave");
    if ((method === "topic.leave" || method === "account.finish_move") && params.remove_blobs) this.#require("blob.clear");
    if (method === "config.set" && KEEPER_FIELDS.some((field) => params.patch?.[field] !== undefined)) {
      throw failure("not_allowed", "no page may set keepers, former_keepers or keeper_copies");
    }
    if (method === "config.get" || method === "config.set") return await call(method, { ...params, masked: true });
    if (!method.startsWith("blob.") && method !== "profile.backup") return await call(method, params);
    const hasPath = (params.path ?? null) !== null;
    const path = hasPath ? await this.#granted(params.path) : undefined;
    if (path === null) throw failure("not_allowed", "this path is not granted to the page: the host's `allowPath` must accept it");
    const result = await call(method, { ...params, path });
    for (const one of [result, ...(Array.isArray(result.blobs) ? result.blobs : [])]) {
      if (one.path) one.path = await this.#granted(one.path);
    }
    return result;
  }

  /** @param {string} method */
  #require(method) {
    if (!this.#methods.has(method)) throw refusal(NAMES.find((name) => SETS[name].methods.includes(method)));
  }

  /** @param {Call} call @param {any} params */
  async #invite(call, params) {
    const isGroup = await call("group.members", { topic_id: params.topic_id }).then(
      () => true,
      (error) => {
        if (!this.#methods.has(GROUP_INVITE)) this.#require(INVITE);
        if (error.kind !== "mode_mismatch") throw error;
      },
    );
    this.#require(isGroup ? GROUP_INVITE : INVITE);
    const made = await call(INVITE, params);
    // Between the two calls the id may have been left, and joined as the other kind of topic.
    this.#require(made.invitation_id ? GROUP_INVITE : INVITE);
    return made;
  }

  /** Returns the path without links and `..` if the host accepts that, and otherwise null. @param {unknown} path */
  async #granted(path) {
    if (!this.#allowPath || typeof path !== "string" || !isAbsolute(path)) return null;
    const ofNewFile = async () => join(await realpath(dirname(path)), basename(path));
    const real = await lstat(path).then(() => realpath(path), ofNewFile).catch(() => null);
    return real && (await this.#allowPath(real)) === true ? real : null;
  }
}

/** @param {string | undefined} permission */
function refusal(permission) {
  return failure("not_allowed", permission ? `not allowed for this page: its host must grant "${permission}"` : "no page may call this");
}
