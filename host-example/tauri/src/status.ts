import type { Words } from "./words/en.ts";
import { othersIn, type World } from "./world.ts";

/**
 * The line below our name. It uses the same health report as the network page, so the two always agree.
 * `local_only` is no fault and is not shown: it only means that no peer on the internet is connected yet.
 * `degraded` is left to the network page, because a topic without other members is enough to cause it.
 */
export function status(world: World, words: Words): string {
  const { process, health, topics } = world;
  if (process.phase !== "running") return words.online[process.phase];
  if (!health) return words.online.starting;
  if (health.overall === "down") return words.online[health.online === "offline" ? "offline" : "down"];
  return words.online.ok(new Set(topics.flatMap((topic) => othersIn(world, topic))).size);
}
