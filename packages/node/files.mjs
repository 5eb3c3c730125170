/** The calls behind a room's files. */
import { isTable, requireJson } from "./payload.mjs";

const IS_PATH = /[/\\]|^\.\.?$|^[a-z]:/i; // The last is a drive of Windows.

/** Returns the params of `topic.join` for the option `mirror`. */
export function mirrorParams(option) {
  if (option === undefined || option === null) return {};
  if (typeof option === "boolean") return { mirror: option ? {} : { max_bytes: 0 } };
  const { maxBytes, ...others } = option;
  if (typeof option !== "object" || Object.keys(others).length > 0) throw new TypeError("mirror must be true, false or { maxBytes }");
  return { mirror: maxBytes === undefined ? {} : { max_bytes: maxBytes } };
}

/** Checks the other fields of a file's message, so that no file is added in vain. */
export function requireFields(fields) {
  requireJson(fields, "fields");
  if (fields && !isTable(fields)) throw new TypeError("fields must be an object");
}

/** Returns the result of `topic.sync` as a room gives it. */
export function syncedOf({ unsent_files, ...rest }) {
  const unsentFiles = unsent_files.map(({ hash, size, sent_bytes, state }) => ({ hash, size, sentBytes: sent_bytes, state }));
  return { ...rest, unsentFiles };
}

/** Returns `node` with a `blob.add` that encrypts for one person. */
export function forPerson({ call, inTopic, isDeath, absolute }, person) {
  return { call, isDeath, absolute, inTopic: (method, params, options) => inTopic(method, { ...params, for_person: person }, options) };
}

/** Whether a private message has certainly not been sent. */
export const isUnsent = (error) => error.name === "TypeError" || ["message_too_large", "unknown_member"].includes(error.kind);

/** Returns whether the room had the file. */
export async function removeFile({ inTopic }, file) {
  if (typeof file?.hash !== "string") throw new TypeError("not a file: pass `message.data.file`, or the result of `share`");
  try {
    await inTopic("blob.remove", { hash: file.hash });
    return true;
  } catch (error) {
    if (error.kind !== "unknown_blob") throw error;
    return false;
  }
}

/** Throws if the sender's name for a file is a path on any system, as apps join it to a folder of theirs. */
export function requirePlainName({ errorOf }, name) {
  if (name === undefined || name === null || (typeof name !== "object" && !IS_PATH.test(name))) return;
  const details = { operation: "write", reason: "the name is a path", name: typeof name === "string" ? name : JSON.stringify(name) };
  const message = "the sender's name for this file is a path, which could lead out of your folder: pass { ...file, name } with a name of your own";
  throw errorOf("blob.get", { code: 1506, kind: "file_error", message, retryable: false, details });
}

/** Fetches a file, into the store with the extension of `name` if the sidecar finds that safe. */
export async function getFile(node, params, { name, wait, signal }) {
  const extension = !params.path && typeof name === "string" && /\.(\w{1,16})$/.exec(name)?.[1];
  return await node.inTopic("blob.get", { ...params, ...(extension && { extension }), ...(wait && { wait: true }) }, signal && { signal });
}
