/** The inspector's server. It has a port of its own, so that the browser keeps the app's page away from it. */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";

import { CALLS } from "./calls.mjs";
import { InspectorFeed } from "./feed.mjs";
import { mask } from "./filter.mjs";

/** @import { IncomingMessage, ServerResponse } from "node:http" */
/** @typedef {Map<string, import("../client.d.cts").Kukuri>} Running the profiles that the app has opened, by name */

export const MAX_PAGES = 4; // Each holds one of the six connections that a browser opens to a server.
const FILES = new Map([
  ["/", ["index.html", "text/html"]],
  ["/style.css", ["style.css", "text/css"]],
  ...["page", "room", "draw"].map((name) => /** @type {[string, string[]]} */ ([`/${name}.mjs`, [`${name}.mjs`, "text/javascript"]])),
]);
const HEADERS = {
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
  "cache-control": "no-store",
};

/**
 * When Vite restarts, it may load this module anew, and makes the new server before it closes the old one. Both then share
 * an inspector, whose address stays valid.
 * @type {Map<string, Inspector>}
 */
const shared = (Object(globalThis)[Symbol.for("kukuri-sidecar inspectors")] ??= new Map());

/** Shows the profiles in `running`. Call `update` when they change. @param {string} project @param {Running} running */
export async function inspect(project, running) {
  const inspector = shared.get(project) ?? new Inspector();
  shared.set(project, inspector);
  inspector.sources.add(running);
  function close() {
    if (!inspector.sources.delete(running)) return;
    inspector.feed.update();
    if (inspector.sources.size > 0) return;
    shared.delete(project);
    inspector.close();
  }
  const url = await inspector.url.catch((error) => {
    close();
    throw error;
  });
  return { url, update: () => inspector.feed.update(), close };
}

class Inspector {
  /** @type {Set<Running>} */
  sources = new Set();
  feed = new InspectorFeed(() => this.#running());
  #token = randomBytes(16).toString("hex");
  #server = createServer((request, response) => {
    this.#answer(request, response).catch((error) => reply(response, 500, { error: mask(String(error.message).split("\n")[0]) })); // The log follows.
  });
  url = this.#listen();

  close() {
    this.#server.close().closeAllConnections();
  }

  async #listen() {
    this.#server.on("connection", (socket) => socket.unref());
    await once(this.#server.listen(0, "127.0.0.1").unref(), "listening");
    return `http://127.0.0.1:${Object(this.#server.address()).port}/#${this.#token}`; // A browser sends the fragment to nobody.
  }

  /** @returns {Running} */
  #running() {
    return new Map([...this.sources].flatMap((running) => [...running]));
  }

  /** @param {IncomingMessage} request @param {ServerResponse} response */
  async #answer({ method, url = "", headers, socket }, response) {
    // A site that points its own name at 127.0.0.1 shows in the Host.
    if (headers.host !== `127.0.0.1:${socket.localPort}`) return reply(response, 403, { error: "Open the address that Vite has printed." });
    const { pathname, searchParams } = new URL(url, `http://${headers.host}`);
    const file = FILES.get(pathname);
    if (method === "GET" && file) {
      const text = await readFile(new URL(file[0], import.meta.url));
      return void response.writeHead(200, { ...HEADERS, "content-type": `${file[1]}; charset=utf-8` }).end(text);
    }
    const [given, expected] = [Buffer.from(headers.authorization ?? ""), Buffer.from(`Bearer ${this.#token}`)];
    const isOurPage = method === "POST" && headers.origin === `http://${headers.host}` && given.length === expected.length && timingSafeEqual(given, expected);
    if (!isOurPage) return reply(response, 403, { error: "Open the whole address that Vite has printed, with the part after #." });
    const name = pathname.slice(1);
    if (name === "events") {
      if (this.feed.pages.size >= MAX_PAGES) return reply(response, 429, { error: `The inspector is open in ${MAX_PAGES} tabs. Close one of them.` });
      return this.feed.add(response.writeHead(200, { ...HEADERS, "content-type": "application/x-ndjson" }));
    }
    if (!Object.hasOwn(CALLS, name)) return reply(response, 404, { error: "The inspector has no such call." });
    await this.#call(name, Object.fromEntries(searchParams), response);
  }

  /** @param {string} name @param {Record<string, string>} query @param {ServerResponse} response */
  async #call(name, query, response) {
    const node = this.#running().get(query.profile);
    if (!node) return reply(response, 404, { error: "The app has not opened this profile." });
    const { phase, reason } = Object(node.sidecar).state;
    if (phase === "failed") return reply(response, 503, { error: `The sidecar cannot start again: ${reason.kind}.` });
    if (phase !== "running") return reply(response, 503, { error: "The sidecar has ended, and is being started again." });
    const gone = new AbortController();
    response.on("close", () => gone.abort()); // This ends a search that nobody waits for.
    /** @type {import("./calls.mjs").Call} */
    const call = (method, params = {}) => Object(node).call(method, params, { signal: gone.signal });
    const inRoom = (/** @type {string} */ method, params = {}) => call(method, { ...params, topic_id: query.room || "none" });
    reply(response, 200, await CALLS[name]({ node, query, call, inRoom }));
  }
}

/** @param {ServerResponse} response @param {number} status @param {unknown} value */
function reply(response, status, value) {
  if (response.headersSent) response.destroy();
  else response.writeHead(status, { ...HEADERS, "content-type": "application/json" }).end(JSON.stringify(value));
}
