"""Cursors on simulated members. `make sim-delivery` adds kills and faults of the network."""

from __future__ import annotations

from pathlib import Path

import anyio
import pytest

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.events import TopicEntryEvent
from kukuri_sidecar.node.topics.delivery import Delivery
from kukuri_sidecar.rooms.history import topic_history
from kukuri_sidecar.rooms.history.timeline.cursors import ENTRY_BYTES, MAX_WAITING_BYTES, STEP_ROWS
from kukuri_sidecar.rooms.history.timeline.following import MAX_CURSORS
from kukuri_sidecar.rooms.history.timeline.position import Position
from kukuri_sidecar.wire.hashes import message_id
from sim.delivery import simulate
from sim.keepers import Member, Village
from sim.nodes import TOPIC, until

pytestmark = pytest.mark.anyio


class Reader:
    """A host's side of one cursor."""

    def __init__(
        self, member: Member, after: str | None = None, *, past: bool = False, name: str | None = None
    ):
        self._member = member
        topic, history = member.topics.require(TOPIC), member.history.open.get(TOPIC)
        position = Position.parse(after) if after else None
        self.number, self.start = member.history.following.follow(topic, history, name, position, past=past)

    @property
    def entries(self) -> list[TopicEntryEvent]:
        entries = (event for event in self._member.events if isinstance(event, TopicEntryEvent))
        return [entry for entry in entries if entry.cursor == self.number]

    @property
    def payloads(self) -> list[bytes]:
        return [entry.payload_b64 for entry in self.entries]


async def writer(village: Village, count: int, folder: Path | None = None) -> tuple[Member, list[bytes]]:
    """Return a member that is alone, and the payloads that it has stored."""
    member = await village.member(folder=folder)
    await member.enter()
    said = [b"%d" % number for number in range(count)]
    for payload in said:
        member.publish(payload, queue=True, ttl_s=None)
    await anyio.sleep(1)
    return member, said


async def test_fetched_messages_reach_a_cursor_and_count_where_no_event_is_wanted(village: Village) -> None:
    author, _, said = await village.talkers(30)
    village.skip(hours=1)
    late = await village.member()
    late.topics._context.host.hears_messages = lambda _: False
    await late.enter()
    reader = Reader(late)
    await late.enter(author)
    await until(lambda: reader.payloads == said)
    assert (late.received, late.topics.require(TOPIC).traffic.messages_in) == ([], len(said))


@pytest.mark.long
async def test_a_full_table_of_cursors_takes_only_one_that_replaces_another(village: Village) -> None:
    member, _ = await writer(village, 0)
    readers = [Reader(member, name=str(number)) for number in range(MAX_CURSORS)]
    for name in (None, "new"):
        with pytest.raises(LimitReached):
            Reader(member, name=name)
    readers.append(Reader(member, name="0"))
    member.history.following.unfollow(readers[1].number)
    readers.append(Reader(member))
    member.publish(b"hello", queue=True, ttl_s=None)
    await anyio.sleep(1)
    assert [reader.payloads for reader in readers] == [[], [], *[[b"hello"]] * MAX_CURSORS]


async def test_a_name_replaces_the_only_cursor_in_the_middle_of_its_past(village: Village) -> None:
    member, said = await writer(village, 3 * STEP_ROWS)
    old = Reader(member, past=True, name="page")
    member.history._context.host.takes_entries = lambda *_: not old.entries
    await anyio.sleep(1)
    member.history._context.host.takes_entries = lambda *_: True
    new = Reader(member, past=True, name="page")
    await anyio.sleep(1)
    assert (old.payloads, new.payloads) == (said[:STEP_ROWS], said)


async def test_a_replay_waits_for_a_slow_host_and_live_messages_wait_behind_it(village: Village) -> None:
    a, b, said = await village.talkers(STEP_ROWS + 5)
    reader = Reader(b, past=True)
    b.history._context.host.takes_entries = lambda *_: not reader.entries
    a.publish(b"live")
    await anyio.sleep(5)
    assert (b.received[-1], reader.payloads) == (b"live", said[:STEP_ROWS])
    b.history._context.host.takes_entries = lambda *_: True
    await anyio.sleep(1)
    assert reader.payloads == [*said, b"live"]


@pytest.mark.parametrize("excess", [-1, 0, 1])
@pytest.mark.repeated
async def test_beyond_the_waiting_bytes_only_stored_messages_wait(village: Village, excess: int) -> None:
    a, b, said = await village.talkers(1)
    b.history._context.host.takes_entries = lambda *_: False
    reader = Reader(b, past=True)
    size = MAX_WAITING_BYTES // 256 - ENTRY_BYTES
    stored, passing = [bytes([number]) * size for number in range(255)], b"pq" + bytes(size + excess - 2)
    for payload in [*stored, passing]:
        a.topics.publish(
            TOPIC,
            payload,
            neighbors_only=False,
            queue=False,
            queue_ttl_s=None,
            confirm=False,
            keep=payload != passing,
        )
        await anyio.sleep(0.03)
    await until(lambda: passing in b.received)
    assert reader.payloads == [passing] * (excess > 0)
    b.history._context.host.takes_entries = lambda *_: True
    await anyio.sleep(1)
    assert reader.payloads == ([passing, *said, *stored] if excess > 0 else [*said, *stored, passing])


async def test_a_cursor_that_is_older_than_the_history_gives_each_message_once(village: Village) -> None:
    a, said = await writer(village, 2)
    await anyio.sleep(600)
    b = await village.member()
    await b.enter(limits=None)
    reader = Reader(b)
    await b.enter(a, limits=None)
    await anyio.sleep(2)
    a.publish(b"before")
    await anyio.sleep(2)
    await b.enter()
    await anyio.sleep(5)
    a.publish(b"after")
    await anyio.sleep(2)
    assert b.kept == [*said, b"before", b"after"]
    assert sorted(reader.payloads) == sorted(b.kept)


@pytest.mark.long
@pytest.mark.parametrize("past", [True, False], ids=["the past", "a burst"])
async def test_a_restarted_host_goes_on_in_the_middle_of(
    village: Village, tmp_path: Path, past: bool
) -> None:
    a, _, said = await village.talkers(2 * STEP_ROWS)
    await anyio.sleep(200)
    b = await village.member(7, tmp_path)
    await b.enter(a)
    await anyio.sleep(5 * past)
    first = Reader(b, past=past)
    await anyio.sleep(5)
    assert first.payloads == said
    a.publish(b"live")
    await anyio.sleep(1)
    await b.kill()
    a.publish(b"missed", queue=True, ttl_s=None)
    await anyio.sleep(200)

    b = await village.member(7, tmp_path)
    await b.enter(a)
    handled = [1, STEP_ROWS, STEP_ROWS + 1, len(said), len(said) + 1]
    readers = [Reader(b, first.entries[count - 1].position) for count in handled]
    await anyio.sleep(10)
    for count, reader in zip(handled, readers, strict=True):
        rest = [*said, b"live", b"missed"][count:]
        assert sorted(reader.payloads) == sorted(rest)
        assert [one for one in reader.payloads if one in said] == said[count:]


@pytest.mark.parametrize("number", [100, 213, 220])
@pytest.mark.repeated
def test_messages_that_the_history_fetches_for_a_hole_keep_their_order(number: int) -> None:
    assert simulate(number).faults == []


@pytest.mark.long
@pytest.mark.parametrize("bound", ["DUE_S", "DUE_BYTES"])
def test_those_that_cannot_wait_for_their_turn_come_late(bound: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(topic_history, bound, 0)
    assert simulate(220).faults == []


async def test_a_position_outlasts_a_join_without_history(village: Village, tmp_path: Path) -> None:
    member, said = await writer(village, 3, tmp_path)
    first = Reader(member, past=True)
    await anyio.sleep(1)
    member.publish(b"unread", queue=True, ttl_s=None)
    await anyio.sleep(1)
    await member.kill()
    member = await village.member(0, tmp_path)
    await member.enter(limits=None)
    reader = Reader(member, first.entries[0].position)
    await member.enter()
    await anyio.sleep(1)
    assert reader.payloads == [*said[1:], b"unread"]


async def test_a_made_up_position_does_not_spoil_later_ones(village: Village) -> None:
    member, _ = await writer(village, 1)
    Reader(member, "9" * 18 + ".0")
    reader = Reader(member)
    for payload in (b"one", b"two"):
        member.publish(payload, queue=True, ttl_s=None)
    await anyio.sleep(1)
    resumed = Reader(member, reader.entries[0].position)
    await anyio.sleep(1)
    assert resumed.payloads == [b"two"]


async def test_a_fetched_message_that_is_retracted_before_its_turn_reaches_nobody(village: Village) -> None:
    a, b, said = await village.talkers(1)
    reader, driver = Reader(b), b.topics.require(TOPIC).part(Delivery).driver
    driver.has_room = lambda: False
    for payload in (b"regret", b"next"):
        a.publish(payload)
    a.history.of(TOPIC).offer()
    await anyio.sleep(2)
    await a.history.retract(a.history.of(TOPIC), message_id(a.rows()[1].content))
    await anyio.sleep(2)
    del driver.has_room
    await anyio.sleep(5)
    assert (b.received, b.kept, reader.payloads) == ([*said, b"next"], [*said, b"next"], [b"next"])
