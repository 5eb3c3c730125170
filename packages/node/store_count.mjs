/** A number of messages that stays current: a loop says when it may have changed, and the sidecar counts. */
import { FROM_NOW } from "./queries.mjs";
import { patiently, pause } from "./store_core.mjs";

/** @import { CountOptions, Room } from "./rooms.d.cts" */

const REST_MS = 100; // Ours: a badge looks live, and a burst of messages costs few calls.

/** @param {import("./store_core.mjs").Run<{ data: number }>} run @param {Room} room @param {CountOptions} options */
export async function followCount({ set, fail, defer, signal }, room, options) {
  let isStale = false;
  let isCounting = false;

  async function count() {
    for (isCounting = true; isStale; ) {
      isStale = false;
      const began = performance.now();
      set({ data: await patiently(signal, () => room.count({ ...options, signal })) });
      await pause(Math.max(REST_MS, performance.now() - began), signal); // A slow scan must not run all the time.
    }
    isCounting = false;
  }

  function refresh() {
    isStale = true;
    if (!isCounting) count().catch(fail);
  }

  const { read: _read, othersOnly: _othersOnly, ...filters } = { ...options, [FROM_NOW]: true };
  const live = room.messages(filters);
  defer(() => live.return?.());
  for (const event of /** @type {const} */ (["retracted", "synced", "rejoin", "gap"])) defer(room.on(event, refresh));
  refresh();
  for await (const message of live) if (message.keep !== false) refresh();
}
