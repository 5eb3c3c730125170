/** Serves a node to pages: over a port, or over WebSockets on loopback. Types are in bridge.d.mts. */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";

import { checkOptions } from "./options.mjs";
import { Session } from "./page/bridge_session.mjs";
import { Permissions } from "./page/permissions.mjs";
import { openPort } from "./ports.mjs";
import { SocketPort } from "./page/socket_port.mjs";

/** @type {Record<string, string>} */
const KINDS = { SidecarExit: "sidecar_ended", SidecarClosed: "closed", TimeoutError: "timeout", AbortError: "cancelled" };

/** @type {typeof import("./bridge.d.mts").serve} */
export function serve(node, port, options = {}) {
  return attach(node, port, new Permissions(options));
}

/** @param {any} node @param {unknown} port @param {Permissions} permissions */
function attach(node, port, permissions) {
  if (!node?.sidecar && !node?.then) throw new TypeError("serve needs the result of Kukuri.open");
  const opened = Promise.resolve(node);
  opened.catch(() => {}); // The page gets this error as the answer to its calls.
  /** @type {Map<unknown, AbortController>} */
  const running = new Map();
  /** @type {Promise<Session> | undefined} */
  let session;
  let ended = Promise.resolve();

  function endSession() {
    ended = session?.then((one) => one.close(), () => {}) ?? ended;
    session = undefined;
  }

  /** @param {any} message */
  async function hear({ hello, cancel, id, command, args }) {
    if (cancel) return running.get(cancel)?.abort();
    if (hello) {
      endSession(); // Some ports outlive a reload.
      return link.send({ hello });
    }
    const controller = new AbortController();
    running.set(id, controller);
    try {
      if (typeof id !== "string") return;
      session ??= ended.then(async () => new Session(await opened, permissions));
      link.send({ id, value: await (await session).answer(command, args ?? {}, controller) });
    } catch (error) {
      link.send({ id, error: describe(Object(error)) });
    } finally {
      running.delete(id);
    }
  }

  const link = openPort(port, hear, endSession);
  return {
    async close() {
      link.close();
      await ended;
    },
  };
}

/** @param {Error & { kind?: string, retryable?: boolean, details?: object }} error */
function describe({ name, message, kind = KINDS[name], retryable = kind === "sidecar_ended" || kind === "timeout", details }) {
  // The page puts the method in front again, and the sidecar's log and the profile's folder are for the host.
  const { data_dir: _, ...shown } = Object(details);
  return { kind, retryable, details: details && shown, message: String(message).replace(/^[a-z]+\.[a-z_]+: |\n--- its last words.*/gs, "") };
}

/** @type {typeof import("./bridge.d.mts").listen} */
export async function listen(node, given) {
  checkOptions("listen", given, ["origins", "permissions", "allowPath", "token"]);
  const { origins, token: secret, ...options } = given;
  if (!Array.isArray(origins) && typeof origins !== "function") throw new TypeError('listen needs the origins of its pages: { origins: ["http://localhost:5173"] }');
  const permissions = new Permissions(options);
  const token = Buffer.from(secret || randomBytes(32).toString("hex"));
  const nodeOf = async (/** @type {string} */ profile) => (typeof node === "function" ? node(profile) : node);
  /** @type {Set<{ close(): Promise<void> }>} */
  const pages = new Set();
  const server = createServer((_, response) => response.writeHead(403).end());
  server.on("upgrade", ({ url = "", headers }, socket, head) => {
    socket.on("error", () => {}); // "close" follows.
    const query = new URLSearchParams(url.split("?")[1]);
    const given = Buffer.from(query.get("token") ?? "");
    const hasToken = given.length === token.length && timingSafeEqual(given, token);
    const isOurPage = headers.origin && (typeof origins === "function" ? origins() : origins).includes(headers.origin);
    const key = headers["sec-websocket-key"];
    if (!hasToken || !isOurPage || !key) return void socket.end("HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n", () => socket.destroy());
    const page = attach(nodeOf(query.get("profile") || "default"), new SocketPort(socket, key, head), permissions);
    pages.add(page);
    socket.on("close", () => pages.delete(page));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  return {
    url: `ws://127.0.0.1:${port}/?token=${encodeURIComponent(String(token))}`,
    async close() {
      server.close().closeAllConnections();
      await Promise.all(Array.from(pages, (page) => page.close()));
    },
  };
}
