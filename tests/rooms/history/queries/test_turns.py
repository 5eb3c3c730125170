"""The queries and indexes of all rooms share the node's memory and time."""

from __future__ import annotations

import gc
from functools import partial

import anyio
import pytest

from kits.query_room import Room
from kukuri_sidecar.errors import UnknownTopic
from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.proto.history.store import END, Row
from kukuri_sidecar.rooms.history import turns
from kukuri_sidecar.rooms.history.queries import index, index_keys, index_tables, query, read_marks
from kukuri_sidecar.rpc.methods.filters import FilterParams
from kukuri_sidecar.wire.private_topic import TopicKeys

pytestmark = pytest.mark.anyio
SMALL, LARGE = 4, 16
BUDGET = 2 * SMALL + LARGE


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    for module in turns, index:
        monkeypatch.setattr(module, "SMALL_BATCH_ROWS", SMALL)
        monkeypatch.setattr(module, "LARGE_BATCH_ROWS", LARGE)
    monkeypatch.setattr(turns, "BATCHES", {SMALL: 2, LARGE: 1})
    monkeypatch.setattr(index, "STEP_ROWS", SMALL)
    monkeypatch.setattr(query, "STEP_ROWS", 8)


async def rooms_of(village, *sizes: int, folder=None) -> list[Room]:
    """Return rooms of one node, which have no index yet. Every fifth message is a rose."""
    member = await village.member(0, folder)
    rooms = [await Room(member, TopicKeys(at.to_bytes(32))).join(()) for at in range(len(sizes))]
    for room, size in zip(rooms, sizes, strict=True):
        for at in range(size):
            room.write({"text": "tulip" if at % 5 else "rose"}, author=1)
    await anyio.sleep(5)
    return rooms


async def badges(rooms: list[Room]) -> list[int]:
    """Ask all at once, and return the answers in the order in which they come."""
    counts = []

    async def ask(room: Room) -> None:
        counts.append(await room.count(folded=True))

    async with anyio.create_task_group() as tasks:
        for room in rooms:
            tasks.start_soon(ask, room)
    return counts


async def test_rooms_that_index_at_once_share_one_budget_and_the_small_ones_come_first(
    village, tmp_path, monkeypatch
):
    sizes = [*[4 * LARGE] * 2, LARGE + 1, LARGE, LARGE - 1, SMALL + 1, *[SMALL] * 3, SMALL - 1]
    rooms, held = await rooms_of(village, *sizes, folder=tmp_path), [0]
    rooms[0].member.job_s = 0.2
    open_row, add = index.id_of, index_tables.add

    def reading(*arguments):
        held.append(held[-1] + 1)
        return open_row(*arguments)

    def writing(sql, rows, *rest):
        held.append(held[-1] - len(rows))
        add(sql, rows, *rest)

    monkeypatch.setattr(index, "id_of", reading)
    monkeypatch.setattr(index_tables, "add", writing)
    counts = await badges(rooms)
    assert sorted(counts) == sorted(sizes)
    assert counts[-2:] == sizes[:2]
    assert LARGE <= max(held) <= BUDGET


async def test_a_long_first_build_leaves_no_connection_for_writing_behind(village, tmp_path):
    rooms = await rooms_of(village, 2 * LARGE, SMALL, folder=tmp_path)
    await badges(rooms)
    databases = [room.history.store.database for room in rooms]
    assert [one.file in one.writer.writing for one in databases] == [False, True]


async def test_a_room_that_is_left_while_it_indexes_holds_up_no_other(village, tmp_path):
    first, second = await rooms_of(village, 4 * LARGE, 4 * LARGE, folder=tmp_path)
    first.member.job_s = 1

    async def ask() -> None:
        with pytest.raises(UnknownTopic):
            await first.count(folded=True)

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(ask)
        while not first.history.turn.batch_rows(first.history.index):  # noqa: ASYNC110
            await anyio.sleep(0.1)
        tasks.start_soon(first.history.close)
        with anyio.fail_after(60):
            assert await second.count(folded=True) == second.indexed == 4 * LARGE


@pytest.mark.parametrize("folded", [False, True])
@pytest.mark.parametrize("around", [False, True])
async def test_a_search_holds_no_rows_while_it_pauses(village, folded, around):
    (room,) = await rooms_of(village, 100)
    await room.count(folded=folded)
    middle = bytes.fromhex((await room.call("topic.history", limit=50))["messages"][-1]["message_id"])

    def rows() -> int:
        return sum(type(one) is Row for one in gc.get_objects())

    asked = query.Query(room.history, FilterParams(search="rose", folded=folded).wanted())
    limits, before, held = (20, 1 << 20), rows(), []
    steps = asked.around(middle, *limits) if around else asked.page(END, *limits, older=True, newer=False)
    with pytest.raises(StopIteration) as end:  # noqa: PT012
        while True:
            next(steps)
            held.append(rows() - before)
    assert [one.envelope.seq for one in end.value.value.messages] == list(range(96, 0, -5))
    assert len(held) > 5
    assert max(held) <= 2 * around  # the message in the middle


@pytest.mark.parametrize("method", ["topic.history", "topic.count"])
async def test_a_folded_search_remembers_no_hash_for_each_message(village, monkeypatch, method):
    (room,) = await rooms_of(village, 40)
    await room.count(folded=True)
    made, make = [], index_keys.Keys.__init__
    monkeypatch.setattr(index_keys.Keys, "__init__", lambda *all_: made.append(all_[0]) or make(*all_))
    await room.call(method, folded=True, search="rose")
    assert 0 < max(len(keys._known) for keys in made) < query.STEP_ROWS


async def test_folded_pages_of_every_size_leave_few_and_short_statements(village, monkeypatch):
    """Each room's connection keeps them, and a ``?`` takes up to 200 bytes."""
    (room,) = await rooms_of(village, 0)
    for _ in range(64):
        room.write({"kind": "edit", "target": room.write({"text": "tulip"}), "text": "rose"})
    await room.count(folded=True)
    statements = set()

    def noting(read):
        return lambda database, text, values: statements.add(text) or read(database, text, values)

    for name in "query", "cursor":
        monkeypatch.setattr(Database, name, noting(getattr(Database, name)))
    for limit in 64, *range(1, 20):
        page = await room.call("topic.history", folded=True, limit=limit)
        assert sum(bool(one["edited"]) for one in page["messages"]) == limit
    assert len(statements) <= 16
    assert sum(one.count("?") for one in statements) <= 100


@pytest.mark.parametrize("number", [turns.MARKS_AT_ONCE - 1, turns.MARKS_AT_ONCE, turns.MARKS_AT_ONCE + 1])
async def test_few_rooms_work_out_their_read_marks_at_once(village, monkeypatch, number):
    rooms, running, mark = await rooms_of(village, *[3] * number), [0], read_marks.ReadMarks.mark

    def marking(*arguments):
        running.append(running[-1] + 1)
        yield from mark(*arguments)
        running.append(running[-1] - 1)

    monkeypatch.setattr(read_marks, "STEP_SESSIONS", 1)
    monkeypatch.setattr(read_marks.ReadMarks, "mark", marking)
    async with anyio.create_task_group() as tasks:
        for room in rooms:
            tasks.start_soon(room.call, "topic.mark_read")
    assert max(running) == min(number, turns.MARKS_AT_ONCE)
    assert [await room.count(unread="") for room in rooms] == [0] * number


async def test_a_badge_overtakes_long_searches_and_cancelled_ones_leave_the_line(village):
    small, *large = await rooms_of(village, 1, *[120] * 8)

    def work() -> int:
        return sum(room.history.store.work for room in large)

    async with anyio.create_task_group() as tasks:
        for room in large:
            tasks.start_soon(partial(room.walk, search="rose"))
        while not small.history.turn.for_step(turns.SHORT_STEPS).statistics().tasks_waiting > 5:
            await anyio.lowlevel.checkpoint()
        before = work()
        assert await small.count() == 1
        assert work() - before < 3 * 4 * query.STEP_ROWS  # Fewer than half of them have taken a step.
        tasks.cancel_scope.cancel()
    assert len(await large[0].walk(search="rose")) == 24
