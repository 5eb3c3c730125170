const LONGEST_MS = 2 ** 31 - 1; // what setTimeout takes

/** Returns a call's default time-out. Some take as long as their file. */
const timeoutOf = (method) => (["account.fetch", "blob.add", "blob.get", "profile.backup", "profile.restore"].includes(method) ? LONGEST_MS : 30_000);

/** Returns a `timeoutMs` as timers take it. `Infinity` becomes 24 days. */
const timerMs = (timeoutMs) => Math.min(Math.max(0, Math.ceil(timeoutMs)), LONGEST_MS);

module.exports = { timeoutOf, timerMs };
