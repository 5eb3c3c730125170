"""The delivery marks of our own stored messages."""

import shutil
from random import Random

import anyio
import pytest
from msgspec.structs import replace

from kukuri_sidecar.events import TopicPublishedEvent
from kukuri_sidecar.rooms.history.acked import Acked
from kukuri_sidecar.wire.delivery import Flaw
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.hashes import message_id
from sim.keepers import DAY, Member, Village
from sim.nodes import TOPIC

pytestmark = pytest.mark.anyio


def write(member: Member, count: int = 1, *, confirm: bool = False) -> None:
    for _ in range(count):
        member.topics.publish(
            TOPIC, b"note", neighbors_only=False, queue=True, queue_ttl_s=None, confirm=confirm, keep=True
        )


def states(member: Member) -> list[str]:
    return [event.state for event in member.events if isinstance(event, TopicPublishedEvent)]


def marks(member: Member) -> list[str | None]:
    envelopes = (parse_envelope(row.content) for row in reversed(member.rows()))
    return [member.history.open[TOPIC].marks.of(one.author, one.session, one.seq) for one in envelopes]


async def start(village: Village, number: int, folder=None, *others: Member, limits=DAY) -> Member:
    member = await village.member(number, folder)
    await member.enter(*others, limits=limits)
    await anyio.sleep(5)
    return member


@pytest.mark.parametrize("away_s", [40, 400])
async def test_one_sent_as_the_peer_goes_is_stored_and_then_acked(village: Village, away_s: int) -> None:
    author, reader, _ = await village.talkers(0)
    await reader.kill()
    write(author, confirm=True)
    await anyio.sleep(away_s)
    assert states(author) == ["stored"]
    assert marks(author) == ["queued"]
    reader = await start(village, 1, None, author)
    assert (states(author), marks(author), marks(reader)) == (["stored", "acked"], ["acked"], [None])


@pytest.mark.long
async def test_a_mark_comes_after_a_kill_and_outlasts_the_next(village: Village, tmp_path) -> None:
    author = await start(village, 9, tmp_path)
    write(author, 300)
    await anyio.sleep(2)
    await author.kill()
    author, reader = await start(village, 9, tmp_path), await village.member()
    await reader.enter(author)
    await anyio.sleep(20)
    assert states(author) == ["acked"] * 300
    await author.kill()
    author = await start(village, 9, tmp_path)
    assert (states(author), marks(author)) == ([], ["acked"] * 300)


async def test_only_what_the_neighbour_takes_is_acked(village: Village, tmp_path) -> None:
    author = await start(village, 9, tmp_path)
    write(author, 150)
    await anyio.sleep(200)
    await author.kill()
    author = await start(village, 9, tmp_path)
    await start(village, 1, None, author, limits=replace(DAY, max_messages=70))
    await anyio.sleep(60)
    assert marks(author) == ["queued"] * 80 + ["acked"] * 70


async def test_a_message_that_the_neighbour_rejects_is_not_acked(village: Village) -> None:
    author, reader, _ = await village.talkers(0)
    await reader.kill()
    write(author)
    judged, name = author.history.open[TOPIC].marks.judged, message_id(author.rows()[0].content)
    judged(reader.id, [(name, flaw) for flaw in Flaw])
    assert (states(author), marks(author)) == ([], ["queued"])
    judged(reader.id, [(name, None)])
    assert (states(author), marks(author)) == (["acked"], ["acked"])


async def test_an_old_copy_of_the_profile_heals_at_a_third_member(village: Village, tmp_path) -> None:
    author = await start(village, 9, tmp_path / "now")
    write(author)
    await anyio.sleep(2)
    shutil.copytree(tmp_path / "now", tmp_path / "copy")
    reader = await start(village, 1, None, author)
    write(author)
    await anyio.sleep(2)
    await author.kill()
    third = await start(village, 2, None, reader)
    await reader.kill()
    author = await start(village, 9, tmp_path / "copy", third)
    assert (states(author), marks(author)) == (["acked"], ["acked"] * 2)


@pytest.mark.parametrize("confirm", [False, True])
async def test_what_is_evicted_on_its_way_is_acked_once(village: Village, confirm: bool) -> None:
    author = await start(village, 9, limits=replace(DAY, max_messages=3))
    await start(village, 1, None, author, limits=None)
    write(author, 50, confirm=confirm)
    await anyio.sleep(200)
    assert states(author) == ["acked"] * 50


@pytest.mark.parametrize("count", [7, 8, 9])
async def test_what_is_evicted_undelivered_expires(village: Village, monkeypatch, count: int) -> None:
    monkeypatch.setattr("kukuri_sidecar.rooms.history.marks.MAX_IN_FLIGHT", 8)
    author = await start(village, 9, limits=replace(DAY, max_messages=3))
    await (await start(village, 1, None, author)).kill()
    write(author, count)
    await anyio.sleep(100)
    assert states(author) == ["expired"] * (count > 8)
    await anyio.sleep(60)
    assert (states(author), marks(author)) == (["expired"] * (count - 3), ["queued"] * 3)


def test_runs_of_numbers_equal_a_set(rng: Random) -> None:
    acked, model = Acked(lambda *_: []), set()
    for seq in rng.choices(range(1, 40), k=80):
        acked.add(b"s" + seq.to_bytes(4))
        model.add(seq)
        assert {one for one in range(42) if b"s" + one.to_bytes(4) in acked} == model
        runs = acked.unmarked(b"s", 5, 30)
        assert {one for first, last in runs for one in range(first, last + 1)} == set(range(5, 31)) - model
