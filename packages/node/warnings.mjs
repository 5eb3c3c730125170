/** Warnings of rooms, in Node and in a page. options.cjs is the same for the files that `require` loads. */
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

const RECEIVERS = ["person", "toPerson", "withPerson", "otherPerson", "to_person", "with_person", "private"];

/** Throws if the options of a call that reaches everybody name one receiver. `advice` names the right call. */
export function refuseReceiver(what, options, advice, others = []) {
  const isId = typeof options === "string" || Array.isArray(options);
  if (isId ? options.length > 0 : [...RECEIVERS, ...others].some((name) => options?.[name])) {
    throw new TypeError(`${what} takes no person, and would go to everybody: use ${advice}`);
  }
}

/** Names each unknown option once. It does not throw, as programs that pass one have always run. */
export function checkOptions(what, options, names) {
  for (const name of typeof options === "object" ? Object.keys(options ?? {}) : []) {
    const text = `${what} has no option "${name}", and ignores it${names.length ? `: use ${names.join(", ")}` : ""}`;
    if (!names.includes(name)) warnOnce(text);
  }
}
