const LONGEST_MS = 2 ** 31 - 1; // what setTimeout takes

/** A sidecar ends by itself within this time, of which a slow disk may take 30 s. */
const ENDING_MS = 35_000;

/** Returns a call's default time-out. Some take as long as their file, and some wait for a sidecar to end. */
function timeoutOf(method) {
  if (["account.fetch", "account.finish_move", "blob.add", "blob.get", "profile.backup", "profile.restore"].includes(method)) return LONGEST_MS;
  return method === "initialize" || method === "shutdown" ? 30_000 + ENDING_MS : 30_000;
}

/** Returns a `timeoutMs` as timers take it. `Infinity` becomes 24 days. */
const timerMs = (timeoutMs) => Math.min(Math.max(0, Math.ceil(timeoutMs)), LONGEST_MS);

module.exports = { ENDING_MS, timeoutOf, timerMs };
