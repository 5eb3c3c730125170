/** Serves pages over the WebSocket that Vite keeps to each of them. */
import { EventEmitter } from "node:events";

import { serve } from "../bridge.mjs";
import { isKey, keyInPage } from "./key.mjs";

/**
 * The page's end. Its text is added to Vite's client, so it can use nothing else of this module.
 * `hot.on` hears nothing during a hot update, so a module that awaits a call would hang.
 * @param {{ key: string, bridge?: string, opened: Promise<WebSocket> }} vite `bridge` is our own port, if Vite has no WebSocket
 * @param {typeof import("../page/port.mjs").portLink} portLink
 * @param {string} profile
 */
function viteLink({ key, bridge, opened }, portLink, profile) {
  const noKey = "this browser lacks the key of the development server: on Vite's computer, open the link with ?key= that Vite has printed in its terminal";
  const ifClosed = key ? "Vite has ended or refused this page: open it on Vite's own computer, at localhost and Vite's port, without a proxy" : noKey;
  if (!key && !document.getElementById("kukuri-no-key")) {
    const notice = Object.assign(document.createElement("div"), { id: "kukuri-no-key", role: "alert", textContent: `kukuri: ${noKey}` });
    notice.style.cssText = "position:fixed;inset:auto 0 0;z-index:2147483647;padding:1em;background:#222;color:#fff;font:14px system-ui";
    notice.addEventListener("click", () => (notice.hidden = true));
    document.documentElement.append(notice);
  }
  if (bridge) return portLink(new WebSocket(`${bridge}/?${new URLSearchParams({ token: key, profile })}`), { ifClosed });
  const link = crypto.getRandomValues(new Uint32Array(2)).join("-");
  const send = async (/** @type {object} */ data) => (await opened).send(JSON.stringify({ type: "custom", event: "kukuri:link", data: { link, ...data } }));
  const port = Object.assign(new EventTarget(), { postMessage: (/** @type {string} */ text) => send({ text }) });
  const close = () => port.dispatchEvent(new Event("close"));
  void opened.then((socket) => {
    if (socket.readyState !== socket.OPEN) close();
    socket.addEventListener("close", close);
    socket.addEventListener("message", (message) => {
      const { data } = JSON.parse(message.data);
      if (data?.link !== link) return;
      if (data.isRefused) close();
      else port.dispatchEvent(new MessageEvent("message", { data: data.text }));
    });
  });
  void send({ profile, key });
  return portLink(port, {
    helloSeconds: 25, // Vite answers nothing while it compiles.
    ifSilent: "Vite's WebSocket does not answer this page: leave server.ws on, and allow its address in the Content-Security-Policy",
    ifClosed,
  });
}

/** Anybody who reaches Vite can read this, so it has neither the key nor the bridge's token. @param {string} key @param {string} [bridgeUrl] */
const addition = (key, bridgeUrl) => `
globalThis.__KUKURI_VITE__ = (${viteLink}).bind(null, {
  key: ${keyInPage(key)},
  bridge: ${JSON.stringify(bridgeUrl && new URL(bridgeUrl).origin)},
  opened: new Promise((resolve) => createHotContext("/@kukuri").on("vite:ws:connect", ({ webSocket }) => resolve(webSocket))),
});
globalThis.__KUKURI_UPDATES__ = 0;
createHotContext("/@kukuri/updates").on("vite:beforeUpdate", ({ updates }) => {
  if (updates.some(({ type, path }) => type === "js-update" && !path.endsWith("css"))) globalThis.__KUKURI_UPDATES__++;
});
`;

/**
 * Makes Vite's client keep its socket for the page, whose own modules may load after the event that names it.
 * It also counts the hot updates, for page/hot_update.mjs.
 * @param {string} code @param {string} id @param {string} key @param {string} [bridgeUrl]
 */
export const exposeSocket = (code, id, key, bridgeUrl) => {
  if (/vite[^/]*\/dist\/client\/client\.mjs(\?|$)/.test(id) && code.includes("function createHotContext")) return { code: code + addition(key, bridgeUrl), map: null };
  // Naming the hot context makes Vite load its client first. Our page client cannot name it, as it may be bundled into a classic script.
  return code.includes(".__KUKURI_VITE__") ? { code: `${code}\nimport.meta.hot;`, map: null } : null;
};

/**
 * @param {any} ws Vite's `server.ws`
 * @param {(profile: string) => Promise<import("../client.d.cts").Kukuri>} open
 * @param {{ ownPages: import("./origins.mjs").OwnPages, key: string, remind(origin: string): void }} guard `remind` is called for the first page without the key
 * @param {import("../bridge.d.mts").ServeOptions} options
 * @returns {import("../bridge.d.mts").Served}
 */
export function serveChannel(ws, open, { ownPages, key, remind }, options) {
  /**
   * The links of each admitted socket. A page has several if it holds several copies of the client.
   * @type {Map<unknown, { origin: string, links: Map<string, { port: EventEmitter, close(): Promise<void> }> }>}
   */
  const pages = new Map();
  let hasReminded = false;

  /** @param {EventEmitter} socket @param {import("node:http").IncomingMessage} request */
  function admit(socket, request) {
    if (!ownPages.sent(request)) return;
    pages.set(socket, { origin: String(request.headers.origin), links: new Map() });
    socket.on("close", () => drop(socket));
  }

  /** @param {unknown} socket */
  async function drop(socket) {
    const links = [...(pages.get(socket)?.links.values() ?? [])];
    pages.delete(socket);
    await Promise.all(links.map((link) => link.close()));
  }

  /** @param {any} message @param {{ socket: unknown, send(event: string, data: object): void }} client */
  function hear(message, client) {
    const { link, profile, text, key: given } = message ?? {};
    if (typeof link !== "string") return;
    const answer = (/** @type {object} */ data) => client.send("kukuri:link", { link, ...data }); // `ws.send` would tell every page.
    const page = pages.get(client.socket);
    if (!page) return answer({ isRefused: true });
    const { links } = page;
    if (typeof profile === "string" && !links.has(link)) {
      if (!isKey(key, given)) {
        if (!hasReminded) remind(page.origin); // Some frameworks print addresses of their own, without the key.
        hasReminded = true;
        return answer({ isRefused: true });
      }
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
