import assert from "node:assert/strict";
import { test } from "node:test";

import type { RoomMessage, TopicInfo } from "tauri-plugin-kukuri-api";

import { emptyWorld, hearPrivate, messageOf, restore, save } from "../src/world.ts";

const between = (person: string, toPerson: string, time: number) =>
  ({ id: `${time}`, author: `${person}'s phone`, person, toPerson, otherPerson: person === "ada" ? toPerson : person, data: { text: "secret" }, time, seq: null, position: `${time}.0` }) as RoomMessage;

test("private messages stand under the other person", () => {
  const world = emptyWorld();
  for (const one of [between("ben", "ada", 1), between("ada", "ben", 2)]) hearPrivate(world, "g", "ada", one);
  hearPrivate(world, "g", "ada", between("cem", "ada", 3));
  assert.deepEqual(Object.entries(world.messages).map(([key, { length }]) => [key, length]), [["g/ben", 2], ["g/cem", 1]]);
  assert.deepEqual([world.partners, world.positions], [{ g: ["ben", "cem"] }, {}]);
});

test("a private conversation is remembered, but neither its text nor a draft", () => {
  const [before, after] = [emptyWorld(), emptyWorld()];
  before.topics = [{ topic_id: "g", access: "private" } as TopicInfo];
  before.drafts["g/ben"] = "secret";
  hearPrivate(before, "g", "ada", between("ben", "ada", 1));
  assert.doesNotMatch(save(before), /secret/);
  restore(after, save(before));
  assert.deepEqual([after.partners, after.privatePositions], [{ g: ["ben"] }, { g: "1.0" }]);
});

test("a private message shows a private picture, and none that the other members could fetch", () => {
  const photoOf = (field: string, ticket: string, toPerson: string | null = "ada") =>
    messageOf({ ...between("ben", "ada", 1), toPerson, data: { text: "", [field]: { hash: "h", size: 1, ticket } } }).photo?.ticket;
  assert.deepEqual([photoOf("file", "blob"), photoOf("privateFile", "blob")], [undefined, undefined]);
  assert.deepEqual([photoOf("privateFile", "private.1.blob"), photoOf("file", "blob", null)], ["private.1.blob", "blob"]);
});
