/** What a page keeps in `localStorage` about a room. All profiles of an origin share that storage, and it outlasts a leave. */

/** A key goes on with the node's id, the room's id, the time of joining and the app's name for the value. */
const PREFIX = "kukuri-room/";

/**
 * A storage that is absent, blocked or full must not stop the app.
 * @template T @param {"localStorage" | "sessionStorage"} name @param {(storage: Storage) => T} access
 */
export function inStorage(name, access) {
  try {
    return access(globalThis[name]) ?? null;
  } catch {
    return null;
  }
}

/** The time tells this stay in the room from an earlier one. @param {import("../rooms.d.cts").Room} room @param {string} name */
export const keyIn = (room, name) => `${PREFIX}${room.members[0].id}/${room.id}/${room.joinedAt}/${name}`;

/** @type {typeof import("../stores.d.mts").roomStorage} */
export const roomStorage = (room) => ({
  getItem: (name) => inStorage("localStorage", (storage) => storage.getItem(keyIn(room, name))),
  setItem: (name, text) => void inStorage("localStorage", (storage) => storage.setItem(keyIn(room, name), text)),
  removeItem: (name) => void inStorage("localStorage", (storage) => storage.removeItem(keyIn(room, name))),
});

/**
 * Erases what a node has kept about the rooms that it has left, whoever has made it leave.
 * @param {string} nodeId @param {(method: string, params: object) => Promise<any>} call
 */
export async function eraseLeftRooms(nodeId, call) {
  if (!globalThis.document) return; // Node warns of any look at its `localStorage`.
  const keys = inStorage("localStorage", Object.keys) ?? [];
  for (const key of keys.filter((one) => one.startsWith(`${PREFIX}${nodeId}/`))) {
    const [, , id, joinedAt] = key.split("/");
    const listed = await call("topic.list", { topic_ids: [id] }).catch(() => null); // The next load of the page asks again.
    if (listed && String(listed.topics[0]?.joined_at_ms) !== joinedAt) inStorage("localStorage", (storage) => storage.removeItem(key));
  }
}
