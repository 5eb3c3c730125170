/** Follows the entries under a prefix, and shows own writes at once. */
import { copyOf } from "../copies.mjs";
import { follow, Unseen } from "../unseen.mjs";
import { placeOf, prefixScope } from "../watch.mjs";
import { LOADING, reuseItems } from "./core.mjs";

/** @import { RoomEntry } from "../rooms.d.cts" */

/** @param {import("./core.mjs").Run<{ data: readonly RoomEntry[] }>} run @param {{ state: object }} room @param {string} prefix */
export function followEntries(run, room, prefix) {
  /** @type {RoomEntry[] | undefined} */
  let view;
  const show = (/** @type {readonly RoomEntry[]} */ data) => run.set({ data }, data.length === 0 && watch.isPartial ? LOADING : undefined);
  /** @type {import("../unseen.mjs").Screen} */
  const screen = {
    add(entries, answer) {
      const write = entries.filter(({ key }) => key.startsWith(prefix)).map((entry) => copyOf(entry));
      if (write.length === 0) return [];
      unseen.track(write, answer, screen.redraw);
      if (view) show(changed(run.get().data, write));
      return [run];
    },
    // After a restart of the sidecar, a watch has new objects for all entries.
    redraw: () => view && show(reuseItems(run.get().data, changed(view, unseen.of(prefix)), "key")),
  };
  const { watch } = follow(room, { scopeOf: (page) => prefixScope(prefix, page), signal: run.signal, screen });
  /** @type {Unseen<RoomEntry>} */
  const unseen = new Unseen(watch, () => prefix);
  return unseen.read(({ entries }) => {
    view = entries;
    screen.redraw();
  });
}

/** @param {readonly RoomEntry[]} before @param {RoomEntry[]} changes */
function changed(before, changes) {
  const entries = before.slice();
  for (const entry of changes) {
    const at = placeOf(entries, entry.key);
    entries.splice(at, entries[at]?.key === entry.key ? 1 : 0, ...(entry.value === undefined ? [] : [entry]));
  }
  return entries;
}
