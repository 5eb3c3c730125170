import assert from "node:assert/strict";
import { test } from "node:test";

import type { MetricsGetResult } from "tauri-plugin-kukuri-api";

import { ceiling, EVERY_MS, keep, KEPT_SAMPLES, line, type Sample, sample, span } from "../src/figures.ts";
import { dotOf, nameOf } from "../src/keys.ts";
import { arrange } from "../src/picture.ts";

const key = (start: string) => start.repeat(32).slice(0, 64);
const at = (at_ms: number, heard = 0): Sample => ({ at_ms, heard, said: 0, down: 0, up: 0, people: 0, questions: 0 });

test("a key has one name in both alphabets, and one mark", () => {
  assert.equal(nameOf("000102" + "0".repeat(58), "en"), "Aiu");
  assert.equal(nameOf("000102" + "0".repeat(58), "ja"), "アイウ");
  assert.deepEqual(dotOf(key("ab")), dotOf(key("ab")));
  assert.notDeepEqual(dotOf(key("ab")), dotOf(key("ac")));
  assert.ok(!JSON.stringify(dotOf("")).includes("NaN"), "before our own key is known");
});

test("the longer a round trip, the farther somebody stands; whoever is heard through others stands behind them", () => {
  const near = { id: key("10"), rtt_ms: 2, path: "direct" as const };
  const far = { id: key("90"), rtt_ms: 300, path: "relay" as const };
  const places = arrange([far, near], [
    { id: key("77"), via: far.id },
    { id: near.id, via: far.id },
    { id: key("78"), via: key("gone") },
  ]);
  const distance = (id: string) => {
    const place = places.find((one) => one.id === id)!;
    return Math.hypot(place.x, place.y);
  };
  assert.deepEqual(places.map(({ kind }) => kind), ["direct", "relay", "farther", "farther"]);
  assert.deepEqual(places.map(({ thread }) => thread !== ""), [true, true, true, false]);
  assert.ok(distance(near.id) < distance(far.id) && distance(far.id) < distance(key("77")));
});

test("everybody has room in the picture", () => {
  const neighbours = Array.from({ length: 8 }, (_, index) => ({ id: key(`${index}f`), rtt_ms: 9, path: null }));
  const places = arrange(neighbours, []);
  for (const a of places) {
    for (const b of places) assert.ok(a === b || Math.hypot(a.x - b.x, a.y - b.y) > 30);
  }
});

test("counters become rates, but not over a restart", () => {
  const figures = (since_ms: number, count: number) =>
    ({
      since_ms,
      gossip: { received: count, published: 0 },
      bandwidth: { down_bytes_per_s: 5, up_bytes_per_s: 6 },
      connections: { active: 2 },
      dht: { queries: count },
    }) as MetricsGetResult;
  assert.equal(sample(figures(1, 10), figures(1, 14), 20_000, 0)?.heard, 12);
  assert.equal(sample(figures(1, 10), figures(2, 0), 20_000, 0), null);
  assert.equal(sample(figures(1, 10), figures(1, 10), 0, 0), null);
});

test("a plot keeps ten minutes and shows gaps", () => {
  const samples: Sample[] = [];
  for (let index = 0; index <= KEPT_SAMPLES; index++) keep(samples, at(index * EVERY_MS));
  assert.equal(samples.length, KEPT_SAMPLES);
  assert.equal(span(samples), 600_000);
  assert.equal(span([at(0), at(61_000)]), 120_000);
  assert.equal(span([]), 60_000);
  const box = { width: 100, height: 10, now_ms: 100_000, span_ms: 100_000 };
  assert.equal(line([at(0, 5), at(2000, 5), at(100_000, 20)], "heard", 10, box), "M0.0 5.0L2.0 5.0M100.0 0.0");
});

test("scales end at 1, 2 or 5", () => {
  assert.deepEqual([0, 1, 1.1, 4, 5, 7, 1000, 1001].map((value) => ceiling(value, 1)), [1, 1, 2, 5, 5, 10, 1000, 2000]);
});
