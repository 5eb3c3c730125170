/** The calls behind a room's files, also at an older sidecar, which refuses the params that it does not know. */
import { isUnknown } from "./older.mjs";
import { warn } from "./warnings.mjs";

const FIRST_PAUSE_MS = 1000;
const LONGEST_PAUSE_MS = 30_000;
const NOBODY_HAS_IT = ["unknown_blob", "source_changed", "transfer_stalled", "dial_timeout", "no_addresses", "refused", "offline"];

/** Returns the params of `topic.join` for the option `mirror`. */
export function mirrorParams(option) {
  if (option === undefined || option === null) return {};
  if (typeof option === "boolean") return { mirror: option ? {} : { max_bytes: 0 } };
  const { maxBytes, ...others } = option;
  if (typeof option !== "object" || Object.keys(others).length > 0) throw new TypeError("mirror must be true, false or { maxBytes }");
  return { mirror: maxBytes === undefined ? {} : { max_bytes: maxBytes } };
}

/** Adds a copy of the file if the store has room for one, and otherwise the file where it lies, unless `isRequired`. */
export async function addCopy({ inTopic }, path, isRequired) {
  try {
    return await inTopic("blob.add", { path, copy: true });
  } catch (error) {
    const isFull = error.kind === "disk_full" || (error.kind === "limit_reached" && error.details.limit === "blob_store_bytes");
    if (isRequired || !(isFull || isUnknown(error, "copy"))) throw error;
    const added = await inTopic("blob.add", { path });
    warn(`the file was not copied, so it must stay where it is: ${isFull ? error.message : "the sidecar is older than this client"}`);
    return { ...added, copied: false };
  }
}

/** Returns `node` with a `blob.add` that encrypts for one person. An older sidecar refuses, and so adds nothing in the clear. */
export function forPerson({ call, inTopic, isDeath, absolute }, person) {
  const explain = (error) => {
    if (isUnknown(error, "for_person")) error.message = "the sidecar is older than this client, and has no private files: update it";
    throw error;
  };
  return { call, isDeath, absolute, inTopic: (method, params, options) => inTopic(method, { ...params, for_person: person }, options).catch(explain) };
}

/** Whether a private message has certainly not been sent. */
export const isUnsent = (error) => error.name === "TypeError" || ["message_too_large", "unknown_member"].includes(error.kind);

/** Returns whether the room had the file. An older sidecar could only remove it from all rooms. */
export async function removeFile({ inTopic }, file) {
  if (typeof file?.hash !== "string") throw new TypeError("not a file: pass `message.data.file`, or the result of `share`");
  try {
    await inTopic("blob.remove", { hash: file.hash });
    return true;
  } catch (error) {
    if (isUnknown(error, "topic_id")) warn("the sidecar is older than this client, so the file stays: update it");
    else if (error.kind !== "unknown_blob") throw error;
    return false;
  }
}

/** Fetches a file, into the store with the extension of `name` if the sidecar finds that safe. */
export async function getFile(node, params, { name, wait, signal }) {
  const get = (all) => (wait ? getWaiting(node, all, signal) : node.inTopic("blob.get", all, signal && { signal }));
  const extension = !params.path && typeof name === "string" && /\.(\w{1,16})$/.exec(name)?.[1];
  try {
    if (extension) return await get({ ...params, extension });
  } catch (error) {
    if (!isUnknown(error, "extension")) throw error;
  }
  return await get(params);
}

/** Fetches as soon as somebody who has the file is online. An older sidecar is asked again and again. */
async function getWaiting({ inTopic, isJoined }, params, signal) {
  const get = (more) => inTopic("blob.get", { ...params, ...more }, signal && { signal });
  try {
    return await get({ wait: true });
  } catch (error) {
    if (!isUnknown(error, "wait")) throw error;
  }
  for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS)) {
    try {
      return await get();
    } catch (error) {
      if (!NOBODY_HAS_IT.includes(error.kind)) throw error;
    }
    // Short steps let an abort or the end of the room through, and hold up no exit of the program.
    for (let leftMs = pauseMs; leftMs > 0 && !signal?.aborted && isJoined(); leftMs -= 100) {
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  }
}

/** An older sidecar knows only the files of private rooms. `list` returns all its blobs. */
export async function clearFiles(call, list, { id, access }) {
  try {
    await call("blob.clear", { topic_id: id });
  } catch (error) {
    if (error.kind !== "method_not_found") throw error;
    if (access === "public") return warn("the sidecar is older than this client, so the room's files stay: update it");
    for (const { hash, topic_ids, public: isPublic } of await list()) {
      if (!isPublic && topic_ids.length === 1 && topic_ids[0] === id) await call("blob.remove", { hash });
    }
  }
}
