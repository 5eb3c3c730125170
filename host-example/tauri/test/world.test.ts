import assert from "node:assert/strict";
import { test } from "node:test";

import type { RoomMessage, TopicInfo } from "tauri-plugin-kukuri-api";

import { PHOTO_BYTES } from "../src/photos.ts";
import { claimedNames, emptyWorld, hear, hearRefused, KEPT_MESSAGES, othersIn, restore, save } from "../src/world.ts";

const TOPIC = "aa".repeat(32);

const message = (id: string, time = 1000, data: unknown = { name: "Aoi", text: id }) =>
  ({ id, data, time, author: "bb".repeat(32), via: "cc".repeat(32), hops: 1, seq: null }) as RoomMessage;

function shown(data: unknown) {
  const world = emptyWorld();
  hear(world, TOPIC, message("1", 1, data));
  return world.messages[TOPIC]![0]!;
}

test("a refusal drops the saved messages of public topics, and of no other", () => {
  const [world, secret] = [emptyWorld(), "dd".repeat(32)];
  world.topics = [{ topic_id: TOPIC, access: "public" }, { topic_id: secret, access: "private" }] as TopicInfo[];
  for (const topic of [TOPIC, secret]) hear(world, topic, message("1"));
  hear(world, TOPIC, { ...message("2"), author: "ee".repeat(32) });
  hearRefused(world, ["bb".repeat(32)]);
  assert.deepEqual([TOPIC, secret].map((topic) => world.messages[topic]!.map(({ id }) => id)), [["2"], ["1"]]);
});

test("payloads are those of `make chat`; names cannot turn the text around them", () => {
  const { name, text } = shown({ name: "さくら", text: "切符 🎫" });
  assert.deepEqual([name, text], ["さくら", "切符 🎫"]);
  assert.deepEqual(["plain words", 12, null].map((data) => shown(data).text), ["plain words", "12", "null"]);
  assert.equal(shown({ name: "\u202eevil\nname\u200b", text: "" }).name, "evilname");
  assert.equal(shown({ name: "x".repeat(33), text: "" }).name?.length, 32);
  for (const name of ["  ", { toString: 1 }]) assert.equal(shown({ name, text: "" }).name, null);
});

test("only a file that fits into a page is a picture", () => {
  const sizes = [PHOTO_BYTES - 1, PHOTO_BYTES, PHOTO_BYTES + 1, "1"];
  const photos = sizes.map((size) => shown({ text: "", file: { hash: "0", ticket: "blob", size } }).photo?.size);
  assert.deepEqual(photos, [PHOTO_BYTES - 1, PHOTO_BYTES, undefined, undefined]);
});

test("a post that is dated ahead stands where the sidecar sorts it", () => {
  const world = emptyWorld();
  for (const one of [{ ...message("3", 9001), sortTime: 5 }, message("4", 6), { ...message("2", 9000), sortTime: 5 }, message("1", 5)]) hear(world, TOPIC, one);
  assert.deepEqual(world.messages[TOPIC]?.map(({ id }) => id), ["1", "2", "3", "4"]);
});

test("what is told again after a reload is no news", () => {
  const world = emptyWorld();
  hear(world, TOPIC, message("1"));
  hear(world, TOPIC, message("1"));
  assert.equal(world.messages[TOPIC]?.length, 1);
  hear(world, TOPIC, message("2"));

  const again = emptyWorld();
  restore(again, save({ ...world, topics: [{ topic_id: TOPIC, access: "public" } as TopicInfo] }));
  hear(again, TOPIC, message("2"));
  assert.equal(again.messages[TOPIC]?.length, 2);
  restore(again, "{ broken");
});

test("messages stand by time, the oldest go", () => {
  const world = emptyWorld();
  for (const ts_ms of [30, 10, 20]) hear(world, TOPIC, message(`${ts_ms}`, ts_ms));
  assert.deepEqual(world.messages[TOPIC]?.map(({ id }) => id), ["10", "20", "30"]);
  for (let ts_ms = 31; ts_ms <= 27 + KEPT_MESSAGES; ts_ms++) hear(world, TOPIC, message(`${ts_ms}`, ts_ms));
  assert.equal(world.messages[TOPIC]?.length, KEPT_MESSAGES);
  assert.equal(world.messages[TOPIC]?.[0]?.id, "10");
  hear(world, TOPIC, message("last", 10_000));
  assert.equal(world.messages[TOPIC]?.length, KEPT_MESSAGES);
  assert.equal(world.messages[TOPIC]?.[0]?.id, "20");
});

test("members and neighbours without presence are here, each once and with a name", () => {
  const world = emptyWorld();
  world.members[TOPIC] = ["near", "far"].map((id) => ({ id, state: { name: ` ${id}\n` }, own: false, connected: false, path: null }));
  assert.deepEqual(othersIn(world, { topic_id: TOPIC, neighbors: ["plain", "near"] } as TopicInfo), ["plain", "near", "far"]);
  assert.equal(claimedNames(world).get("far"), "far");
});
