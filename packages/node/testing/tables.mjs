/** What the tests of the TinyBase binding share. */
import { createStore } from "tinybase/store";

import { bindStore } from "../tinybase.mjs";

export { getUniqueId } from "tinybase/common";
export * from "./nodes.mjs";

/** `rows` gives the table "t", and `stored` the keys that the sidecar has. */
export async function bind(room, prefix = "db/", cells = null, store = createStore()) {
  const errors = [];
  if (cells) store.setTablesSchema({ t: cells });
  const binding = await bindStore(store, room, { prefix, onError: (error) => errors.push(error) });
  const stored = async () => Object.fromEntries((await room.state.list({ prefix })).map(({ key, value }) => [key.slice(prefix.length), value]));
  return { ...binding, store, errors, prefix, stored, rows: () => structuredClone(store.getTable("t")) };
}
