/**
 * What a page needs of tauri-plugin-kukuri. Types are in index.d.mts.
 *
 *     const node = await Kukuri.open();
 *     const room = await node.join("roses", { history: true });
 *     for await (const message of room.messages({ past: true })) console.log(message.data);
 */
import { invoke } from "@tauri-apps/api/core";

import { checkOptions } from "./options.mjs";
import { pageClient } from "./page/client.mjs";
import { socketLink, tauriLink } from "./page/port.mjs";

export { tidyName } from "./names.mjs";
export { KukuriError } from "./page/client.mjs";
export { userMessage } from "./page/user_message.mjs";
export { HandlerError } from "./requests.mjs";

let socket; // In a plain browser, the Vite plugin stands in for Tauri.
const client = pageClient(() => (socket ??= socketLink()) ?? tauriLink(invoke));

export const { call, start, states, subscribe } = client;

function refuseKey(options) {
  if ("storageKey" in Object(options)) throw new TypeError("a page cannot set storageKey: use tauri_plugin_kukuri::sealed in Rust");
}

export const Kukuri = {
  open(options) {
    refuseKey(options);
    checkOptions("Kukuri.open", options, []);
    return client.open();
  },
  restore(path, options = {}) {
    refuseKey(options);
    checkOptions("Kukuri.restore", options, ["password", "newDevice"]);
    return client.ask("restore", { path, password: options.password, newDevice: options.newDevice });
  },
};
