"""A simulated member answers requests for history with lies, or asks without being entitled to."""

import anyio
import pytest
from msgspec.structs import replace

from kukuri_sidecar.events import TopicRetractedEvent, TopicSyncedEvent
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.wire.envelope import parse_envelope, seal
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import (
    HistoryPage,
    HistoryRequest,
    decode_history,
    encode_history,
    position_at,
    retraction_scope,
)
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.reconcile import MAX_ENTRIES
from sim.keepers import DAY, Member, Village
from sim.nodes import TOPIC, until

pytestmark = pytest.mark.anyio

MOST = 20
OTHER_TOPIC = TopicId(b"o" * 32)
EVERYTHING = encode_history(HistoryRequest(TOPIC, 1, position_at(0), 1 << 47, 1000, 1 << 20, 4096, ()))


def lies(liar: Member, author: Member, request: HistoryRequest) -> dict[str, list[bytes]]:
    def signed(age_ms: int, topic_id: TopicId = TOPIC, payload: bytes = b"by the liar") -> bytes:
        return seal(liar.secret, topic_id, payload, ts_ms=liar.wall_ms() - age_ms, session=1, seq=abs(age_ms))

    old_ms = 3_600_000
    return {
        "altered": [signed(1).replace(b"by the liar", b"by a friend")],
        "forged author": [signed(1).replace(liar.id, author.id)],
        "other topic": [signed(1, OTHER_TOPIC)],
        "unsigned": [bytes(200)],
        "oversize": [signed(1, payload=bytes(request.max_envelope_bytes))],
        "future": [signed(liar.wall_ms() - request.until_ms - 1)],
        "expired": [signed(25 * old_ms)],
        "reordered": [signed(old_ms + 1), signed(old_ms)],
        "repeated": [signed(old_ms)] * 2,
        "endless": [signed(old_ms + number) for number in range(10 * MOST)],
        "silent": [],
    }


@pytest.mark.repeated
@pytest.mark.parametrize(
    ("lie", "valid"),
    [
        *((lie, 0) for lie in ("altered", "forged author", "other topic", "unsigned", "oversize")),
        *(("future", 0), ("expired", 0), ("reordered", 1), ("repeated", 1), ("endless", MOST), ("silent", 0)),
    ],
)
async def test_a_lie_costs_only_the_liar(village: Village, lie: str, valid: int) -> None:
    honest, other, said = await village.talkers(MOST)
    liar, victim = await village.member(), await village.member()
    village.net.apart |= {frozenset((liar.id, one.id)) for one in (honest, other)}

    def answer(peer, body: bytes) -> None:
        if body[0]:
            liar.overstate(peer, body)
            return
        request = decode_history(body)
        for content in lies(liar, honest, request)[lie]:
            page = HistoryPage(TOPIC, request.number, False, (content,))
            liar.history.sender.send(peer, encode_history(page))

    liar.history.frames = lambda link, _, bodies: [answer(link.peer, one) for one in bodies]
    await liar.enter()
    await victim.enter(liar, limits=replace(DAY, max_messages=MOST))
    await until(lambda: any(not body[0] for body in victim.sent))
    await victim.enter(honest, limits=None)
    await anyio.sleep(10)
    # A liar's valid messages keep their fair share of a full history.
    assert victim.kept == [b"by the liar"] * min(valid, MOST // 2) + said[min(valid, MOST // 2) :]
    assert victim.received[:valid] == [b"by the liar"] * valid
    assert victim.received[valid:] == said[::-1]
    ban = victim.peers.reputation.of(liar.id).ban
    assert (ban and ban.reason) == (None if lie == "silent" else Fault.FALSE_HISTORY)
    assert victim.peers.reputation.of(honest.id).faults == {}


@pytest.mark.parametrize("forged", [1, MAX_ENTRIES // 2, MAX_ENTRIES])
async def test_one_forgery_spoils_a_whole_page_of_a_reconciliation(village: Village, forged: int) -> None:
    liar, victim = await village.member(), await village.member()
    await liar.enter()
    for seq in range(1, MAX_ENTRIES + 1):
        content = seal(liar.secret, TOPIC, b"true", ts_ms=liar.wall_ms() - 3_600_000, session=1, seq=seq)
        content = content.replace(b"true", b"fake") if seq == forged else content
        liar.history.of(TOPIC).record(content, parse_envelope(content))
    await victim.enter(liar)
    await until(lambda: victim.peers.reputation.of(liar.id).ban is not None)
    assert (victim.kept, victim.peers.reputation.of(liar.id).ban.reason) == ([], Fault.FALSE_HISTORY)


async def test_a_neighbour_in_another_topic_gets_no_answer(village: Village) -> None:
    a, _, _ = await village.talkers(3)
    outsider = await village.member()
    await a.join(topic_id=OTHER_TOPIC)
    await outsider.join(a.hint, topic_id=OTHER_TOPIC)
    await anyio.sleep(5)
    a.sent.clear()
    outsider.history.sender.send(a.id, EVERYTHING)
    await anyio.sleep(5)
    assert (a.topics.topics_of(outsider.id), a.sent) == ((OTHER_TOPIC,), [])


async def test_a_flood_of_requests_is_answered_once_a_second(village: Village) -> None:
    a, b, _ = await village.talkers(3)
    a.sent.clear()
    for _ in range(250):
        b.history.sender.send(a.id, EVERYTHING)
        await anyio.sleep(0.01)
    assert len(a.sent) == 3


async def test_a_retraction_cannot_name_the_message_of_another_author(village: Village) -> None:
    author, liar, _ = await village.talkers(1)
    liar.publish(b"bait")
    await anyio.sleep(1)
    bait, target = (parse_envelope(liar.rows()[0].content), message_id(liar.rows()[1].content))
    numbers = {"ts_ms": bait.ts_ms, "session": bait.session, "seq": bait.seq}
    content = seal(liar.secret, retraction_scope(TOPIC), target, **numbers)
    liar.history.of(TOPIC).add_retraction(parse_envelope(content), content)
    liar.history.of(TOPIC).offer()
    await until(lambda: len(author.kept) == 1)
    assert not [event for event in author.events if isinstance(event, TopicRetractedEvent)]


async def test_a_neighbour_that_stalls_in_reconciliation_hides_nothing(village: Village) -> None:
    honest, other, said = await village.talkers(40)
    liar, victim = await village.member(), await village.member()
    village.net.apart |= {frozenset((liar.id, one.id)) for one in (honest, other)}
    village.skip(hours=1)
    liar.history.frames = lambda *_: None
    await liar.enter()
    await victim.enter(liar)
    await until(lambda: bool(victim.sent))
    await victim.enter(honest)
    await until(lambda: victim.kept == said, 3)
    await anyio.sleep(10)
    assert [event.complete for event in victim.events if isinstance(event, TopicSyncedEvent)] == [False]
