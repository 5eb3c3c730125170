"""A remembered count equals a fresh one, and the work for one more message does not grow with the room."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from unittest.mock import patch

import anyio
import pytest

from kits.query_room import START_MS, Room
from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import StorageError, UnknownMessage
from kukuri_sidecar.rooms.history.queries import known_counts, read_marks
from kukuri_sidecar.rooms.history.queries.known_counts import KnownCounts
from kukuri_sidecar.rooms.history.queries.read_marks import ReadMarks
from kukuri_sidecar.rooms.history.revisions import Revisions
from kukuri_sidecar.wire.access import SharedKeyAccess
from kukuri_sidecar.wire.keys import SecretKey
from sim.devices import KEYS
from sim.family import count, founder, guest, send
from sim.town.town import in_town

CHANNELS = ["dogs", "cats"]
DOGS = {"channel": "dogs"}
BADGE = {"unread": "", "folded": True}
QUESTIONS = [
    {},
    BADGE,
    {"where": DOGS, "others_only": True},
    {"where": {"channel": CHANNELS}, "by": "channel", "unread": True},
    {"from": [SecretKey((2).to_bytes(32)).endpoint_id.hex()], "folded": True},
]


@pytest.fixture
def always(monkeypatch):
    monkeypatch.setattr(known_counts, "FEW_MESSAGES", 1)


def forgetful(history):
    return patch.object(history.part(KnownCounts), "_known", BoundedMap(0))


class Locking(SharedKeyAccess):
    """Every seventh message needs a secret of its own."""

    secret_count = 1

    def is_locked(self, envelope):
        return envelope.seq % 7 == 0 and envelope.seq > 7 * self.secret_count

    def open(self, envelope):
        return None if self.is_locked(envelope) else super().open(envelope)


class Life:
    """One room with an hour of history. ``read`` has the highest number that is read, by author."""

    def __init__(self, village, folder, rng):
        self.village, self.folder, self.rng = village, folder, rng
        self.access, self.posts, self.read, self.seen = Locking(KEYS), {}, Counter(), Counter()
        self.written, self.max_messages = 0, 1_000

    async def start(self):
        self.room = Room(await self.village.member(0, self.folder), KEYS)
        self.room.written = self.written
        await self.room.join(("channel",), forever=False, hours=1, max_messages=self.max_messages)
        self.room.history.topic.access = self.access

    def write(self, data, author, ago_ms=0):
        at = self.room.member.context.wall_ms() - START_MS - ago_ms
        name = self.room.write(data, author=author, at=at)
        self.written = self.room.written
        self.posts[self.written] = (START_MS + at, author, name)

    async def post(self):
        for _ in range(self.rng.choice([1, 1, 4])):
            self.write({"channel": self.rng.choice(CHANNELS)}, self.rng.randrange(4))

    async def late(self):
        self.write(DOGS, self.rng.randrange(1, 4), self.rng.randrange(3_500_000))

    async def edit(self):
        _, author, name = self.posts[number := self.rng.choice(list(self.posts))]
        self.write({"kind": "edit", "target": name, "n": number, "channel": "cats"}, author)

    async def retract(self):
        number = self.rng.choice(list(self.posts)[-30:])
        self.room.take_back(number, self.posts[number][1])

    async def mark(self):
        """Mostly in small steps, as a list does."""
        unread = await self.room.walk(unread="")
        number = self.rng.choice(unread[:3] if unread and self.rng.random() < 0.8 else list(self.posts))
        await self.room.history.settle()
        stored = self.room.history.store.query("SELECT position FROM entries", ())
        with suppress(UnknownMessage):
            await self.room.call("topic.mark_read", up_to=self.posts[number][2])
            places = {int.from_bytes(one[-4:]): one for (one,) in stored}
            for other, position in places.items():
                if position <= places[number]:
                    author = self.posts[other][1]
                    self.read[author] = max(self.read[author], other)

    async def mark_channel(self):
        await self.room.call("topic.mark_read", mark=self.rng.choice(CHANNELS))

    async def evict(self):
        self.max_messages = self.rng.choice([40, 60, 1_000])
        await self.room.join(("channel",), forever=False, hours=1, max_messages=self.max_messages)

    async def expire(self):
        self.village.skip(self.rng.choice([0.1, 0.3, -0.05]))

    async def new_secret(self):
        self.access.secret_count += 2

    async def repair(self):
        await self.post()
        await self.room.history.settle()
        damage = (
            "UPDATE entries SET envelope = zeroblob(300) WHERE arrival = (SELECT max(arrival) FROM entries)"
        )
        self.room.history.store.database.file.transact(lambda sql: sql.execute(damage))
        with suppress(StorageError):
            await self.room.walk(search="nothing")
        await anyio.sleep(5)
        self.read = None  # A repair saves only the messages.

    async def restart(self):
        await self.room.history.settle()
        await self.room.member.kill()
        await self.room.member.topics.leave(self.room.topic_id, forget=False)
        await self.start()

    async def compare(self):
        room, known = self.room, self.room.history.part(KnownCounts)
        author = SecretKey((1).to_bytes(32)).endpoint_id.hex()
        own_marks = {"read": {author: self.posts[self.written // 16 * 8 + 1][0]}}
        for question in (*QUESTIONS, own_marks):
            with patch.object(known, "_helps", self._noting(known._helps)):
                remembered = await room.call("topic.count", **question)
            with forgetful(room.history):
                assert remembered == await room.call("topic.count", **question), question
        unread = await room.walk(**BADGE)
        assert await room.count(**BADGE) == len(unread)
        if self.read is not None:
            others = [(number, self.posts[number][1]) for number in await room.walk(folded=True)]
            assert unread == [number for number, author in others if author and number > self.read[author]]

    def _noting(self, helps):
        def note(*arguments):
            self.seen["remembered" if (result := helps(*arguments)) else "void"] += 1
            return result

        return note


@pytest.mark.anyio
@pytest.mark.repeated
@pytest.mark.parametrize("number", range(6))
async def test_a_remembered_count_equals_a_fresh_one(village, tmp_path, rng, always, monkeypatch, number):
    monkeypatch.setattr(read_marks, "NEAR_ROWS", 8)
    life = Life(village, tmp_path, rng)
    await life.start()
    for _ in range(12):
        await life.post()
    acts = [life.post, life.late, life.mark] * 3 + [life.edit, life.retract] * 2
    acts += [life.mark_channel, life.evict, life.expire, life.expire, life.new_secret, life.restart]
    acts *= 2
    rng.shuffle(acts)
    for act in [*acts, life.repair, life.post, life.late]:
        await act()
        await life.compare()
    assert life.seen["remembered"] > 50
    assert life.seen["void"] > 20


@in_town
async def test_it_does_under_marks_of_another_device_and_private_messages(town, always):
    ada = await founder(town)
    phone, ben = await guest(town, ada, "device"), await guest(town, ada)
    person, ids = (await ben.call("group.members"))["person"], []
    for at in range(1, 7):
        ids += [await send(ben, {}) for _ in range(2)]
        await send(ben, {}, person=ada.who)
        await anyio.sleep(1)
        assert await count(ada, unread=True) == at + 1
        assert await count(ada, unread=True, with_person=True) == (at - 1) % 3 + 1
        await phone.call("topic.mark_read", up_to=ids[at - 1])
        if at % 3 == 0:
            await ada.call("topic.mark_read", with_person=person)
            await ada.call("group.remove", endpoint_id=(await guest(town, ada)).who)
        await anyio.sleep(3)
        assert await count(ada, unread=True) == at


@pytest.mark.anyio
async def test_an_expired_message_is_unread_again_when_the_clock_is_put_back(village, always):
    room = await Room(await village.member(0), KEYS).join(forever=False, hours=1)
    for ago_ms in (3_000_000, 0):
        room.write(DOGS, author=1, at=room.member.context.wall_ms() - START_MS - ago_ms)
    for hours, due in ((0, 2), (0.5, 1), (-0.5, 2)):
        village.skip(hours)
        assert await room.count(**BADGE) == await room.count(where=DOGS) == due


@pytest.mark.anyio
async def test_rows_from_another_file_void_a_count(village, tmp_path, always):
    room = await Room(await village.member(0, tmp_path), KEYS).join()
    for _ in range(4):
        room.write(DOGS, author=1)
    store = room.history.store
    await store.settle()
    (first,) = store.query("SELECT * FROM entries ORDER BY arrival LIMIT 1", ())
    store.remove(first[2])
    await store.settle()
    assert await room.count(where=DOGS) == await room.count(**BADGE) == await room.count(where=DOGS) == 3
    await store.salvage([first])
    assert await room.count(where=DOGS) == await room.count(**BADGE) == 4


def test_a_deletion_counts_from_before_its_commit_shows():
    revisions = Revisions()
    revisions.deleting = 5
    assert [revisions.holds(0, first) for first in (4, 5, 6)] == [False, False, True]
    revisions.committed()
    assert [revisions.holds(0, 5), revisions.holds(0, 6), revisions.holds(1, 5)] == [False, True, True]
    revisions.void()
    assert [revisions.holds(1), revisions.holds(2, 1)] == [False, True]


@pytest.mark.anyio
async def test_one_more_message_or_mark_takes_no_more_work_in_a_large_room(village, monkeypatch):
    """A full history drops a message for each new one, which must not void the badge."""
    monkeypatch.setattr(read_marks, "NEAR_ROWS", 8)
    room, works = await Room(await village.member(0), KEYS).join(), []
    store, steps = room.history.store, [0]
    ids = [room.write({}, author=1) for _ in range(5)]
    await room.call("topic.mark_read")

    async def work_of(method, **params):
        before = steps[0]
        await room.call(method, **params)
        return steps[0] - before

    def query(statement, values=()):
        sql = store.database.file.reader()
        sql.set_progress_handler(lambda: steps.__setitem__(0, steps[0] + 1), 10)
        return sql.execute(statement, values).fetchall()

    monkeypatch.setattr(store.database, "query", query)
    for size in (40, 400):
        ids += [room.write(DOGS, author=1) for _ in range(size)]
        for at in (5, 6):
            marking = await work_of("topic.mark_read", mark=str(size), up_to=ids[at])
        for _ in range(3):
            room.write(DOGS, author=1)
            work = [await work_of("topic.count", **BADGE), await work_of("topic.count", where=DOGS)]
        store.remove(store.query("SELECT min(position) FROM entries", ())[0][0])
        await store.settle()
        works.append([*work, marking, await work_of("topic.count", **BADGE)])
    assert all(0 < large < 1.5 * small for small, large in zip(*works, strict=True)), works


@pytest.mark.anyio
@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_what_is_remembered_is_bounded(village, monkeypatch, always, over):
    monkeypatch.setattr(known_counts, "MAX_KNOWN_COUNTS", read_marks.MAX_PLACES)
    room = await Room(await village.member(0), KEYS).join()
    first, _ = room.write(DOGS, author=1), room.write(DOGS, author=1)
    for name in map(str, range(read_marks.MAX_PLACES + over)):
        await room.call("topic.mark_read", mark=name, up_to=first)
        assert await room.count(unread=name) == 1
    known, places = room.history.part(KnownCounts)._known, room.history.part(ReadMarks)._places
    assert len(known) == len(places) == read_marks.MAX_PLACES + min(over, 0)


@in_town
async def test_a_count_of_all_is_not_taken_for_that_of_the_others(town):
    ada = await founder(town)
    await ada.call("topic.join", index=["channel"])
    for _ in range(known_counts.FEW_MESSAGES):
        await send(ada, DOGS)
    await anyio.sleep(5)
    assert await count(ada, where=DOGS) == known_counts.FEW_MESSAGES
    assert await count(ada, where=DOGS, others_only=True) == 0
