import assert from "node:assert/strict";
import { test } from "node:test";

import type { RoomMessage } from "tauri-plugin-kukuri-api";

import type { History } from "../src/pages.ts";
import { excerpt, Search } from "../src/search.ts";

/** A search whose reads the test answers, in any order. */
function open() {
  const reads: { options: Parameters<History["history"]>[0]; answer(ids: string[], before?: string): void; fail(error: Error): void }[] = [];
  const page = (ids: string[], before: string | null = null) => ({ messages: ids.map((id) => ({ id, data: id }) as RoomMessage), before, after: null });
  const room: History = { history: (options) => new Promise((resolve, fail) => reads.push({ options, answer: (...given) => resolve(page(...given)), fail })) };
  const search = new Search(room, () => {});
  return { search, reads, ids: () => search.hits.map(({ id }) => id) };
}

test("a new search cancels the earlier ones, whose late answers are dropped", async () => {
  const { search, reads, ids } = open();
  const done = ["a", "b", " \u3000", "c"].map((text) => search.find(text));
  assert.deepEqual(reads.map(({ options }) => options?.signal?.aborted), [true, true, false]);
  reads[2]!.answer(["c"]);
  reads[1]!.fail(new Error("cancelled"));
  reads[0]!.answer(["a"]);
  await Promise.all(done);
  assert.deepEqual([ids(), search.failure, search.isBusy], [["c"], "", false]);
});

test("older hits follow once, without those that were taken back", async () => {
  const { search, reads, ids } = open();
  await Promise.all([search.find("a"), reads[0]!.answer(["4", "3"], "cursor")]);
  await Promise.all([search.more(), reads[1]!.fail(new Error("ended"))]);
  assert.equal(search.failure, "ended");
  const done = [search.more(), search.more()];
  for (const id of ["4", "2"]) search.remove(id);
  reads[2]!.answer(["2", "1"]);
  await Promise.all(done);
  assert.deepEqual([ids(), reads[2]!.options?.before, search.hasMore, search.failure], [["3", "1"], "cursor", false, ""]);
});

test("an excerpt begins near the word, which is taken as text", () => {
  assert.deepEqual(excerpt("東京で会議 ＯＫ", "ok\u3000会議"), ["東京で", "会議", " ", "OK", ""]);
  assert.deepEqual(excerpt(`${"🌱".repeat(40)}c++ (a-b)`, "C++ (a-"), [`…${"🌱".repeat(12)}`, "c++", " ", "(a-", "b)"]);
  assert.deepEqual(excerpt("Eine sehr lange Straße", "strasse"), ["Eine sehr lange Straße"]);
});
