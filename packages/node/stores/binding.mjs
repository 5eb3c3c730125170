/** A TinyBase binding that lasts while somebody subscribes. The app opens it, so this file needs no TinyBase. */
import { createStore } from "./core.mjs";

/** @import { Room } from "../rooms.d.cts" */

/** @param {Room | null | undefined} room @param {(room: any) => Promise<any>} open */
export function bindingStore(room, open) {
  const empty = { data: /** @type {any} */ (undefined), canUndo: false, canRedo: false };
  if (!room) return createStore(empty, () => {});
  return createStore(
    empty,
    async (run) => {
      const data = await open(room);
      const { store, binding } = data;
      const update = () => run.set({ data, canUndo: binding.canUndo(), canRedo: binding.canRedo() });
      const listener = store.addDidFinishTransactionListener(update);
      run.defer(() => {
        store.delListener(listener);
        binding.destroy().catch(() => {}); // `onError` gets what fails.
      });
      update();
    },
    room,
  );
}
