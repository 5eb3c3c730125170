"""What members keep and fetch beside chatty authors, wrong clocks, slow hosts and locked files."""

from pathlib import Path

import anyio
import pytest
from msgspec.structs import replace

from kukuri_sidecar.proto.history.exchange import REFRESH_S
from kukuri_sidecar.rooms.history.topic_history import EXPIRY_S
from kukuri_sidecar.wire.envelope import parse_envelope, seal
from sim.keepers import DAY, Member, Village
from sim.nodes import TOPIC

pytestmark = pytest.mark.anyio

HOUR_MS = 3_600_000


def store(member: Member, payload: bytes, seq: int = 1, ahead_ms: int = 0, flags: int = 0) -> None:
    """Put a message into the member's history without gossip."""
    ts_ms = member.wall_ms() + ahead_ms
    content = seal(member.secret, TOPIC, payload, ts_ms=ts_ms, session=1, seq=seq, flags=flags)
    assert member.history.open[TOPIC].record(content, parse_envelope(content))


def files(folder: Path) -> list[Path]:
    return list(folder.glob("history-*"))


async def test_a_late_joiner_gets_the_quiet_author_and_nothing_twice(
    village: Village, tmp_path: Path
) -> None:
    typist, pointer, typed = await village.talkers(5)
    moves = [b"%d" % seq for seq in range(1, 1101)]
    for seq, payload in enumerate(moves, 1):
        store(pointer, payload, seq)
    await typist.kill()
    village.skip(hours=1)
    late = await village.member(9, tmp_path)
    await late.enter(pointer, limits=replace(DAY, max_messages=20))
    await anyio.sleep(10)
    assert late.kept == late.received[::-1] == typed + moves[-15:]
    await late.enter(limits=replace(DAY, max_messages=10))
    await anyio.sleep(1)
    await late.kill()
    late = await village.member(9, tmp_path)
    await late.enter(pointer)
    await anyio.sleep(30)
    assert (late.kept, late.received) == (typed + moves[-5:], [])


@pytest.mark.parametrize("ahead_h", [-23.9, 24])
async def test_an_author_with_a_wrong_clock_reaches_late_joiners(village: Village, ahead_h: float) -> None:
    keeper, late = await village.member(), await village.member()
    await keeper.enter()
    store(keeper, b"odd date", ahead_ms=round(ahead_h * HOUR_MS))
    await late.enter(keeper)
    await anyio.sleep(5)
    assert late.received == late.kept == [b"odd date"]


@pytest.mark.parametrize(("leads_s", "left"), [((), 1), ((2e5,), 1), ((0, 2e5), 1), ((0, 0, 2e5), 0)])
async def test_most_peers_must_confirm_a_date_that_deletes(
    village: Village, leads_s: tuple, left: int
) -> None:
    member = await village.member()
    member.peers.hellos.ahead_s = lambda _peers: leads_s
    await member.enter()
    store(member, b"old")
    village.skip(hours=48)
    await anyio.sleep(2 * EXPIRY_S)
    assert (member.kept, member.history.fill()["history_messages"][0]) == ([], left)


async def test_a_live_only_message_is_neither_taken_nor_fetched_again(village: Village) -> None:
    holder, ours = await village.member(), await village.member()
    await holder.enter()
    await ours.enter(holder)
    store(holder, b"cursor", flags=0x04)
    await anyio.sleep(2 * REFRESH_S + 10)
    assert (ours.received, ours.kept, holder.served) == ([], [], 1)
    assert ours.peers.reputation.of(holder.id).faults == {}


async def test_an_announced_message_is_saved_at_once_and_fetched(village: Village, tmp_path: Path) -> None:
    author, reader = await village.member(folder=tmp_path), await village.member()
    await author.enter()
    await reader.enter(author)
    await anyio.sleep(5)
    content = seal(author.secret, TOPIC, b"written alone", ts_ms=author.wall_ms(), session=1, seq=1)
    author.history.open[TOPIC].record_alone(content, parse_envelope(content))
    await anyio.sleep(0.01)
    assert any(b"written alone" in file.read_bytes() for file in files(tmp_path))
    await anyio.sleep(2)
    assert reader.received == [b"written alone"]


async def test_pages_wait_for_a_slow_host(village: Village) -> None:
    a, _, said = await village.talkers(30)
    village.skip(hours=1)
    slow = await village.member()
    slow.topics._context.host.takes_messages = lambda _: False
    await slow.enter(a)
    await anyio.sleep(20)
    assert slow.received == []
    slow.topics._context.host.takes_messages = lambda _: True
    await anyio.sleep(5)
    assert slow.received == said[::-1]


async def test_a_damaged_file_heals_from_the_neighbours(village: Village, tmp_path: Path) -> None:
    a, _, said = await village.talkers(30)
    village.skip(hours=1)
    first = await village.member(9, tmp_path)
    await first.enter(a)
    await anyio.sleep(5)
    await first.kill()
    (file,) = files(tmp_path)
    file.write_bytes(file.read_bytes().replace(said[7], b"x" * len(said[7])))
    second = await village.member(9, tmp_path)
    await second.enter(a)
    await anyio.sleep(30)
    assert said[7] not in second.kept, "reading is what finds the damage"
    await anyio.sleep(10)
    assert (second.kept, second.received) == (said, [said[7]])
