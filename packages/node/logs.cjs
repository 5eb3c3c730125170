/** Turns the sidecar's warnings and errors into warnings of this process, for a host without `onLog`. */
const TEXT_LINE = /^(?:warning|error|kukuri-sidecar: warning:) (.*)/;
const HALF_A_REQUEST = "rpc.stdio: "; // This client's requests are whole, and stall only while the host is busy.
const ignore = () => {};

/**
 * Other lines, such as those of a crash, are in `stderrTail` and in the error of the exit.
 * @param {string} line
 */
function warnOfLogLine(line) {
  const { level, module, message, repeated, traceback } = fieldsOf(line);
  const isWarning = level === "warning" || level === "error";
  const text = isWarning ? `${module}: ${message}${repeated > 1 ? ` (x${repeated})` : ""}` : TEXT_LINE.exec(line)?.[1];
  if (!text || text.startsWith(HALF_A_REQUEST)) return;
  // A message may quote a peer, so a terminal must not interpret it.
  process.emitWarning(text.replace(/\p{Cc}/gu, " "), { type: "KukuriWarning", detail: traceback });
}

/** @param {string} line */
function fieldsOf(line) {
  try {
    return JSON.parse(line) ?? {};
  } catch {
    return {};
  }
}

/** Node ends a process whose warnings meet a closed stderr. A host that gets none of ours is left as it is. */
function surviveClosedStderr() {
  if (!process.listeners("warning").includes(onWarning)) process.on("warning", onWarning);
}

/** @param {Error} warning */
function onWarning({ name }) {
  if (name === "KukuriWarning" && !process.stderr.listeners("error").includes(ignore)) process.stderr.on("error", ignore);
}

module.exports = { surviveClosedStderr, warnOfLogLine };
