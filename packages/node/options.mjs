/** Refuses options that a call does not know. options.cjs is the same for the files that `require` loads. */
const RECEIVERS = ["person", "toPerson", "withPerson", "otherPerson", "to_person", "with_person", "private"];

/**
 * An ignored option could erase a room or widen a filter, so call this before anything is done.
 * @param {string} what @param {unknown} options @param {readonly string[]} names
 */
export function checkOptions(what, options, names) {
  if (options === undefined || options === null) return;
  const isTable = Object.prototype.toString.call(options) === "[object Object]";
  const unknown = isTable ? Object.keys(options).find((name) => !names.includes(name)) : "";
  if (unknown === undefined) return;
  const fault = isTable ? `has no option "${unknown}"` : "takes its options as an object";
  throw new TypeError(`${what} ${fault}: ${names.length > 0 ? `use ${names.join(", ")}` : "it has none"}`);
}

/**
 * Throws if the options of a call that reaches everybody name one receiver. `advice` names the right call.
 * @param {string} what @param {any} options @param {string} advice @param {string[]} others
 */
export function refuseReceiver(what, options, advice, others = []) {
  const isId = typeof options === "string" || Array.isArray(options);
  if (isId ? options.length > 0 : [...RECEIVERS, ...others].some((name) => options?.[name])) {
    throw new TypeError(`${what} takes no person, and would go to everybody: use ${advice}`);
  }
}
