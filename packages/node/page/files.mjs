/** Moves a `Blob` to and from the sidecar in pieces, so that a page needs no path. */
import { fromBase64, toBase64 } from "../payload.mjs";

/**
 * @typedef {import("../rooms.d.cts").SharedFile} SharedFile
 * @typedef {import("../rooms.d.cts").BlobOptions} BlobOptions
 * @typedef {(method: string, params: object, options?: { signal?: AbortSignal }) => Promise<any>} Call
 * @typedef {{ call: Call, inTopic: Call, isDeath(error: unknown): boolean }} Node
 */

export const PIECE_BYTES = 750 * 1024; // In base64, this fits into a frame.
const ATTEMPTS = 3;
const AT_ONCE = 4; // A hundred dropped files must not exceed the sidecar's limits, or fill its queue of answers.

/** A `blob:` URL has the app's origin, so it gets only types that cannot hold a script. That rules out SVG and PDF. */
const SAFE_TYPES = new Map(
  Object.entries({
    apng: "image/apng", avif: "image/avif", bmp: "image/bmp", gif: "image/gif", heic: "image/heic",
    jpeg: "image/jpeg", jpg: "image/jpeg", png: "image/png", webp: "image/webp",
    aac: "audio/aac", flac: "audio/flac", m4a: "audio/mp4", mp3: "audio/mpeg", oga: "audio/ogg",
    ogg: "audio/ogg", opus: "audio/ogg", wav: "audio/wav", weba: "audio/webm",
    m4v: "video/mp4", mov: "video/quicktime", mp4: "video/mp4", ogv: "video/ogg", webm: "video/webm",
  }),
);

/** @param {{ name?: unknown, type?: unknown }} file A member may have written anything into both. */
function safeType({ name, type }) {
  const claimed = typeof type === "string" ? type.replace(/;.*/s, "").trim().toLowerCase() : "";
  if (Array.from(SAFE_TYPES.values()).includes(claimed)) return claimed;
  const extension = typeof name === "string" ? name.slice(name.lastIndexOf(".") + 1).toLowerCase() : "";
  return SAFE_TYPES.get(extension) ?? "application/octet-stream";
}

/** Returns a function that runs at most `AT_ONCE` jobs at a time. */
function limiter() {
  /** @type {Set<() => void>} */
  const waiting = new Set();
  let running = 0;
  /** @template T @param {() => Promise<T>} job @param {AbortSignal} [signal] */
  async function run(job, signal) {
    signal?.throwIfAborted();
    if (running < AT_ONCE) running++;
    else {
      await new Promise((resolve, reject) => {
        const start = () => resolve(waiting.delete(start));
        waiting.add(start);
        signal?.addEventListener("abort", () => waiting.delete(start) && reject(signal.reason), { once: true });
      });
    }
    try {
      return await job();
    } finally {
      const [next] = waiting;
      if (next) next();
      else running--;
    }
  }
  return run;
}

const writing = limiter();
const reading = limiter();

/**
 * @template T
 * @param {(error: any) => boolean} isTemporary
 * @param {() => Promise<T>} work
 */
async function retrying(isTemporary, work) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (attempt === ATTEMPTS || !isTemporary(error)) throw error;
    }
  }
}

/**
 * @param {Node} node
 * @param {Blob & { name?: string }} blob
 * @param {BlobOptions} options
 * @returns {Promise<SharedFile>}
 */
export async function addBlob(node, blob, options) {
  const isDraftLost = (/** @type {{ kind?: string }} */ error) => node.isDeath(error) || error.kind === "unknown_blob";
  const { hash, size, ticket } = await writing(() => retrying(isDraftLost, () => write(node, blob, options)), options.signal);
  options.onProgress?.({ bytes: size, size });
  return { name: options.name ?? blob.name ?? "", size, hash, ticket, ...(blob.type && { type: blob.type }) };
}

/** @param {Node} node @param {Blob} blob @param {BlobOptions} options */
async function write({ call, inTopic }, blob, { onProgress, signal }) {
  const { size } = blob;
  const pieceAt = async (/** @type {number} */ offset) => {
    onProgress?.({ bytes: offset, size });
    const bytes = await blob.slice(offset, offset + PIECE_BYTES).arrayBuffer();
    signal?.throwIfAborted();
    return toBase64(new Uint8Array(bytes));
  };
  if (size <= PIECE_BYTES) return await inTopic("blob.add", { data_b64: await pieceAt(0) }, signal && { signal });
  const { draft } = await call("blob.begin", { size });
  try {
    for (let offset = 0; offset < size; offset += PIECE_BYTES) {
      await call("blob.write", { draft, offset, data_b64: await pieceAt(offset) });
    }
    return await inTopic("blob.add", { draft }, signal && { signal });
  } catch (error) {
    await call("blob.discard", { draft }).catch(() => {}); // Then the draft has ended with its process.
    throw error;
  }
}

/**
 * @param {Node} node
 * @param {SharedFile} file
 * @param {import("../rooms.d.cts").UrlOptions} options
 * @param {(options: import("../rooms.d.cts").FetchOptions) => Promise<import("../schema.d.cts").BlobGetResult>} download
 */
export async function blobOf(node, file, options, download) {
  const { onProgress, signal, wait } = options;
  refuseFolder(file);
  // Only the result's hash is read: a member could set `file.hash` to that of a file in another room.
  const got = await retrying(node.isDeath, () => download({ onProgress, signal, wait }));
  refuseFolder(got);
  const pieces = got.data_b64 === null ? await read(node, got, signal) : [fromBase64(got.data_b64)];
  signal?.throwIfAborted();
  return new Blob(pieces, { type: safeType(file) });
}

/** @param {Blob} blob @param {AbortSignal} [signal] */
export function urlOf(blob, signal) {
  signal?.throwIfAborted();
  const url = URL.createObjectURL(blob);
  signal?.addEventListener("abort", () => URL.revokeObjectURL(url), { once: true });
  return url;
}

/** @param {{ files?: number | null }} [file] */
function refuseFolder(file) {
  if (typeof file?.files === "number") throw new TypeError("a folder has no URL or Blob: fetch it to a path");
}

/** @param {Node} node @param {{ hash: string, size: number }} file @param {AbortSignal} [signal] */
async function read({ call, isDeath }, { hash, size }, signal) {
  const pieces = [];
  for (let offset = 0; offset < size; offset += PIECE_BYTES) {
    const ask = () => call("blob.read", { hash, offset, length: PIECE_BYTES });
    const { data_b64 } = await reading(() => retrying(isDeath, ask), signal);
    pieces.push(new Blob([fromBase64(data_b64)])); // A browser can move a Blob to disk, but not an array.
  }
  return pieces;
}
