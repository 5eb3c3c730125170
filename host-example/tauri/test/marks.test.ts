import assert from "node:assert/strict";
import { test } from "node:test";

import type { RoomMessage, TopicInfo } from "tauri-plugin-kukuri-api";

import { Pages } from "../src/pages.ts";
import { emptyWorld, fateOf, hear, messageOf, restore, save } from "../src/world.ts";

const own = (delivery: RoomMessage["delivery"]) => ({ id: "1", own: true, data: "hi", time: 1, seq: null, delivery }) as RoomMessage;

test("an acknowledgement counts, whether the event or the history tells of it", () => {
  const world = emptyWorld();
  assert.equal(fateOf(world, messageOf(own(null))), undefined);
  assert.equal(fateOf({ ...world, fates: { 1: "sent" } }, messageOf(own("queued"))), "sent");
  assert.equal(fateOf({ ...world, fates: { 1: "waiting" } }, messageOf(own("acked"))), "sent");
});

test("after a restart a saved message has the sidecar's mark", async () => {
  const [before, after] = [emptyWorld(), emptyWorld()];
  before.topics = [{ topic_id: "t", access: "public" } as TopicInfo];
  hear(before, "t", own("queued"));
  restore(after, save(before));
  for (const [messages, fate] of [[[], undefined], [[own("queued")], "waiting"], [[own("acked")], "sent"]] as const) {
    const pages = new Pages({ history: async () => ({ messages: [...messages], before: null, after: null }) });
    await pages.refresh();
    assert.deepEqual(pages.shown(after.messages.t!).map((one) => fateOf(after, one)), [fate]);
  }
});
