import type { Words } from "./words/en.ts";
import type { World } from "./world.ts";

/**
 * The line below our name. It uses the same health report as the network page, so the two always agree.
 * `local_only` is no fault and is not shown: it only means that no peer on the internet is connected yet.
 */
export function status({ process, health, peers }: World, words: Words): string {
  if (process.phase !== "running") return words.online[process.phase];
  if (!health) return words.online.starting;
  if (health.overall !== "ok") return words.online[health.online === "offline" ? "offline" : health.overall];
  return words.online.ok(peers.filter(({ state }) => state === "connected").length);
}
