"""Received history waits in bounded queues and is verified one page per event loop iteration."""

from collections import Counter

import anyio
import pytest

from kukuri_sidecar.proto.history.pull import Pull
from kukuri_sidecar.rooms.replication.inbox import (
    CROWD,
    MAX_INBOX_BYTES,
    MAX_INBOX_FRAMES,
    PAUSE_S,
    SPARE_BYTES,
    HistoryInbox,
)
from kukuri_sidecar.rooms.replication.stream import HISTORY_FRAME_BYTES
from kukuri_sidecar.wire import access
from kukuri_sidecar.wire.envelope import seal, verify_envelope
from kukuri_sidecar.wire.history import MAX_PAGE_MESSAGES, HistoryPage, decode_history, encode_history
from kukuri_sidecar.wire.reconcile import Entries, Kind, encode_reconcile
from sim.keepers import Member, Village
from sim.nodes import TOPIC, until

pytestmark = pytest.mark.anyio

PAGES = 5


def inbox_of(member: Member) -> tuple[HistoryInbox, list[bytes]]:
    """Return a new inbox, and the list to which it passes its frames."""
    handled: list[bytes] = []
    return HistoryInbox(
        member.timer_queue, member.topics, lambda _, body: handled.append(body), member.history._restart
    ), handled


async def test_a_burst_of_pages_is_verified_one_page_per_iteration(
    village: Village, monkeypatch: pytest.MonkeyPatch
) -> None:
    hasty, reader = await village.member(), await village.member()
    # The virtual clock stands still during an event loop iteration.
    checks_at: Counter[float] = Counter()

    def counted(envelope, topic_id) -> bool:
        checks_at[anyio.current_time()] += 1
        return verify_envelope(envelope, topic_id)

    monkeypatch.setattr(access, "verify_envelope", counted)
    hasty.history.frames = lambda link, _, bodies: [hasty.overstate(link.peer, one) for one in bodies]
    await hasty.enter()
    await reader.enter(hasty)
    await until(lambda: any(not body[0] for body in reader.sent))
    number = next(decode_history(body).number for body in reader.sent if not body[0])
    for age_ms in range(PAGES):
        contents = tuple(
            seal(hasty.secret, TOPIC, b"", ts_ms=hasty.wall_ms() - age_ms, session=age_ms, seq=seq)
            for seq in range(MAX_PAGE_MESSAGES, 0, -1)
        )
        hasty.history.sender.send(reader.id, encode_history(HistoryPage(TOPIC, number, False, contents)))
    await until(lambda: len(reader.received) == PAGES * MAX_PAGE_MESSAGES)
    assert list(checks_at.values()) == [MAX_PAGE_MESSAGES] * PAGES


async def test_neighbours_take_turns_and_the_queue_of_any_other_peer_is_dropped(village: Village) -> None:
    a, b, _ = await village.talkers(0)
    c, outsider = await village.member(), await village.member()
    await c.enter(a)
    await until(lambda: a.neighbors() == 2)
    inbox, handled = inbox_of(a)
    for peer, name in ((b, b"b"), (outsider, b"x"), (c, b"c")):
        for number in (b"1", b"2", b"3"):
            inbox.add(peer.id, name + number)
    await anyio.sleep(1)
    assert b" ".join(handled) == b"b1 x1 c1 b2 c2 b3 c3"


@pytest.mark.parametrize("beyond", [-1, 0, 1])
@pytest.mark.parametrize("unit", ["frames", "bytes"])
async def test_the_bounds_of_a_queue(village: Village, unit: str, beyond: int) -> None:
    a, b, _ = await village.talkers(0)
    inbox, handled = inbox_of(a)
    if unit == "frames":
        bound, sizes = MAX_INBOX_FRAMES, [1] * (MAX_INBOX_FRAMES + beyond)
    else:
        bound = MAX_INBOX_BYTES + SPARE_BYTES
        sizes = [HISTORY_FRAME_BYTES, bound - HISTORY_FRAME_BYTES + beyond - 1, 1]
    a.offers.clear()
    for size in sizes:
        inbox.add(b.id, bytes(size))
    assert inbox.fill()[f"history_inbox_{unit}"] == (min(bound + beyond, bound), bound)
    await anyio.sleep(2 * PAUSE_S * MAX_INBOX_FRAMES)
    assert (sum(map(len, handled)), len(a.offers)) == (min(bound + beyond, bound), beyond > 0)


@pytest.mark.parametrize("beyond", [-1, 0, 1])
async def test_all_queues_share_the_spare_room(village: Village, beyond: int) -> None:
    a, b, _ = await village.talkers(0)
    inbox, handled = inbox_of(a)
    inbox.add(a.id, bytes(MAX_INBOX_BYTES + SPARE_BYTES))
    for size in (MAX_INBOX_BYTES + beyond - 1, 1):
        inbox.add(b.id, bytes(size))
    await anyio.sleep(1)
    assert len(handled) == 3 - (beyond > 0)


async def test_pages_that_overflow_the_queue_are_fetched_again(
    village: Village, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b, said = await village.talkers(100)
    await b.kill()
    village.skip(hours=1)
    monkeypatch.setattr("kukuri_sidecar.rooms.replication.inbox.MAX_INBOX_FRAMES", 3)
    monkeypatch.setattr("kukuri_sidecar.rooms.replication.inbox.PAUSE_S", 0.1)
    monkeypatch.setattr(Pull, "_takes_all", lambda _, whole, __: whole.kind != Kind.MESSAGE)
    monkeypatch.setattr("kukuri_sidecar.proto.history.answers.PAGE_BYTES", 7_000)
    slow = await village.member()
    await slow.enter(a)
    await until(lambda: slow.received == said[::-1], 30)
    assert sum(not body[0] for body in slow.sent) > 2, "each overflow causes another request"
    assert slow.peers.reputation.of(a.id).faults == {}


@pytest.mark.parametrize(("peers", "at_once"), [(CROWD, 1), (CROWD + 1, 1), (CROWD + 2, 2), (CROWD + 90, 90)])
async def test_a_crowd_does_not_wait_for_an_iteration_each(
    village: Village, peers: int, at_once: int
) -> None:
    inbox, handled = inbox_of(await village.member())
    for number in range(peers):
        inbox.add(number.to_bytes(32), b"frame")
    await anyio.sleep(PAUSE_S / 2)
    assert len(handled) == at_once


@pytest.mark.parametrize("has_others", [False, True])
async def test_only_one_topics_pushes_are_hurried_and_an_overflow_is_still_repaired(
    village: Village, has_others: bool
) -> None:
    a, b, _ = await village.talkers(0)
    inbox, handled = inbox_of(a)
    push, answer, elsewhere = (
        encode_reconcile(Entries(topic_id, number, True, b"", (b"entry",)))
        for topic_id, number in ((TOPIC, 0), (TOPIC, 1), (bytes(32), 0))
    )
    others = [answer, elsewhere] if has_others else []
    a.offers.clear()
    for body in (*others, push, bytes(MAX_INBOX_BYTES + SPARE_BYTES)):
        inbox.add(b.id, body)
    inbox.hurry(b.id, TOPIC)
    assert (handled, inbox.fill()["history_inbox_bytes"][0]) == ([push], sum(map(len, others)))
    await anyio.sleep(1)
    assert (handled, len(a.offers)) == ([push, *others], 1)
