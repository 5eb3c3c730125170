"""Pages, counts and cursors with filters. `make life ARGS=--queries` adds kills and released versions."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import anyio
import msgspec
import pytest

from kits.query_room import FIELDS, START_MS, Room, numbers
from kukuri_sidecar.errors import InvalidParams, StorageError, UnknownMessage, UnknownTopic
from kukuri_sidecar.proto.history.store import END
from kukuri_sidecar.rooms.history.content import term_of
from kukuri_sidecar.rooms.history.ledger import LATE, SORTED
from kukuri_sidecar.rooms.history.queries import index_keys, index_lookup, index_tables
from kukuri_sidecar.rooms.history.queries.query import STEP_ROWS, Query
from kukuri_sidecar.rooms.history.steps import finish
from kukuri_sidecar.rpc.methods import filters
from kukuri_sidecar.rpc.methods.history import MAX_READ_AUTHORS, TopicCountParams
from kukuri_sidecar.rpc.methods.topic_join import TopicJoinParams
from kukuri_sidecar.wire.access import SharedKeyAccess
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.keys import SecretKey
from sim.devices import KEYS

pytestmark = pytest.mark.anyio
DOGS = {"channel": "dachshunds"}


@pytest.fixture
async def room(village, tmp_path) -> Room:
    return await Room(await village.member(0, tmp_path), KEYS).join()


@pytest.mark.long
@pytest.mark.parametrize("index", [(), FIELDS])
@pytest.mark.parametrize(("count", "per_ms", "size"), [(90, 1, 0), (90, 40, 0), (24, 2, 150_000)])
async def test_pages_lead_both_ways_from_any_message(village, monkeypatch, index, count, per_ms, size):
    monkeypatch.setattr(index_keys, "RUN_ROWS", 8)
    room, ids = await Room(await village.member(0), KEYS).join(index), []
    for n in range(1, count + 1):
        ids.append(room.write({"channel": n % 3, "odd": n % 2, "pad": "x" * size}, at=n // per_ms))
        assert n % 12 or await room.count() == n
    await room.retract(ids[10])
    where = {"channel": [1, 2], FIELDS[1]: None, "odd": 1}
    due = [n for n in range(1, count + 1) if n % 3 and n % 2 and n != 11]
    assert await room.count(where=where) == len(due)
    for around, limit in ((None, 7), (ids[0], 64), (ids[10], 1), (ids[-1], 4)):
        assert await room.walk(where=where, around=around, limit=limit) == due
    assert numbers(await room.call("topic.history", around=ids[5], limit=3)) == [7, 6, 5]
    assert await room.walk(where={"channel": []}) == []
    cursor = room.follow(past=True, where=where)
    await anyio.sleep(1)
    assert room.passed(cursor) == due
    with pytest.raises(UnknownMessage):
        await room.walk(around=ids[0][:32] + "0" * 32)
    with pytest.raises(InvalidParams):
        await room.walk(around=ids[0], before="00" * 46)


@pytest.mark.parametrize("index", [(), FIELDS])
async def test_a_badge_counts_late_messages_and_unnamed_authors(room, monkeypatch, index):
    monkeypatch.setattr(index_lookup, "STEP_AUTHORS", 2)
    monkeypatch.setattr(index_lookup, "STEP_ROWS", 3)
    await room.join(index)
    for at in range(40):
        room.write(DOGS, author=at % 4, at=at // 8)
    read = {
        SecretKey(author.to_bytes(32)).endpoint_id.hex(): START_MS + at for author, at in ((1, 4), (2, 1))
    }
    assert await room.count(where=DOGS, read=read) == 26
    room.write(DOGS, author=2, at=2)
    assert await room.count(where=DOGS, read=read, others_only=True) == 17


@pytest.mark.long
async def test_the_index_spares_reading_and_a_scan_can_be_cancelled(room):
    first, store = room.write(DOGS), room.history.store
    for _ in range(3 * STEP_ROWS):
        room.write({"channel": "cats"}, author=1)
    await anyio.sleep(1)
    work, where = store.work, DOGS | {FIELDS[1]: None, "other": None}
    read = {SecretKey((1).to_bytes(32)).endpoint_id.hex(): START_MS + room.written - 1}
    assert await room.walk(where=where, around=first) == [1]
    assert (await room.count(where=where), await room.count(read=read)) == (1, 2)
    cursor = room.follow(past=True, where=where)
    await anyio.sleep(0.1)
    assert room.passed(cursor) == [1]
    assert store.work - work < STEP_ROWS

    assert await room.walk(search="HUND") == [1]
    with anyio.CancelScope() as scope:
        scope.cancel()
        await room.walk(search="hund")
    assert scope.cancelled_caught


async def test_asking_whether_one_message_is_unread_reads_few_of_the_others(room, monkeypatch):
    monkeypatch.setattr(index_lookup, "STEP_ROWS", 8)
    ids = [room.write(DOGS, author=1) for _ in range(300)]
    assert await room.count(unread="") == len(ids)
    store, before = room.history.store, room.history.store.work
    assert numbers(await room.call("topic.history", around=ids[290], limit=1, unread="")) == [291]
    assert store.work - before < len(ids) // 2
    await room.call("topic.mark_read", up_to=ids[289])
    for limit in (1, 7, 8, 64):
        assert await room.walk(unread="", limit=limit) == [*range(291, 301)]


async def test_many_filtered_cursors_read_a_burst_once(room):
    await room.join(())
    cursors = [room.follow(where={"channel": at}) for at in range(50)]
    ids = [room.write({"channel": at % 50}, flags=SORTED | LATE) for at in range(100)]
    work = room.history.store.work
    room.history.wake()
    await anyio.sleep(3)
    assert room.history.store.work - work < 10 * len(ids)
    await room.retract(ids[0])
    room.member.topics.publish(
        room.topic_id,
        b'{"n":0,"channel":7}',
        neighbors_only=False,
        queue=True,
        queue_ttl_s=None,
        confirm=False,
    )
    await anyio.sleep(1)
    assert list(map(room.passed, cursors)) == [[at + 1, at + 51, None, *[0] * (at == 7)] for at in range(50)]


async def test_the_index_has_no_text_and_follows_evictions_and_its_setting(room, tmp_path, monkeypatch):
    monkeypatch.setattr(index_tables, "CLEARED_ROWS", 4)
    for _ in range(30):
        room.write(DOGS)
    assert await room.count(where=DOGS) == room.indexed == 30
    stored = b"".join(path.read_bytes() for path in tmp_path.glob("history-*") if "shm" not in path.name)
    assert (b"terms" in stored, b"dachshunds" in stored, b"channel" in stored) == (True, False, False)
    await room.join(max_bytes=4_000)
    assert 0 < await room.count(where=DOGS) == room.indexed == len(await room.walk()) < 30
    for index in (("n",), (), FIELDS, FIELDS[::-1]):
        await room.join(index)
    assert await room.count(where=DOGS) == len(await room.walk())
    await room.join(())
    await anyio.sleep(1)
    assert (room.history.index, index_tables.parts(room.history.store.query)) == (None, [])


@pytest.mark.parametrize(
    "change",
    [
        "DROP TABLE terms",
        "DELETE FROM terms_state",
        "DROP INDEX terms_field0_count",
        "CREATE TEMP TABLE old AS SELECT * FROM entries; DELETE FROM entries;"
        "INSERT INTO entries SELECT * FROM old",
    ],
)
async def test_an_index_that_is_lost_or_stale_is_rebuilt(room, village, tmp_path, change):
    room.write(DOGS)
    assert await room.count(where=DOGS) == 1
    await room.member.kill()
    with closing(sqlite3.connect(tmp_path / room.history.store.database.name)) as sql:
        sql.executescript(change)
    room = await Room(await village.member(0, tmp_path), KEYS).join()
    assert await room.count(where=DOGS) == room.indexed == 1


async def test_a_disk_without_room_for_the_index_still_saves_and_answers(room):
    room.write(DOGS)
    await room.count()
    for _ in range(199):
        room.write(DOGS)
    await anyio.sleep(1)
    file = room.history.store.database.file
    pages = room.history.store.query("PRAGMA page_count", ())[0][0]
    file.transact(lambda sql: sql.execute(f"PRAGMA max_page_count = {pages + 8}").fetchall())
    room.write(DOGS)
    assert await room.count(where=DOGS) == 201
    await anyio.sleep(5)
    assert room.history.store.is_saved
    assert await room.count(where=DOGS) == 201 > room.indexed
    file.transact(lambda sql: sql.execute("PRAGMA max_page_count = 100000").fetchall())
    await anyio.sleep(60)
    assert await room.count(where=DOGS) == room.indexed == 201


async def test_damage_is_an_error_until_it_is_repaired(room):
    for _ in range(3):
        room.write(DOGS)
    await room.count()
    await anyio.sleep(1)
    damage = "UPDATE entries SET envelope = zeroblob(300) WHERE arrival = (SELECT max(arrival) FROM entries)"
    room.history.store.database.file.transact(lambda sql: sql.execute(damage))
    with pytest.raises(StorageError):
        await room.walk(search="nothing")
    with pytest.raises(StorageError):
        await room.count()
    await anyio.sleep(5)
    assert await room.count(where=DOGS) == room.indexed == 2


async def test_the_index_follows_secrets_that_come_and_go(room):
    class Locking(SharedKeyAccess):
        secret_count = 1

        def is_locked(self, envelope):
            return envelope.seq > self.secret_count

        def open(self, envelope):
            return None if self.is_locked(envelope) else super().open(envelope)

    access = room.history.topic.access = Locking(KEYS)
    for _ in range(3):
        room.write(DOGS)
    for secrets in (1, 2, 3, 1):
        access.secret_count = secrets
        assert await room.count(where=DOGS) == len(await room.walk(where=DOGS)) == secrets


async def test_only_the_rooms_secret_tells_which_value_an_indexed_term_is(room):
    room.write(DOGS)
    assert await room.count(where=DOGS) == 1
    query = room.history.store.query
    salt = index_tables.read_state(query, len(index_tables.definitions(len(FIELDS)))).salt
    keys = index_keys.Keys(KEYS.tag(b"\0index" + salt), FIELDS, room.history.ours)
    term = keys.term("channel", term_of(DOGS["channel"]), is_private=False)
    assert query("SELECT field0 FROM terms", ()) == [(term,)]


async def test_a_page_leaves_out_what_is_retracted_while_it_is_read(room):
    await room.join(())
    kept, *_, retracted = [room.write(one) for one in (DOGS, *[{}] * 3 * STEP_ROWS, DOGS)]
    await anyio.sleep(5)  # Only reading from the disk makes a query pause.
    query = Query(room.history, filters.FilterParams(where=DOGS).wanted())
    steps = query.page(END, 10, 1 << 20, older=True, newer=False)
    next(steps)  # It has found the newest message, and pauses on its way to the oldest.
    await room.retract(retracted)
    page = await finish(steps, room.history.turn)
    assert [message_id(one.row.content).hex() for one in page.messages] == [kept]


async def test_leaving_ends_a_count_that_waits(room):
    room.write(DOGS)
    room.member.job_s = 1
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(room.history.close)
        with pytest.raises(UnknownTopic):
            await room.count()


@pytest.mark.parametrize(
    ("struct", "bound", "params"),
    [
        (TopicJoinParams, filters.MAX_INDEXED_FIELDS, lambda n: {"index": ["a"] * n}),
        (TopicJoinParams, filters.MAX_FIELD_CHARS, lambda n: {"index": ["a" * n]}),
        (TopicCountParams, filters.MAX_FIELDS, lambda n: {"where": dict.fromkeys(map(str, range(n)))}),
        (TopicCountParams, filters.MAX_FIELDS, lambda n: {"search_fields": ["a"] * n}),
        (TopicCountParams, filters.MAX_VALUES, lambda n: {"where": {"a": [1] * n}}),
        (TopicCountParams, filters.MAX_SEARCH_CHARS, lambda n: {"search": "a" * n}),
        (TopicCountParams, filters.MAX_VALUES, lambda n: {"where": {"a": {"contains": [1] * n}}}),
        (TopicCountParams, filters.MAX_SENDERS, lambda n: {"from": ["a"] * n}),
        (TopicCountParams, filters.MAX_SENDERS, lambda n: {"not_from": ["a"] * n}),
        (TopicCountParams, filters.MAX_MARK_CHARS, lambda n: {"unread": "a" * n}),
        (TopicCountParams, MAX_READ_AUTHORS, lambda n: {"read": {f"{at:064x}": 1 for at in range(n)}}),
    ],
)
def test_bounds(struct, bound, params):
    for size in (bound - 1, bound):
        msgspec.convert({"topic_id": "00" * 32, **params(size)}, struct)
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert({"topic_id": "00" * 32, **params(bound + 1)}, struct)
