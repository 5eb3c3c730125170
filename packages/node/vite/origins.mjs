/** Refuses other sites, computers and HTTP proxies, which Vite may admit. Only the key (key.mjs) stops a plain tunnel. */
const NAMES = ["localhost", "127.0.0.1", "[::1]"];
const ADDRESSES = ["127.0.0.1", "::ffff:127.0.0.1", "::1"];
const PROXY_HEADER = /^(forwarded|via|x-forwarded-.*|x-real-ip)$/;

/** @typedef {import("node:http").IncomingMessage} Request */

export class OwnPages {
  /** @type {Set<string>} */
  origins = new Set();

  /**
   * Notes the port at which a request came in, as Vite does not know it in middleware mode. Headers are not trusted for this.
   * @param {Request} request
   */
  learn({ socket }) {
    const scheme = Object(socket).encrypted ? "https" : "http";
    if (socket.localPort) for (const name of NAMES) this.origins.add(new URL(`${scheme}://${name}:${socket.localPort}`).origin);
  }

  /** Whether one of them has sent this request for a WebSocket. @param {Request} request */
  sent(request) {
    this.learn(request);
    const { socket, headers } = request;
    // A tunnel connects from this computer on behalf of others, who can claim any origin.
    const isProxied = !NAMES.includes(headers.host?.replace(/:\d+$/, "") ?? "") || Object.keys(headers).some((name) => PROXY_HEADER.test(name));
    return ADDRESSES.includes(socket.remoteAddress ?? "") && !isProxied && this.origins.has(headers.origin ?? "");
  }
}
