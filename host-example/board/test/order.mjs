/** A card lands where it is dropped. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { runnerImport } from "vite";

const { placed, sorted } = (await runnerImport(fileURLToPath(new URL("../src/order.ts", import.meta.url)))).module;
const cardsOf = (...orders) => orders.map((order, id) => ({ id, value: { order } }));

function move(cards, card, next) {
  const list = sorted(cards);
  const others = list.filter((one) => one !== card);
  const wanted = others.toSpliced(next ? others.indexOf(next) : others.length, 0, card);
  for (const [moved, order] of placed(list, card, next)) moved.value = { order };
  assert.deepEqual(sorted(cards), wanted);
}

test("70 moves into the same gap", () => {
  const cards = cardsOf("a0", "a1", "a2");
  for (let round = 0; round < 70; round++) move(cards, sorted(cards)[2], sorted(cards)[1]);
});

test("every move among equal sort keys", () => {
  for (let from = 0; from < 5; from++) {
    for (let to = 0; to <= 5; to++) {
      const cards = cardsOf("a0", "a0", "a0", "a0", "a1");
      if (from !== to) move(cards, cards[from], cards[to]);
    }
  }
});
