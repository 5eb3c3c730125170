import assert from "node:assert/strict";
import { test } from "node:test";

import type { RoomMessage } from "tauri-plugin-kukuri-api";

import { type History, isGone, MAX_PAGES, PAGE_MESSAGES, Pages } from "../src/pages.ts";
import { messageOf } from "../src/world.ts";

const WINDOW = MAX_PAGES * PAGE_MESSAGES;
const range = (from: number, until: number) => Array.from({ length: until - from }, (_, index) => from + index);
const message = (time: number) => ({ id: `${time}`, data: "hi", author: "ada", session: 1, seq: time, time }) as RoomMessage;
const shown = (pages: Pages, heard: number[] = []) => pages.shown(heard.map(message).map(messageOf)).map(({ ts_ms }) => ts_ms);

/** Opens a history whose messages have these times, and scrolls `back` pages. */
async function open(times: number[], back = 0) {
  const room = {
    times,
    reads: 0,
    async history({ before, after, around, limit = 0 }: Parameters<History["history"]>[0] = {}) {
      room.reads++;
      const { times } = room;
      if (around && !times.includes(Number(around))) throw Object.assign(new Error("gone"), { kind: "unknown_message" });
      const first = around ? Math.max(0, times.indexOf(Number(around)) - (limit >> 1)) : times.findIndex((time) => time > Number(after));
      const page = around || after ? times.slice(first, first + limit) : times.filter((time) => !before || time < Number(before)).slice(-limit);
      const cursor = (end: number) => (page.at(end) === times.at(end) ? null : `${page.at(end)}`);
      return { messages: page.map(message).reverse(), before: cursor(0), after: cursor(-1) };
    },
  };
  const pages = new Pages(room);
  await pages.refresh();
  pages.isFollowing = back === 0;
  for (let turn = 0; turn < back; turn++) await pages.older();
  return { room, pages };
}

test("a long history opens with one page, and each page back is one read", async () => {
  const { room, pages } = await open(range(0, 5000));
  assert.deepEqual([shown(pages), room.reads], [range(4950, 5000), 1]);
  await pages.older();
  assert.deepEqual([shown(pages), room.reads], [range(4900, 5000), 2]);
});

test("the newest pages leave a window that is full", async () => {
  for (const count of [MAX_PAGES - 1, MAX_PAGES, MAX_PAGES + 1]) {
    const { pages } = await open(range(0, 5000), count - 1);
    assert.deepEqual(shown(pages), range(5000 - count * PAGE_MESSAGES, 5000).slice(0, WINDOW));
    assert.equal(pages.hasNewer, count > MAX_PAGES);
  }
});

test("the way forward skips nothing, however much has come meanwhile", async () => {
  for (const added of [0, 1, PAGE_MESSAGES, 777]) {
    const { room, pages } = await open(range(0, 1020), 30);
    assert.deepEqual([shown(pages)[0], pages.hasOlder], [0, false]);
    room.times = range(0, 1020 + added);
    while (pages.hasNewer) {
      const last = shown(pages).at(-1)!;
      await pages.newer();
      const now = shown(pages);
      assert.deepEqual(now, range(now[0]!, now.at(-1)! + 1));
      assert.ok(now.includes(last) && now.length <= WINDOW);
    }
    assert.equal(shown(pages).at(-1), 1019 + added);
  }
});

test("a reader farther up keeps the place while the history grows at both ends and between", async () => {
  const { room, pages } = await open(range(1000, 1100).filter((time) => time !== 1010), 1);
  assert.equal(pages.hasOlder, false);
  room.times = range(0, 3000);
  await pages.refresh();
  assert.deepEqual([shown(pages), pages.hasOlder, pages.hasNewer], [range(1000, 1000 + WINDOW), true, true]);
  pages.isFollowing = true;
  await pages.refresh();
  assert.deepEqual([shown(pages), pages.hasNewer], [range(2950, 3000), false]);
});

test("messages that only the window has stand among the pages once these reach them", async () => {
  const { pages } = await open(range(100, 200));
  assert.deepEqual(shown(pages, [7, 199, 200]), range(150, 201));
  await pages.older();
  assert.deepEqual(shown(pages, [7, 199, 200]), [7, ...range(100, 201)]);
});

test("a message that was taken back goes, also from a page that is on its way", async () => {
  const { pages } = await open(range(0, 100));
  const turned = pages.older();
  for (const id of ["0", "99"]) pages.remove(id);
  await turned;
  assert.deepEqual(shown(pages), range(1, 99));
});

test("a jump is one read, and the pages go on from there in both directions", async () => {
  const { room, pages } = await open(range(0, 5000));
  await pages.jump("1000");
  assert.deepEqual([shown(pages, [4999]), room.reads, pages.hit, pages.isFollowing], [range(975, 1025), 2, "1000", false]);
  await Promise.all([pages.older(), pages.newer()]);
  assert.deepEqual(shown(pages), range(925, 1075));
  await Promise.all([pages.refresh(), pages.refresh()]);
  assert.deepEqual(shown(pages), range(925, 925 + WINDOW));
});

test("messages that have left the history do not cost the reader's place", async () => {
  const { room, pages } = await open(range(0, 200), 3);
  room.times = range(10, 200);
  await assert.rejects(pages.jump("5"), isGone);
  await pages.refresh();
  assert.deepEqual([shown(pages), pages.hasOlder, pages.hit], [range(50, 200), true, null]);
});
