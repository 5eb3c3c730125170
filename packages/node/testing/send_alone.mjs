/** Sends in a room that has neither a history nor a neighbour, and returns once the sidecar has queued the message. */
export async function sendAlone(room, data) {
  room.send(data).catch((error) => error.kind === "no_neighbors" || Promise.reject(error));
  await room.send(null, { keep: false });
}
