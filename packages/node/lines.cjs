/** Cuts a byte stream into lines, in linear time, and keeps characters whole that a chunk border splits. */
class LineSplitter {
  #parts = []; // holds the chunks of the unfinished line

  /** @returns the lines that this chunk completes, without their newlines */
  push(chunk) {
    const end = chunk.lastIndexOf("\n");
    const complete = end === -1 ? null : Buffer.concat([...this.#parts.splice(0), chunk.subarray(0, end)]);
    if (end + 1 < chunk.length) this.#parts.push(chunk.subarray(end + 1));
    return complete?.toString().split("\n") ?? [];
  }
}

module.exports = { LineSplitter };
