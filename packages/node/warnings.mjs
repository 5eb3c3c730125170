/** Warnings of rooms, in Node and in a page. */
export const MAX_WARNED = 256;
const warned = new Set();

export function warn(text) {
  if (globalThis.process?.emitWarning) process.emitWarning(text, "KukuriWarning");
  else console.warn(`kukuri: ${text}`);
}

/** Warns of a result's `note`. In Node, the warning has the `notes`. */
export function warnOfNotes({ note, notes }) {
  if (!note) return;
  if (globalThis.process?.emitWarning) process.emitWarning(Object.assign(new Error(note), { name: "KukuriWarning", notes }));
  else warn(note);
}

/** Warns once for each `cause`. */
export function warnOnce(text, cause = text) {
  if (warned.has(cause) || warned.size >= MAX_WARNED) return;
  warned.add(cause);
  warn(text);
}
