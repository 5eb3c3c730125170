"""Messages of a public topic that are dated ahead: where they are sorted, and what keeps that true."""

from __future__ import annotations

import json
import shutil
import sqlite3
from contextlib import closing

import anyio
import pytest

from kits.named_rows import table
from kits.query_room import START_MS, Room, numbers
from kukuri_sidecar.errors import InvalidParams
from kukuri_sidecar.events import TopicEntryEvent
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.history.limits import AHEAD_MS
from kukuri_sidecar.rooms.history import placing
from kukuri_sidecar.rooms.history.ledger import LATE, SORTED
from kukuri_sidecar.rooms.history.placing import EARLY_MS
from kukuri_sidecar.rooms.history.timeline.position import Position
from kukuri_sidecar.rooms.history.topic_history import EXPIRY_S
from kukuri_sidecar.rpc.methods.filters import FilterParams
from kukuri_sidecar.wire.envelope import parse_envelope, seal
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import position_of
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.read_mark import MAX_DEVICES, MAX_SESSIONS
from kukuri_sidecar.wire.reconcile import Kind
from sim.devices import KEYS
from sim.nodes import TOPIC, until

pytestmark = pytest.mark.anyio
HOUR_MS, YEAR_MS = 3_600_000, 365 * 24 * 3_600_000
FETCHED = SORTED | LATE


class Square(Room):
    """A member of a public topic. Its posts are numbered from 1."""

    async def join(self, *others: Square, index=(), history=None) -> Square:
        hints, limits = tuple(one.member.hint for one in others), history or {"forever": True}
        await self.member.topics.join(
            JoinRequest(TOPIC, None, hints, Mode.SIGNED, 262_144, history=limits, index=index)
        )
        self.history = self.member.history.of(TOPIC)
        await anyio.sleep(5 if others else 0)
        return self

    def post(self, ahead_ms=0, *, author=100, flags=0, is_judged=True, **data) -> str:
        """Store a post. One that is not judged is stored as by 0.10.0."""
        self.written += 1
        payload, ts_ms = json.dumps({"n": self.written, **data}).encode(), self.member.wall_ms() + ahead_ms
        content = seal(
            SecretKey(author.to_bytes(32)), TOPIC, payload, ts_ms=ts_ms, session=1, seq=self.written
        )
        if is_judged:
            self.history.record(content, parse_envelope(content), flags)
        else:
            self.history.store.add(Kind.MESSAGE, position_of(parse_envelope(content)), content, flags)
        return message_id(content).hex()

    async def sort_times(self) -> dict[int, int | None]:
        page = await self.call("topic.history")
        return dict(zip(numbers(page), (one.get("sort_time_ms") for one in page["messages"]), strict=True))

    def entries(self, cursor: int) -> list[TopicEntryEvent]:
        return [
            one for one in self.member.events if isinstance(one, TopicEntryEvent) and one.cursor == cursor
        ]

    def resume(self, position: str, **params) -> int:
        after, wanted = Position.parse(position), FilterParams(**params).wanted()
        following = self.member.history.following
        return following.follow(self.history.topic, self.history, None, after, past=False, wanted=wanted)[0]


async def square(village, *others, skew_ms=0, folder=None, number=None, **options) -> Square:
    member = await village.member(number, folder)
    member.clock_skew_ms = skew_ms
    village.net.passes_notes = True  # Peers tell their times in those.
    return await Square(member).join(*others, **options)


@pytest.mark.parametrize("history", [None, {"hours": 24}])
async def test_a_live_post_from_a_fast_clock_stands_where_it_came(village, history):
    reader = await square(village, history=history)
    fast = await square(village, reader, skew_ms=2 * HOUR_MS, history=history)
    cursor = reader.follow()
    for number, author in enumerate((fast, reader, fast, reader), 1):
        author.member.publish(b'{"n": %d}' % number)
        await anyio.sleep(3)
    times = await reader.sort_times()
    assert list(times) == [4, 3, 2, 1]
    assert times[2] is times[4] is None
    assert [one.sort_time_ms for one in reader.member.messages] == [times[1], times[3]]
    assert [one.sort_time_ms or None for one in reader.entries(cursor)] == [*times.values()][::-1]
    assert all(one.author_time_ms > one.sort_time_ms + HOUR_MS for one in reader.member.messages)


async def test_only_a_date_more_than_a_minute_ahead_is_placed_and_only_in_public(village):
    room, private = await square(village), await Room(await village.member(), KEYS).join()
    for ahead_ms in (EARLY_MS, EARLY_MS + 1, -YEAR_MS):
        room.post(ahead_ms)
    assert await room.sort_times() == {1: None, 2: room.member.wall_ms(), 3: None}
    private.write({}, at=100 * YEAR_MS)
    assert "sort_time_ms" not in (await private.call("topic.history"))["messages"][0]


async def test_a_fetched_flood_greets_no_newcomer_and_keeps_its_order(village):
    old = await square(village)
    for ahead_ms in (YEAR_MS, -HOUR_MS, HOUR_MS):
        for step_ms in range(200):
            old.post(ahead_ms + step_ms, author=100 + ahead_ms // HOUR_MS)
    new = await square(village)
    cursor = new.follow()
    await new.join(old)
    await until(lambda: len(new.passed(cursor)) == 600)
    assert await new.walk() == new.passed(cursor) == list(range(1, 601))
    assert await new.count(until_ms=1) == 200


async def test_a_post_fetched_from_far_ahead_follows_the_newest_one_held(village):
    room = await square(village)
    room.post(-HOUR_MS)
    room.post(AHEAD_MS + 1, flags=FETCHED)
    room.post(AHEAD_MS, flags=FETCHED)
    now_ms = room.member.wall_ms()
    await anyio.sleep(EXPIRY_S + 1)  # The history's timer ends the fetch.
    room.post(YEAR_MS, flags=FETCHED)
    assert [*(await room.sort_times()).items()] == [
        (4, now_ms),
        (3, now_ms),
        (2, now_ms - HOUR_MS),
        (1, None),
    ]


@pytest.mark.parametrize("has_second_author", [False, True])
async def test_a_slow_clock_of_ours_is_found_out_and_its_places_are_undone(village, has_second_author):
    author = await square(village)
    slow = await square(village, author, skew_ms=-2 * HOUR_MS)
    author.member.publish(b'{"n": 1}')
    await anyio.sleep(3)
    assert (await slow.sort_times())[1], "an author is no witness for its own post"
    slow.written = 1
    slow.post(YEAR_MS)
    if has_second_author:
        slow.post(2 * HOUR_MS, author=101)
    else:
        await square(village, slow)
    await anyio.sleep(5)
    author.member.publish(b'{"n": 4}')
    await anyio.sleep(3)
    assert [number for number, time_ms in (await slow.sort_times()).items() if time_ms] == [2]


async def test_a_minority_of_fast_neighbours_vouches_for_nothing(village):
    room = await square(village)
    for skew_ms in (0, 0, YEAR_MS):
        await square(village, room, skew_ms=skew_ms)
    room.post(YEAR_MS)
    assert await room.sort_times() == {1: room.member.wall_ms()}


async def test_stored_posts_are_placed_once_a_neighbour_confirms_our_clock(village, tmp_path, monkeypatch):
    monkeypatch.setattr(placing, "STEP_ROWS", 4)
    room = await square(village, folder=tmp_path)
    opened_ms = room.member.wall_ms()
    await anyio.sleep(1)
    for ahead_ms, flags in [(YEAR_MS, FETCHED)] * 5 + [(0, 0)] + [(YEAR_MS, 0)] * 5:
        room.post(ahead_ms, flags=flags, is_judged=False)
    cursor = room.follow(past=True)
    await anyio.sleep(2 * EXPIRY_S)
    await square(village, room, skew_ms=YEAR_MS)
    assert not any((await room.sort_times()).values()), "our clock may be the wrong one"
    for _ in range(2):
        await square(village, room)
    room.post()
    assert await room.walk() == list(range(1, 13))
    assert (await room.sort_times())[1] <= opened_ms
    resumed = room.resume(room.entries(cursor)[2].position)
    await anyio.sleep(1)
    assert room.passed(resumed) == [*room.passed(cursor)[3:], 12], "a saved position skips nothing"


async def test_what_our_fast_clock_has_let_in_or_placed_ahead_is_placed_after_its_correction(village):
    room = await square(village, skew_ms=YEAR_MS)
    room.post()
    room.post(YEAR_MS)
    room.member.clock_skew_ms = 0
    await square(village, room)
    room.post()
    assert await room.walk() == [1, 2, 3]


@pytest.mark.parametrize("way", ["restart", "repair"])
async def test_places_are_for_good(village, tmp_path, way):
    room = await square(village, folder=tmp_path / "a", number=1)
    for ahead_ms in (0, HOUR_MS, 0, YEAR_MS, 0):
        room.post(ahead_ms)
        await anyio.sleep(1)
    times = await room.sort_times()
    await room.member.kill()
    shutil.copytree(tmp_path / "a", tmp_path / "b")
    if way == "repair":
        with closing(sqlite3.connect(next((tmp_path / "b").glob("history-*.sqlite2")))) as sql, sql:
            sql.execute("UPDATE totals SET json = 'damaged'")
    again = await square(village, folder=tmp_path / "b", number=2, skew_ms=2 * HOUR_MS)
    await square(village, again, skew_ms=2 * HOUR_MS)
    assert [*(await again.sort_times()).items()] == [*times.items()]
    assert list(times) == [5, 4, 3, 2, 1]
    assert bool(list((tmp_path / "b").glob("*.corrupt"))) == (way == "repair")


async def test_a_placed_post_expires_by_its_date(village):
    room = await square(village, history={"hours": 1})
    for ahead_ms in (0, 2 * HOUR_MS, 2 * EARLY_MS):
        room.post(ahead_ms)
    village.skip(hours=2)
    assert (await room.walk(), await room.count()) == ([2], 1)


async def test_a_mark_follows_the_places_even_of_a_retracted_post(village):
    room = await square(village, number=0)
    names = []
    for ahead_ms, author in [(YEAR_MS, 100), (0, 101), (YEAR_MS, 0), (0, 101)] * 3:
        names.append(room.post(ahead_ms, author=author))
        await anyio.sleep(0.1)
    await room.retract(names[2])
    for at, name in enumerate(names):
        await room.call("topic.mark_read", up_to=name)
        unread = [number for number in range(at + 2, 13) if number % 4 != 3]
        assert (await room.walk(unread=True), await room.count(unread=True)) == (unread, len(unread))


async def test_more_future_authors_than_a_mark_holds_can_be_read(village):
    room = await square(village)
    for author in range(100, 110 + MAX_SESSIONS + MAX_DEVICES):
        last = room.post(YEAR_MS, author=author)
        await anyio.sleep(0.002)
    room.post(author=99)
    room.post(-1_000, author=98)  # It keeps the mark from covering all arrivals.
    await room.call("topic.mark_read", up_to=last)
    assert await room.walk(unread=True) == [room.written - 1]
    assert await room.count(unread=True) == 1


@pytest.mark.parametrize(("index", "size"), [((), 0), (("tag",), 0), (("tag",), 150_000)])
async def test_all_readers_agree_on_one_order(village, tmp_path, rng, index, size):
    room, keys, names = await square(village, folder=tmp_path, index=index), {}, {}
    for number in range(1, 21 if size else 161):
        ahead_ms, now_ms = rng.choice([0, 0, -5, 2 * EARLY_MS, YEAR_MS]), room.member.wall_ms()
        ahead_ms += rng.randrange(2)
        names[number] = room.post(ahead_ms, tag=number % 3, pad="x" * size)
        keys[number] = (now_ms if ahead_ms > EARLY_MS else now_ms + ahead_ms, now_ms + ahead_ms, number)
        await anyio.sleep(rng.choice([0, 0, 0, 0.001, 0.03, 3 * EARLY_MS / 1000 * (number % 9 == 0)]))
    order = sorted(keys, key=keys.get)
    since_ms, until_ms = (keys[order[at * len(order) // 4]][0] for at in (1, 3))
    spanned = [one for one in order if since_ms <= keys[one][0] < until_ms]
    for params, expected in [
        ({}, order),
        ({"where": {"tag": 1}}, [one for one in order if one % 3 == 1]),
        ({"since_ms": since_ms, "until_ms": until_ms}, spanned),
        ({"folded": True, "since_ms": since_ms, "until_ms": until_ms}, spanned),
    ]:
        assert await room.walk(limit=7, **params) == expected
        assert await room.walk(limit=5, around=names[rng.choice(order)], **params) == expected
        assert await room.count(**params) == len(expected)
        cursor = room.follow(past=True, **params)
        await anyio.sleep(1)
        assert room.passed(cursor) == expected
        for at in range(0, len(expected), 13):
            resumed = room.resume(room.entries(cursor)[at].position, **params)
            await anyio.sleep(1)
            assert room.passed(resumed) == expected[at + 1 :]


async def test_a_page_leaps_over_a_flood(village):
    room = await square(village)
    for step_ms in range(2_000):
        room.post(YEAR_MS + step_ms)
    await anyio.sleep(1)
    for _ in range(20):
        room.post(author=101)
    await anyio.sleep(1)
    work = room.history.store.work
    assert numbers(await room.call("topic.history", limit=10)) == list(range(2_020, 2_010, -1))
    assert room.history.store.work - work < 300


async def test_a_private_room_is_filtered_by_time(village):
    room = await Room(await village.member(), KEYS).join()
    span = {"since_ms": START_MS + 2, "until_ms": START_MS + 5}
    for number in range(1, 7):
        room.write({"channel": number % 2}, author=1)
    past = room.follow(past=True, **span)
    await anyio.sleep(1)
    assert await room.walk(limit=2, **span) == room.passed(past) == [2, 3, 4]
    by = {"where": {"channel": [0, 1]}, "by": "channel"}
    assert await room.call("topic.count", unread=True, **by, **span) == {
        "count": 3,
        "counts": {"0": 2, "1": 1},
    }
    assert [await room.count(until_ms=one) for one in (0, 2**53 - 1)] == [0, 6]
    assert [await room.count(since_ms=one) for one in (0, 2**53 - 1)] == [6, 0]


@pytest.mark.parametrize("name", ["since_ms", "until_ms"])
@table(
    "value, is_refused",
    {
        "below": (10**9 - 1, False),
        "the first": (10**9, True),
        "today in seconds": (1_800_000_000, True),
        "the last": (10**10, True),
        "above": (10**10 + 1, False),
    },
)
async def test_seconds_are_refused_as_a_time(village, name, value, is_refused):
    room = await Room(await village.member(), KEYS).join()
    room.write({}, author=1)
    await anyio.sleep(1)
    if not is_refused:
        assert await room.count(**{name: value}) == (name == "since_ms")
        return
    for method in ("topic.history", "topic.count"):
        with pytest.raises(InvalidParams, match=f"{name}: .* multiply it by 1000"):
            await room.call(method, **{name: value})
    with pytest.raises(InvalidParams, match=name):
        room.follow(past=True, **{name: value})
