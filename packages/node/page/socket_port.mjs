/** The server's end of a WebSocket for text (RFC 6455). Node has none, and this package installs without dependencies. */
import { createHash } from "node:crypto";
import { EventEmitter } from "node:events";

export const MAX_MESSAGE_BYTES = 8 << 20; // more than port.mjs sends
const GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const [CONTINUATION, TEXT, CLOSE, PING, PONG] = [0, 1, 8, 9, 10];
const [FINAL, MASKED] = [0x80, 0x80];

export class SocketPort extends EventEmitter {
  #socket;

  /**
   * Accepts a request to upgrade.
   * @param {import("node:stream").Duplex} socket
   * @param {string} key its Sec-WebSocket-Key
   * @param {Buffer} head what has come after its headers
   */
  constructor(socket, key, head) {
    super();
    this.#socket = socket;
    const accept = createHash("sha1").update(key + GUID).digest("base64");
    socket.write(`HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: upgrade\r\nsec-websocket-accept: ${accept}\r\n\r\n`);
    socket.unshift(head);
    const frames = this.#read();
    let wanted = frames.next();
    socket.on("readable", () => {
      while (!wanted.done) {
        const bytes = socket.read(wanted.value);
        if (bytes?.length !== wanted.value) return;
        wanted = frames.next(bytes);
      }
      this.close();
    });
    socket.on("end", () => this.close());
    socket.on("close", () => this.emit("close"));
  }

  /** @param {string} text */
  postMessage(text) {
    this.#write(TEXT, Buffer.from(text));
  }

  close() {
    this.#write(CLOSE, Buffer.alloc(0));
    this.#socket.destroy();
  }

  /** Yields how many bytes it needs next, and returns when the connection is to end. @returns {Generator<number, void, Buffer>} */
  *#read() {
    const parts = [];
    for (let total = 0; ; ) {
      const [first, second] = yield 2;
      const opcode = first & ~FINAL;
      let size = second & ~MASKED;
      if (size === 126) size = (yield 2).readUInt16BE();
      else if (size === 127) size = Number((yield 8).readBigUInt64BE());
      if (!(second & MASKED) || total + size > MAX_MESSAGE_BYTES || ![CONTINUATION, TEXT, PING, PONG].includes(opcode)) return;
      const masked = yield 4 + size;
      const payload = masked.subarray(4);
      for (let at = 0; at < size; at++) payload[at] ^= masked[at & 3];
      if (opcode === PING) this.#write(PONG, payload);
      if (opcode === PING || opcode === PONG) continue;
      if (size > 0) parts.push(payload);
      total = first & FINAL ? 0 : total + size;
      if (first & FINAL) this.emit("message", Buffer.concat(parts.splice(0)).toString());
    }
  }

  /** @param {number} opcode @param {Buffer} payload */
  #write(opcode, payload) {
    const size = Buffer.alloc(8);
    size.writeBigUInt64BE(BigInt(payload.length));
    const length = payload.length < 126 ? [payload.length] : payload.length < 65_536 ? [126, ...size.subarray(6)] : [127, ...size];
    if (this.#socket.writable) this.#socket.write(Buffer.concat([Buffer.from([FINAL | opcode, ...length]), payload]));
  }
}
