/** Serves pages over the WebSocket that Vite keeps to each of them. The other end is `viteLink` in page_port.mjs. */
import { EventEmitter } from "node:events";

import { serve } from "./bridge.mjs";

const EXPOSE = `
globalThis.__KUKURI_VITE__ = new Promise((resolve) => createHotContext("/@kukuri").on("vite:ws:connect", ({ webSocket }) => resolve(webSocket)));
`;

/**
 * Makes Vite's client keep its socket for the page, whose own modules may load after the event that names it.
 * @type {import("./vite.d.mts").KukuriPlugin["transform"]}
 */
export const exposeSocket = (code, id) => (/vite[^/]*\/dist\/client\/client\.mjs(\?|$)/.test(id) && code.includes("function createHotContext") ? { code: code + EXPOSE, map: null } : null);

/**
 * @param {any} ws Vite's `server.ws`
 * @param {(profile: string) => Promise<import("./client.d.cts").Kukuri>} open
 * @param {import("./vite_origins.mjs").OwnPages} ownPages
 * @param {import("./bridge.d.mts").ServeOptions} options
 * @returns {import("./bridge.d.mts").Served}
 */
export function serveChannel(ws, open, ownPages, options) {
  /**
   * The links of each admitted socket. A page has several if it holds several copies of the client.
   * @type {Map<unknown, Map<string, { port: EventEmitter, close(): Promise<void> }>>}
   */
  const pages = new Map();

  /** @param {EventEmitter} socket @param {import("node:http").IncomingMessage} request */
  function admit(socket, request) {
    if (!ownPages.sent(request)) return;
    pages.set(socket, new Map());
    socket.on("close", () => drop(socket));
  }

  /** @param {unknown} socket */
  async function drop(socket) {
    const links = [...(pages.get(socket)?.values() ?? [])];
    pages.delete(socket);
    await Promise.all(links.map((link) => link.close()));
  }

  /** @param {any} message @param {{ socket: unknown, send(event: string, data: object): void }} client */
  function hear(message, client) {
    const { link, profile, text } = message ?? {};
    if (typeof link !== "string") return;
    const answer = (/** @type {object} */ data) => client.send("kukuri:link", { link, ...data }); // `ws.send` would tell every page.
    const links = pages.get(client.socket);
    if (!links) return answer({ isRefused: true });
    if (typeof profile === "string" && !links.has(link)) {
      const port = Object.assign(new EventEmitter(), { postMessage: (/** @type {string} */ text) => answer({ text }) });
      links.set(link, { port, ...serve(open(profile || "default"), port, options) });
    }
    links.get(link)?.port.emit("message", text);
  }

  ws.on("connection", admit);
  ws.on("kukuri:link", hear);
  return {
    async close() {
      ws.off("connection", admit);
      await Promise.all([...pages.keys()].map(drop));
    },
  };
}
