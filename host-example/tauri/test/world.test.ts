import assert from "node:assert/strict";
import { test } from "node:test";

import type { AnyEvent, Position, TopicInfo } from "tauri-plugin-kukuri-api";

import { decode, emptyWorld, encode, hear, KEPT_MESSAGES, remember, restore, save } from "../src/world.ts";

const TOPIC = "aa".repeat(32);
const AUTHOR = "bb".repeat(32);

const message = (id: string, ts_ms = 1000) =>
  ({
    type: "topic.message",
    topic_id: TOPIC,
    message_id: id,
    payload_b64: encode("Aoi", `text of ${id}`),
    author: AUTHOR,
    delivered_from: "cc".repeat(32),
    round: 1,
    ts_ms,
    seq: 7,
    run: 3,
  }) as AnyEvent & Position;

test("payloads are those of `make chat`; names cannot turn the text around them", () => {
  assert.deepEqual(decode(encode("さくら", "切符 🎫")), { name: "さくら", text: "切符 🎫" });
  assert.deepEqual(decode(btoa("plain words")), { name: null, text: "plain words" });
  assert.equal(decode(encode("\u202eevil\nname\u200b", "")).name, "evilname");
  assert.equal(decode(encode("x".repeat(33), "")).name?.length, 32);
  assert.equal(decode(encode("  ", "")).name, null);
});

test("what is told again after a reload is no news", () => {
  const world = emptyWorld();
  hear(world, message("1"), null);
  hear(world, message("1"), null);
  assert.equal(world.messages[TOPIC]?.length, 1);
  assert.equal(world.unread[TOPIC], 1);
  hear(world, message("2"), TOPIC);
  assert.equal(world.unread[TOPIC], 1, "nobody has to be told of what they read");

  const again = emptyWorld();
  restore(again, save({ ...world, topics: [{ topic_id: TOPIC, access: "public" } as TopicInfo] }));
  assert.deepEqual(again.position, { run: 3, seq: 7 });
  hear(again, message("2"), null);
  assert.equal(again.messages[TOPIC]?.length, 2);
  restore(again, "{ broken");
});

test("messages stand by time, the oldest go", () => {
  const world = emptyWorld();
  for (const ts_ms of [30, 10, 20]) hear(world, message(`${ts_ms}`, ts_ms), null);
  assert.deepEqual(world.messages[TOPIC]?.map(({ id }) => id), ["10", "20", "30"]);
  for (let ts_ms = 31; ts_ms <= 27 + KEPT_MESSAGES; ts_ms++) hear(world, message(`${ts_ms}`, ts_ms), null);
  assert.equal(world.messages[TOPIC]?.length, KEPT_MESSAGES);
  assert.equal(world.messages[TOPIC]?.[0]?.id, "10");
  hear(world, message("last", 10_000), null);
  assert.equal(world.messages[TOPIC]?.length, KEPT_MESSAGES);
  assert.equal(world.messages[TOPIC]?.[0]?.id, "20");
});

test("the fate of an own message is kept when it comes before the answer", () => {
  const world = emptyWorld();
  const fate = (id: string, state: string) =>
    hear(world, { type: "topic.published", topic_id: TOPIC, message_id: id, state } as AnyEvent & Position, null);
  fate("early", "acked");
  assert.equal(world.fates["early"], "sent");
  remember(world, TOPIC, { id: "mine", author: AUTHOR, name: null, text: "", ts_ms: 1, fate: "sending" });
  fate("mine", "expired");
  assert.equal(world.messages[TOPIC]?.[0]?.fate, "lost");
  fate("mine", "stored");
  assert.equal(world.messages[TOPIC]?.[0]?.fate, "waiting");
});

test("a gap is noted unless its messages were live only", () => {
  for (const keep of [true, false]) {
    const world = emptyWorld();
    hear(world, { type: "topic.gap", topic_id: TOPIC, keep } as AnyEvent & Position, null);
    assert.equal(TOPIC in world.gaps, keep);
  }
});
