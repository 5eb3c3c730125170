import assert from "node:assert/strict";
import { test } from "node:test";

import type { RoomMessage, TopicInfo } from "tauri-plugin-kukuri-api";

import { Pages } from "../src/pages.ts";
import { emptyWorld, filtersOf, hear, isMuted, MAX_MUTED, messageOf, mute, restore, save } from "../src/world.ts";

const reactions = [{ emoji: "👍", count: 2, own: true }];
const first = { id: "1", author: "phone", data: { text: "six", file: { hash: "0", ticket: "blob", size: 1 } }, time: 1, seq: null } as RoomMessage;
const change = { ...first, data: { text: "seven" }, edited: "2", reactions, changed: true, position: "2.0" } as RoomMessage;

test("a change replaces the content of a saved message, and is no message of its own", () => {
  const [before, after] = [emptyWorld(), emptyWorld()];
  before.topics = [{ topic_id: "t", access: "public" } as TopicInfo];
  hear(before, "t", { ...first, late: true });
  hear(before, "t", change);
  hear(before, "t", { ...change, id: "older", position: "3.0" });
  restore(after, save(before));
  const shown = after.messages.t!.map((one) => [one.text, one.photo, one.isEdited, one.reactions, one.late]);
  assert.deepEqual([shown, after.positions.t], [[["seven", undefined, true, reactions, true]], "3.0"]);
});

test("a change reaches a page, also one that is on its way", async () => {
  const pages = new Pages({ history: async () => ({ messages: [first], before: null, after: null }) });
  const read = pages.refresh();
  pages.change(messageOf(change));
  await read;
  assert.equal(pages.messages[0]?.text, "seven");
  pages.change(messageOf({ ...change, data: { text: "eight" } }));
  assert.equal(pages.messages[0]?.text, "eight");
});

test("the reactions of the pages replace those that a loop has heard from everybody", async () => {
  const stored = [{ emoji: "👍", count: 1, own: true }];
  const pages = new Pages({ history: async () => ({ messages: [{ ...first, reactions: stored }], before: null, after: null }) });
  await pages.refresh();
  const shown = pages.withStoredReactions(pages.shown([change, { ...change, id: "newer", time: 2 }].map(messageOf)));
  assert.deepEqual(shown.map((one) => [one.text, one.reactions]), [["seven", stored], ["seven", undefined]]);
});

test("muting holds for all devices of a person, in one topic, and is saved", () => {
  const [before, world] = [emptyWorld(), emptyWorld()];
  mute(before, "g", "ben", true);
  restore(world, save(before));
  const bens = messageOf({ ...first, person: "ben" });
  assert.deepEqual([isMuted(world, "g", bens), isMuted(world, "t", bens), isMuted(world, "g", messageOf(first))], [true, false, false]);
  assert.deepEqual(filtersOf(world, "g", "ben"), { folded: true, muted: ["ben"], withPerson: "ben" });
  mute(world, "g", "ben", false);
  assert.deepEqual(filtersOf(world, "g", null), { folded: true });
});

test("no more are muted than the sidecar's filter takes", () => {
  const world = emptyWorld();
  const taken = Array.from({ length: MAX_MUTED + 1 }, (_, number) => mute(world, "t", `${number}`, true));
  assert.deepEqual([taken.slice(-3), world.muted.t?.length], [[true, true, false], MAX_MUTED]);
  assert.ok(mute(world, "t", "0", false) && mute(world, "t", "another", true));
});
