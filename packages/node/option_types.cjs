/** The types of the options with which a sidecar is started. No sidecar sees them, so only the client can refuse a wrong one. */

/** @typedef {[fits: (value: any) => boolean, wanted: string]} OptionType */

/** `instanceof` would miss a value from another realm. @param {unknown} value */
const typeOf = (value) => Object.prototype.toString.call(value).slice("[object ".length, -1);
/** @param {unknown} value */
const isTable = (value) => typeOf(value) === "Object";
/** @param {unknown} value */
const isText = (value) => typeof value === "string";
/** @param {unknown} value */
const isTexts = (value) => Array.isArray(value) && value.every(isText);

/** @type {OptionType} */
const FLAG = [(value) => typeof value === "boolean", "true or false"];
/** @type {OptionType} */
const FUNCTION = [(value) => typeof value === "function", "a function"];
/** @type {OptionType} */
const PATH = [isText, "a path as text"];

/** @type {Record<string, OptionType>} */
const TYPES = {
  app: [isText, "a name as text"],
  args: [isTexts, 'a list with one text for each argument, such as ["--config", path]'],
  binary: PATH,
  command: [(value) => isTexts(value) && value.length > 0, "a list of the program and its arguments, such as [path]"],
  config: [isTable, "an object with the settings"],
  dataDir: PATH,
  env: [isTable, "an object such as process.env"],
  ephemeral: FLAG,
  firstPauseMs: [(value) => typeof value === "number" && value >= 0, "a number of milliseconds"],
  network: [(value) => isTable(value.config), "the result of `await TestNetwork.start()`"],
  onDown: FUNCTION,
  onLog: FUNCTION,
  onProtocolError: FUNCTION,
};

/** @type {Record<string, OptionType>} */
const VITE_TYPES = {
  ...TYPES,
  allowPath: FUNCTION,
  dataDir: [(value) => isText(value) || typeof value === "function", "a path as text, or a function that returns one"],
  inspector: FLAG,
  network: [(value) => value === "test" || isTable(value.config), `"test", or ${TYPES.network[1]}`],
};

/**
 * Returns a copy in which null leaves an option out. The error does not quote the value, which may hold a secret.
 * @template {Record<string, any>} Options
 * @param {string} what @param {Options} options @param {Record<string, OptionType>} types
 * @returns {Options}
 */
function typedOptions(what, options, types = TYPES) {
  /** @type {any} */
  const typed = { ...options };
  for (const [name, [fits, wanted]] of Object.entries(types)) {
    if (typed[name] === null) typed[name] = undefined;
    if (typed[name] === undefined || fits(typed[name])) continue;
    throw new TypeError(`${what}: ${name} takes ${wanted}${typeOf(typed[name]) === "Promise" ? ", not a promise: add `await`" : ""}`);
  }
  return typed;
}

module.exports = { typedOptions, VITE_TYPES };
