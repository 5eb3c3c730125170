/** Refuses options that a call does not know, as options.mjs does for rooms. */
const SPAWN_OPTIONS = ["command", "binary", "args", "env", "onLog", "onProtocolError"];
const KEEP_OPTIONS = [...SPAWN_OPTIONS, "onDown", "firstPauseMs"];
const CALL_OPTIONS = ["timeoutMs", "signal"];

/** Returns a copy that has all of `names`. */
function knownOptions(what, options, names) {
  const isTable = Object.prototype.toString.call(options ?? {}) === "[object Object]";
  const unknown = isTable ? Object.keys(options ?? {}).find((name) => !names.includes(name)) : "";
  if (unknown !== undefined) throw new TypeError(`${what} ${isTable ? `has no option "${unknown}"` : "takes its options as an object"}: use ${names.join(", ")}`);
  return Object.fromEntries(names.map((name) => [name, options?.[name]]));
}

module.exports = { CALL_OPTIONS, KEEP_OPTIONS, knownOptions, SPAWN_OPTIONS };
