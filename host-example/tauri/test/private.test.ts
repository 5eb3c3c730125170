import assert from "node:assert/strict";
import { test } from "node:test";

import type { TopicInfo } from "tauri-plugin-kukuri-api";

import { qr, QR_CHARS } from "../src/qr.ts";
import { emptyWorld, remember, restore, save, titleOf } from "../src/world.ts";

const topic = (digit: string, access: TopicInfo["access"], name: string | null = "staff") =>
  ({ topic_id: digit.repeat(64), access, name }) as TopicInfo;

test("only messages of topics that are known to be public are saved", () => {
  const [open, closed, unlisted] = [topic("a", "public"), topic("b", "private"), topic("c", "private")];
  const [before, after] = [{ ...emptyWorld(), topics: [open, closed] }, emptyWorld()];
  for (const { topic_id, access } of [open, closed, unlisted]) {
    remember(before, topic_id, { id: "1", author: "ada", name: null, text: `${access} words`, ts_ms: 1 });
  }
  assert.doesNotMatch(save(before), /private words/);
  restore(after, save(before));
  assert.deepEqual(after.messages, { [open.topic_id]: before.messages[open.topic_id] });
});

test("topics that would look the same are told apart", () => {
  const topics = [topic("a", "public"), topic("b", "private"), topic("c", "private"), topic("d", "keeper", null)];
  const titles = topics.map((one) => titleOf({ ...emptyWorld(), topics }, one));
  assert.deepEqual(titles, ["staff", "staff · bbbb", "staff · cccc", "dddddddddddd"]);
});

test("an invitation gets a QR code only while a phone can read it", () => {
  const sizes = [QR_CHARS - 1, QR_CHARS, QR_CHARS + 1].map((length) => qr("k".repeat(length))?.size);
  assert.deepEqual(sizes, [103, 103, undefined]);
});
