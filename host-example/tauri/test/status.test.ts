import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "../src/status.ts";
import { en } from "../src/words/en.ts";
import type { World } from "../src/world.ts";

test("the status line reports trouble only when the network page says that nobody can be reached", () => {
  for (const [overall, online, states, expected] of [
    ["ok", "local_only", [], "Ready"],
    ["ok", "local_only", ["connected", "blocked"], "Linked to 1 person in all"],
    ["degraded", "online", ["connected"], "Linked to 1 person in all"],
    ["down", "local_only", [], "Nobody can be reached"],
    ["down", "offline", [], "No network"],
  ] as const) {
    const world = { process: { phase: "running" }, health: { overall, online }, peers: states.map((state) => ({ state })) };
    assert.equal(status(world as World, en), expected);
  }
});
