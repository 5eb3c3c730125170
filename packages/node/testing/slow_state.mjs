/** Makes a newcomer get the state slowly. */
import { randomBytes } from "node:crypto";

export const cap = (node, up_bytes_per_s) => node.call("config.set", { patch: { bandwidth: { up_bytes_per_s } } });

/** What has been written before arrives after this. */
export async function bury(state) {
  for (let number = 0; number < 20; number++) await state.set(`photo/${number}`, randomBytes(40_000));
}
