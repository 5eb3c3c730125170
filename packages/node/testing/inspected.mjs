/** The Vite plugin without Vite, and a program in the place of the inspector's page. */
import { once } from "node:events";
import { request } from "node:http";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";

import { kukuri } from "../vite.mjs";
import { command, env, initialize } from "./real_sidecar.mjs";

const limits = { publish_per_s: 100_000, messages_per_s_per_peer: 100_000, bytes_per_s_per_peer: 100_000_000 };
export const OPTIONS = { app: "garden", ephemeral: true, command, env, config: { ...initialize.config, relay: { mode: "disabled" }, limits } };

/** Gives the plugin what it needs of a server in middleware mode, so that these tests run without `npm ci`. */
export async function startPlugin(options = {}) {
  const printed = [];
  process.env.KUKURI_DEV_KEY ??= "key-of-the-tests";
  const plugin = kukuri({ ...OPTIONS, ...options });
  const config = { root: tmpdir(), logger: { info: (line) => printed.push(line) }, server: { ws: false, fs: { allow: [] } } };
  await plugin.configureServer({ config, middlewares: { use() {} } });
  return { plugin, printed, url: plugin.api.inspector(), nodeOf: plugin.api.node, close: () => plugin.buildEnd() };
}

/** Sends what the page would. A header that is null is left out. */
export async function send(url, path, { method = "POST", ...changes } = {}) {
  const { origin, hash } = new URL(url);
  const headers = Object.entries({ origin, authorization: `Bearer ${hash.slice(1)}`, ...changes }).filter(([, value]) => value !== null);
  const [response] = await once(request(`${origin}${path}`, { method, headers: Object.fromEntries(headers), agent: false }).end(), "response");
  return response;
}

export async function ask(url, name, query) {
  const response = await send(url, `/${name}?${new URLSearchParams(query)}`);
  return JSON.parse(Buffer.concat(await response.toArray()));
}

/** Opens the stream of events. `lines` grows as they come. */
export async function watch(t, url) {
  const response = await send(url, "/events");
  const lines = [];
  createInterface({ input: response }).on("line", (line) => lines.push(JSON.parse(line))).on("error", () => {}); // The server may end first.
  t.after(() => response.destroy());
  return { lines, status: response.statusCode, close: () => response.destroy(), of: (type) => lines.filter(({ event }) => event?.type === type) };
}

/** Returns how many subscriptions a node has: active and passive. */
export async function subscriptions(node) {
  const { limits } = await node.call("metrics.get");
  return [limits.subscriptions.used, limits.passive_subscriptions.used];
}
