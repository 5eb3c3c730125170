import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "../src/status.ts";
import { en } from "../src/words/en.ts";
import type { World } from "../src/world.ts";

test("the status line reports trouble only when the network page says that nobody can be reached", () => {
  for (const [overall, online, people, expected] of [
    ["ok", "local_only", 0, "Ready"],
    ["ok", "local_only", 1, "1 person in your topics"],
    ["degraded", "online", 1, "1 person in your topics"],
    ["down", "local_only", 0, "Nobody can be reached"],
    ["down", "offline", 0, "No network"],
  ] as const) {
    const topics = ["a", "b"].map((topic_id) => ({ topic_id, neighbors: people ? ["ada"] : [] }));
    const world = { process: { phase: "running" }, health: { overall, online }, members: {}, topics };
    assert.equal(status(world as unknown as World, en), expected);
  }
});
