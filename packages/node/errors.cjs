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

module.exports = { RpcError, SidecarExit };
