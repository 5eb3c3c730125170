/** Warns of unknown options, as warnings.mjs does for rooms. */
const MAX_WARNED = 256;
const SPAWN_OPTIONS = ["command", "binary", "args", "env", "onLog", "onProtocolError"];
const KEEP_OPTIONS = [...SPAWN_OPTIONS, "onDown", "firstPauseMs"];
const CALL_OPTIONS = ["timeoutMs", "signal"];
const warned = new Set();

/** Returns the options that are among `names`, and warns once of each other one. */
function knownOptions(what, options, names) {
  for (const name of typeof options === "object" ? Object.keys(options ?? {}) : []) {
    if (names.includes(name)) continue;
    const text = `${what} has no option "${name}", and ignores it: use ${names.join(", ")}`;
    if (warned.has(text) || warned.size >= MAX_WARNED) continue;
    warned.add(text);
    process.emitWarning(text, "KukuriWarning");
  }
  return Object.fromEntries(names.map((name) => [name, options[name]]));
}

module.exports = { CALL_OPTIONS, KEEP_OPTIONS, knownOptions, SPAWN_OPTIONS };
