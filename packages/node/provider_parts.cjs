/** Sends the peers that a provider has found in parts, and skips entries that are no peers. */
const { RpcError } = require("./errors.cjs");

const MAX_ITEMS = 64; // what one provider.respond takes
const MAX_PEER_CHARS = 16_384; // what it takes of each
const SINGLE_PARTS = 48; // Yielded peers go at once until then; the rest of the sidecar's 64 parts are full ones.

/** The sidecar cannot read half a surrogate pair. @param {string} text */
const readable = (text) => text.replace(/\p{Cs}/gu, "?");

/**
 * Resolves to the one error that tells of all skipped entries, if there are any.
 * @param {Iterable<unknown> | AsyncIterable<unknown>} found
 * @param {(params: object) => Promise<{ taken: boolean }>} respond
 * @param {number} deadline by `performance.now`
 */
async function sendPeers(found, respond, deadline) {
  const isYielded = Symbol.asyncIterator in found;
  /** @type {string[]} */
  let items = [];
  let [sent, skipped, reason] = [0, 0, ""];

  /** @param {string} why */
  function skip(why) {
    skipped++;
    reason ||= why;
  }

  /** Resolves to whether the question is still open. @param {boolean} done */
  async function send(done) {
    while (done || items.length > 0) {
      try {
        const { taken } = await respond(items.length + sent === 0 && skipped > 0 ? { error: "no entry is a peer" } : { items, done });
        [items, sent] = [[], sent + 1];
        return taken && !done;
      } catch (error) {
        if (!(error instanceof RpcError) || error.kind !== "invalid_peer" || error.details.index === undefined) throw error;
        items.splice(error.details.index, 1);
        skip(error.details.reason);
      }
    }
    return true;
  }

  let isOpen = true;
  for await (const peer of found) {
    if (typeof peer === "string" && peer.length > 0 && peer.length <= MAX_PEER_CHARS) items.push(readable(peer));
    else skip(peer ? `an entry of the type ${typeof peer} is no peer` : "an entry is empty");
    const isDue = items.length >= (isYielded && sent < SINGLE_PARTS ? 1 : MAX_ITEMS);
    isOpen = performance.now() < deadline && (!isDue || (await send(false)));
    if (!isOpen) break; // The time is up, or others were faster.
  }
  if (isOpen) await send(true);
  if (skipped === 0) return null;
  const message = `skipped ${skipped} of the entries (${reason}): give tickets or <id>@<IP address>:<port>`;
  return new RpcError("provider.respond", { code: 1100, message, data: { kind: "invalid_peer", details: { segment: "items", reason, skipped } } });
}

module.exports = { readable, sendPeers };
