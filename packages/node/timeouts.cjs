const LONGEST_MS = 2 ** 31 - 1; // what setTimeout takes

/** Returns a call's default time-out. Two calls take as long as their file, and end by themselves if it stalls. */
const timeoutOf = (method) => (method === "blob.add" || method === "blob.get" ? LONGEST_MS : 30_000);

module.exports = { timeoutOf };
