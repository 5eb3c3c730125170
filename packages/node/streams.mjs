/** A room's listeners and forwards. The rules are the sidecar's (docs/reference/streams.md). Pages never load this file. */
import { checkOptions } from "./options.mjs";
import { warn } from "./warnings.mjs";

const DISPOSE = Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose");

/**
 * @typedef {object} End a listener or a forward
 * @property {string} method
 * @property {{ alpn: string, peer?: string, host?: string, port?: number, path?: string }} params
 * @property {any} handle
 * @property {number} [number] Each process counts from 1, so it holds only in the process `run`.
 * @property {number} [run]
 *
 * @typedef {object} Lent what `Rooms` lends to the streams of a room
 * @property {import("./rooms.d.cts").Room} room
 * @property {(method: string, params?: object) => Promise<any>} call
 * @property {(path: string) => string} absolute
 * @property {(error: unknown) => boolean} isDeath
 * @property {() => number} run the latest process
 * @property {(work: () => Promise<void>) => Promise<void>} inTurn
 * @property {() => Promise<void>} ready waits until a process has the room
 * @property {(failure: import("./rooms.d.cts").StreamFailure) => boolean} tell returns whether anybody listens
 */

/** All but `whose` runs in the node's turn, so a `stream.close` that reaches a later process hits no other room's number. */
export class Streams {
  #node;
  /** @type {Set<End>} */
  #ends = new Set();
  #hasEnded = false;

  /** @param {Lent} node */
  constructor(node) {
    this.#node = node;
  }

  /** @param {string} name @param {unknown} place */
  async expose(name, place) {
    if (typeof name !== "string") throw new TypeError('expose takes a name, and then a port or a path: expose("web", 3000)');
    const [, v4, v6, port] = (typeof place === "string" && /^\s*(?:(127\.0\.0\.1)|\[(::1)\]):(\d+)\s*$/.exec(place)) || [];
    const end = await this.#add("stream.listen", { alpn: name, ...(port ? { host: v4 ?? v6, port: Number(port) } : this.#placeOf(place)) });
    return Object.assign(end.handle, { whose: (/** @type {unknown} */ sourcePort) => this.#whose(end, sourcePort) });
  }

  /** @param {unknown} member @param {string} name @param {{ port?: number, path?: string }} [options] */
  async forward(member, name, options = {}) {
    if (typeof name !== "string" || typeof options !== "object") throw new TypeError("forward takes a member, a name, and perhaps { port } or { path }");
    checkOptions("forward", options, ["port", "path"]);
    const { port, path } = options ?? {};
    const place = { ...this.#placeOf(port ?? 0), ...(path !== undefined && path !== null && { path: this.#node.absolute(path) }) };
    const peer = this.#deviceOf(member);
    return Object.assign((await this.#add("stream.forward", { alpn: name, peer, ...place })).handle, { member: peer });
  }

  /** Opens again what the sidecar has lost, by a restart or by a `topic.leave` past the room. */
  async restore() {
    if (this.#ends.size === 0) return;
    const open = new Set((await this.#list()).map(({ stream }) => stream));
    for (const end of this.#ends) {
      if (end.handle.closed || (end.run === this.#node.run() && open.has(end.number ?? 0))) continue;
      await this.#open(end).catch((error) => {
        if (this.#node.isDeath(error)) throw error;
        this.#ends.delete(end);
        end.handle.closed = true;
        const message = `"${end.params.alpn}" has not come back after a restart of the sidecar: ${error.message}`;
        if (!this.#node.tell({ stream: end.handle, member: end.params.peer ?? null, reason: error.kind, message })) warn(message);
      });
    }
  }

  /** @param {import("./schema.d.cts").StreamFailedEvent} event @param {number} run */
  hear({ stream, endpoint_id: member, reason, message }, run) {
    const end = [...this.#ends].find((one) => one.number === stream && one.run === run);
    if (end && !end.handle.closed) this.#node.tell({ stream: end.handle, member, reason, message });
  }

  /** The room is over. `free` must follow, unless the sidecar stops too. */
  end() {
    this.#hasEnded = true;
    for (const { handle } of this.#ends) handle.closed = true;
  }

  /** Closes in the sidecar what is closed here. */
  async free() {
    for (const end of this.#ends) {
      if (!end.handle.closed) continue;
      this.#ends.delete(end);
      if (end.run !== this.#node.run()) continue;
      await this.#node.call("stream.close", { stream: end.number }).catch((error) => {
        if (!this.#hasEnded && !this.#node.isDeath(error)) throw error;
      });
    }
  }

  /** @param {string} method @param {End["params"]} params */
  async #add(method, params) {
    const close = () => {
      handle.closed = true;
      return this.#node.inTurn(() => this.free());
    };
    const handle = { name: params.alpn, port: params.port ?? null, path: params.path ?? null, closed: false, close, [DISPOSE]: close };
    /** @type {End} */
    const end = { method, params, handle };
    await this.#node.inTurn(async () => {
      await this.#node.ready();
      await this.#open(end);
      handle.closed = this.#hasEnded;
      this.#ends.add(end);
    });
    return end;
  }

  /** @param {End} end */
  async #open(end) {
    const opened = await this.#node.call(end.method, { topic_id: this.#node.room.id, ...end.params });
    Object.assign(end, { number: opened.stream, run: this.#node.run() });
    if ("port" in opened) end.params.port = (end.handle.port = opened.port) ?? 0; // The next process takes the same port.
  }

  /** @param {End} end @param {unknown} sourcePort */
  async #whose(end, sourcePort) {
    if (!Number.isInteger(sourcePort)) throw new TypeError("whose takes the port from which a connection comes, such as `socket.remotePort`");
    /** @type {import("./schema.d.cts").StreamListResult} */
    const listed = await this.#node.call("stream.list").catch((error) => {
      if (!end.handle.closed) throw error;
      return { streams: [], ended_ports: [sourcePort] };
    });
    const ours = listed.streams.find(({ stream }) => stream === end.number && end.run === this.#node.run());
    const found = ours?.connections.find(({ source_port }) => source_port === sourcePort);
    if (found) return { id: found.endpoint_id, ...(found.person && { person: found.person }) };
    // An error would let a member end a server whose handler does not catch it.
    return listed.ended_ports?.includes(Number(sourcePort)) ? { id: "", ended: true } : null;
  }

  /** @returns {Promise<import("./schema.d.cts").StreamEnd[]>} */
  async #list() {
    return (await this.#node.call("stream.list")).streams;
  }

  /** A port may be text, as from `process.env.PORT`. @param {unknown} place */
  #placeOf(place) {
    if (Number.isInteger(place) || (typeof place === "string" && /^\s*\d+\s*$/.test(place))) return { port: Number(place) };
    if (typeof place === "string" && !/^\s*$|:\d+$|:\/\//.test(place)) return { path: this.#node.absolute(place) };
    throw new TypeError("pass the number of a port on this computer, such as 3000, or the path of a Unix socket");
  }

  /** @param {any} member */
  #deviceOf(member) {
    const id = typeof member === "string" ? member : (member?.id ?? member?.person);
    if (typeof id !== "string") throw new TypeError("forward needs a member: pass one of `room.members`, or its id");
    const { people, members } = this.#node.room;
    const devices = people.find(({ person }) => person === id.trim().toLowerCase())?.devices;
    if (!devices) return id;
    const others = devices.filter((device) => device !== members[0].id);
    if (others.length === 1) return others[0];
    throw new TypeError(`this is a person with ${others.length} other devices: pass the id of the device that exposes the service, as in \`room.members\``);
  }
}
