"""Hello messages on a virtual clock: lost, late and excessive ones, and what counts as a copy."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from random import Random

import anyio
import pytest

from kukuri_sidecar.events import Event, IdentityDuplicateEvent
from kukuri_sidecar.node.config.fields import Config, GossipConfig
from kukuri_sidecar.node.peers.hellos import (
    ANSWER_TIMEOUT_S,
    ANSWERS_BURST,
    ATTEMPTS,
    DUPLICATE_KEPT_S,
    FRESH_S,
    MAX_DUPLICATES,
    Hellos,
)
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.wire.hello_message import (
    DuplicateIdStatus,
    HelloAnswer,
    HelloRequest,
    decode_hello,
    encode_hello,
)
from kukuri_sidecar.wire.keys import SecretKey

pytestmark = pytest.mark.anyio

PEER = b"p" * 32


@dataclass(eq=False)
class Link:
    peer: bytes = PEER
    is_iroh: bool = False
    sent: list[HelloRequest | HelloAnswer] = field(default_factory=list)

    def send_note(self, data: bytes) -> None:
        self.sent.append(decode_hello(data))


def wall_ms() -> int:
    return round(anyio.current_time() * 1000)


class Ours(Hellos):
    def __init__(self, rng: Random) -> None:
        self.events: list[Event] = []
        self.context = NodeContext(SecretKey(bytes(32)), Config(), self.events.append, rng, wall_ms)
        super().__init__(self.context)

    def link(self, **fields: object) -> Link:
        self.established(link := Link(**fields))
        return link

    def hear_answer(self, link: Link, instance: int = 1, *, request: int = -1, ahead_ms: int = 0) -> None:
        answer = HelloAnswer(
            link.sent[request].number, DuplicateIdStatus.NONE, instance, wall_ms() + ahead_ms
        )
        self.noted(link, encode_hello(answer))

    def hear_request(self, link: Link, copy: DuplicateIdStatus = DuplicateIdStatus.NONE) -> None:
        self.noted(link, encode_hello(HelloRequest(1, copy)))


@pytest.fixture
async def ours(rng: Random) -> AsyncIterator[Ours]:
    ours = Ours(rng)
    async with anyio.create_task_group() as tasks:
        await tasks.start(ours.context.timer_queue.run)
        yield ours
        tasks.cancel_scope.cancel()


async def test_requests_end_with_the_answer_the_connection_or_the_last_attempt(ours: Ours) -> None:
    answering, closed, silent = links = [ours.link(peer=bytes([number]) * 32) for number in range(3)]
    ours.hear_answer(answering)
    ours.lost(closed)
    await anyio.sleep(3600)
    ours.refresh(silent.peer)
    assert [len(link.sent) for link in links] == [1, 1, ATTEMPTS]


async def test_a_peer_that_admits_us_late_is_asked_again(ours: Ours) -> None:
    link = ours.link()
    await anyio.sleep(60)
    ours.hear_request(link)
    ours.hear_answer(link)
    assert ours.clock_ms(PEER) is not None


@pytest.mark.parametrize("is_iroh", [True, False])
async def test_nothing_is_sent_to_iroh_nodes_or_when_switched_off(ours: Ours, is_iroh: bool) -> None:
    ours.context.configure(Config(gossip=GossipConfig(announce_capabilities=is_iroh)))
    link = ours.link(is_iroh=is_iroh)
    ours.hear_request(link)
    await anyio.sleep(60)
    assert link.sent == []


async def test_a_corrected_clock_is_noticed(ours: Ours) -> None:
    link = ours.link()
    for ahead_s in (100, 0):
        ours.hear_answer(link, ahead_ms=ahead_s * 1000)
        await anyio.sleep(FRESH_S + 0.1)
        assert ours.ahead_s() == pytest.approx((-ahead_s,), abs=0.01)
        ours.refresh(PEER)


@pytest.mark.parametrize("late_s", [-0.01, 0.01])
async def test_a_late_answer_says_nothing_about_the_clock(ours: Ours, late_s: float) -> None:
    link = ours.link()
    await anyio.sleep(ANSWER_TIMEOUT_S + late_s)
    ours.hear_answer(link)
    assert (ours.clock_ms(PEER) is None) is (late_s > 0)


@pytest.mark.parametrize(
    ("new_instance", "answered_request", "is_copy"),
    [(2, -1, True), (1, -1, False), (2, 0, False)],
    ids=["two processes", "one process that moved", "a delayed answer from before a restart"],
)
async def test_what_counts_as_a_copy(
    ours: Ours, new_instance: int, answered_request: int, is_copy: bool
) -> None:
    old = ours.link()
    await anyio.sleep(0.5)
    new = ours.link()
    ours.hear_answer(new, new_instance)
    ours.hear_answer(old, 1, request=answered_request)
    assert ours.events == [IdentityDuplicateEvent(PEER.hex(), None)] * is_copy
    assert [link.sent[-1].copy is DuplicateIdStatus.SEEN for link in (old, new)] == [is_copy] * 2


@pytest.mark.parametrize("count", [MAX_DUPLICATES - 1, MAX_DUPLICATES, MAX_DUPLICATES + 1])
async def test_claims_are_reported_once_bounded_and_forgotten(ours: Ours, count: int) -> None:
    for number in [*range(count)] * 2:
        ours.hear_request(ours.link(peer=bytes([number]) * 32), DuplicateIdStatus.SEEN)
    assert len(ours.events) == len(ours.duplicates()) == min(count, MAX_DUPLICATES)
    await anyio.sleep(DUPLICATE_KEPT_S + 1)
    assert ours.duplicates() == []


async def test_answers_are_rate_limited(ours: Ours) -> None:
    link = ours.link()
    for _ in range(100):
        ours.hear_request(link)
    assert sum(isinstance(one, HelloAnswer) for one in link.sent) == ANSWERS_BURST
