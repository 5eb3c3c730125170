import assert from "node:assert/strict";
import { test } from "node:test";

import type { RoomMessage, TopicInfo } from "tauri-plugin-kukuri-api";

import { emptyWorld, forget, hear, KEPT_MESSAGES, restore, save, type World } from "../src/world.ts";

const TOPIC = "aa".repeat(32);

const kept = (author: string, seq: number, time: number, session = 1): RoomMessage => ({
  id: `${author} ${session} ${seq}`,
  data: { name: author, text: "hi" },
  ...{ author, session, seq, time, size: 1, own: author === "me", late: false, direct: false, via: null, hops: null, position: null, toPerson: null, delivery: null },
});
type Kept = RoomMessage;

const arrive = (world: World, message: Kept, late = true) => hear(world, TOPIC, { ...message, late, via: "cy" });
const recall = (world: World, topic: string, stored: Kept[]) => stored.forEach((one) => hear(world, topic, one));

const shown = (world: World) => world.messages[TOPIC]?.map(({ id, ts_ms }) => [id, ts_ms]);
const expected = (said: Kept[]) => said.map(({ id, time }) => [id, time]);

const permutations = (said: Kept[]): Kept[][] =>
  said.length ? said.flatMap((one, at) => permutations(said.toSpliced(at, 1)).map((rest) => [one, ...rest])) : [[]];

for (const [what, said] of Object.entries({
  "two authors": [kept("ben", 7, 10), kept("ada", 1, 20), kept("ben", 8, 30), kept("ada", 2, 40)],
  "one millisecond": [kept("ada", 0, 10), kept("ada", 1, 10), kept("ada", 2, 10)],
  "a clock that was set back": [kept("ada", 1, 30), kept("ada", 2, 10), kept("ada", 3, 20)],
  "an author who restarted": [kept("ada", 5, 10, 9), kept("ada", 1, 20, 2), kept("ada", 2, 30, 2)],
})) {
  test(`order and times are the authors', however messages arrive: ${what}`, () => {
    for (const arrivals of permutations(said)) {
      const world = emptyWorld();
      for (const message of arrivals) arrive(world, message);
      assert.deepEqual(shown(world), expected(said));
    }
  });
}

test("after a restart the sidecar's history fills the gaps, and nothing stands twice", () => {
  const said = [kept("ada", 1, 10), kept("me", 1, 20), kept("ada", 2, 30)];
  const before = emptyWorld();
  before.topics = [{ topic_id: TOPIC, access: "public" } as TopicInfo];
  arrive(before, said[0]!);
  hear(before, TOPIC, { ...said[1]!, time: 21, session: null, seq: null });
  const world = emptyWorld();
  restore(world, save(before));
  recall(world, TOPIC, said.toReversed());
  assert.deepEqual(shown(world), expected(said));
  assert.deepEqual(world.messages[TOPIC]?.map(({ late }) => late), [true, undefined, undefined]);
});

test("a message that was taken back is not saved, and the position is", () => {
  const [before, after] = [emptyWorld(), emptyWorld()];
  before.topics = [{ topic_id: TOPIC, access: "public" } as TopicInfo];
  const [first, second, left] = [1, 2, 3].map((seq) => ({ ...kept("ada", seq, seq), position: `${seq}.0` }));
  recall(before, TOPIC, [first!, second!, left!]);
  for (const id of [first!.id, second!.id, "unknown"]) forget(before, TOPIC, id);
  restore(after, save(before));
  assert.deepEqual([shown(after), after.positions[TOPIC]], [expected([left!]), "3.0"]);
});

test("a late message stands once", () => {
  const [world, message] = [emptyWorld(), kept("ada", 1, 10)];
  arrive(world, message);
  arrive(world, message);
  assert.deepEqual(shown(world), expected([message]));
});

test("only live messages put their authors into the picture", () => {
  const world = emptyWorld();
  arrive(world, kept("ben", 1, 20), false);
  arrive(world, kept("ada", 1, 10));
  assert.deepEqual(world.messages[TOPIC]?.map(({ via }) => via), [undefined, "cy"]);
  assert.deepEqual(world.pulse, { via: "cy", author: "ben", count: 1 });
});

test("of a history that is too long the newest messages stay", () => {
  for (const length of [KEPT_MESSAGES - 1, KEPT_MESSAGES, KEPT_MESSAGES + 1]) {
    const [world, said] = [emptyWorld(), Array.from({ length }, (_, seq) => kept("ada", seq, seq))];
    for (const message of said.toReversed()) arrive(world, message);
    assert.deepEqual(shown(world), expected(said.slice(-KEPT_MESSAGES)));
  }
});
