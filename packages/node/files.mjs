/** The calls behind a room's files. */
import { isTable, requireJson } from "./payload.mjs";
import { warn } from "./warnings.mjs";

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

/** Adds a copy of the file if the store has room for one, and otherwise the file where it lies, unless `isRequired`. */
export async function addCopy({ inTopic }, path, isRequired) {
  try {
    return await inTopic("blob.add", { path, copy: true });
  } catch (error) {
    const isFull = error.kind === "disk_full" || (error.kind === "limit_reached" && error.details.limit === "blob_store_bytes");
    if (isRequired || !isFull) throw error;
    const added = await inTopic("blob.add", { path });
    warn(`the file was not copied, so it must stay where it is: ${error.message}`);
    return { ...added, copied: false };
  }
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

/** Fetches a file, into the store with the extension of `name` if the sidecar finds that safe. */
export async function getFile(node, params, { name, wait, signal }) {
  const extension = !params.path && typeof name === "string" && /\.(\w{1,16})$/.exec(name)?.[1];
  return await node.inTopic("blob.get", { ...params, ...(extension && { extension }), ...(wait && { wait: true }) }, signal && { signal });
}
