/** Stores keep the objects of unchanged items, wherever those have moved. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { reuseItems } from "../stores/core.mjs";

/**
 * Yields every ordered choice of the keys.
 * @param {string[]} keys
 * @returns {Generator<string[]>}
 */
function* orders(keys) {
  yield [];
  for (const key of keys) for (const rest of orders(keys.filter((other) => other !== key))) yield [key, ...rest];
}

test("every mix of kept, copied, changed, moved, new and deleted items reuses just the equal ones", () => {
  const before = ["a", "b", "c", "d"].map((key) => ({ key, value: 0 }));
  const old = new Map(before.map((item) => [item.key, item]));
  for (const keys of orders([...old.keys(), "e"])) {
    for (let mix = 0; mix < 3 ** keys.length; mix++) {
      const now = keys.map((key, at) => {
        const way = Math.floor(mix / 3 ** at) % 3;
        return (way === 0 && old.get(key)) || { key, value: way === 2 ? 1 : 0 };
      });
      const wanted = now.map((item) => (item.value === 0 && old.get(item.key)) || item);
      const items = reuseItems(before, now, "key");
      assert.equal(items.length, wanted.length);
      assert.ok(items.every((item, at) => item === wanted[at]));
      assert.equal(items === before, keys.join("") === "abcd" && now.every((item) => item.value === 0));
    }
  }
});
