/** What a call can reject with, beside time-outs and the reasons of signals. */

/** The sidecar answered with an error. Switch on `kind`; `message` is for humans. */
class RpcError extends Error {
  constructor(method, { code, message, data }) {
    super(`${method}: ${message}`);
    this.name = "RpcError";
    this.code = code;
    this.kind = data?.kind ?? "internal_error";
    this.retryable = data?.retryable ?? false;
    this.details = data?.details ?? {};
  }

  is(kind) {
    return this.kind === kind;
  }
}

/** The process is gone; calls in flight may or may not have taken effect. `stderrTail` often says why. */
class SidecarExit extends Error {
  constructor(what, code, signal, stderrTail) {
    super(`${what}${stderrTail ? `\n--- its last words ---\n${stderrTail.trimEnd()}` : ""}`);
    this.name = "SidecarExit";
    Object.assign(this, { code, signal, stderrTail });
  }
}

/** The call came after `close()`, or was still open then. Nothing has crashed. */
class SidecarClosed extends SidecarExit {
  constructor(code = null, signal = null, stderrTail = "") {
    super("this sidecar was closed", code, signal, "");
    Object.assign(this, { name: "SidecarClosed", stderrTail });
  }
}

/** `Kukuri.open` or `Sidecar.keep` has refused a sidecar that is older than the client. */
class SidecarTooOld extends Error {
  constructor({ message, ...fields }) {
    super(message);
    Object.assign(this, { name: "SidecarTooOld", ...fields });
  }
}

/** As that of requests.mjs, which pages use. */
class HandlerError extends Error {
  name = "HandlerError";

  get [Symbol.for("kukuri.HandlerError")]() {
    return true;
  }
}

const MAX_FRAME_BYTES = 1 << 20;
const MESSAGE = { field: "payload_b64", limit: 786_048, kind: "message_too_large", code: 1301, advice: "offer it with `share` or `blob.add`" };
const BLOB = { field: "data_b64", limit: 750 * 1024, kind: "blob_too_large", code: 1501, advice: "write it to a file and pass its path" };
const CARRIES = { "topic.publish": MESSAGE, "group.send_private": MESSAGE, "peer.send": MESSAGE, "topic.request": MESSAGE, "topic.respond": MESSAGE, "topic.send": MESSAGE, "state.set": { ...MESSAGE, field: "value_b64" }, "blob.add": BLOB };

/** The sidecar cannot read a request above its frame limit, so only the client can say what was too large. */
function explained(error, method, params) {
  if (error.data?.kind !== "parse_error" || error.data.details?.offset !== MAX_FRAME_BYTES) return error;
  const { field, limit, kind, code, advice } = CARRIES[method] ?? {};
  const size = typeof params?.[field] === "string" ? Buffer.byteLength(params[field], "base64") : 0;
  if (size > limit) return { code, message: `${size} bytes are too many: ${advice}`, data: { kind, details: { size, limit } } };
  const reason = "the request exceeds 1 MiB: split it, or offer the data with `blob.add`";
  return { code: -32602, message: reason, data: { kind: "invalid_params", details: { path: "", reason } } };
}

module.exports = { explained, HandlerError, RpcError, SidecarClosed, SidecarExit, SidecarTooOld };
