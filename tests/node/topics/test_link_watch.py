"""Which links are closed without an error; `tests/interop/test_mixed_swarm.py` tests real ones."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from typing import cast

import anyio
import pytest

from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.gossip_link import GossipLink
from kukuri_sidecar.node.topics.link_watch import (
    AGAIN_S,
    ANSWER_S,
    MUTE_TIMEOUT_S,
    SILENCE_S,
    SLOW_TIMEOUT_S,
    LinkWatch,
)
from kukuri_sidecar.node.topics.links import Links
from kukuri_sidecar.wire.ids import EndpointId, TopicId

pytestmark = pytest.mark.anyio

US, PEER = EndpointId(bytes(32)), EndpointId(bytes([1]) * 32)
TOPIC = TopicId(b"t" * 32)
MOMENT_S = 0.1


@dataclass
class FakeConnection:
    established_at: float
    inbound: bool = True
    is_closed: bool = False
    is_iroh: bool = False
    closed_for: str | None = None

    def close(self, _: int, reason: str) -> None:
        self.closed_for = reason


@dataclass(eq=False)
class FakeLink:
    connection: FakeConnection
    heard_at: float
    peer: EndpointId = PEER
    has_incoming: bool = False
    has_heard_hello: bool = False
    is_finishing: bool = False
    slow_since: float | None = None


@dataclass
class Street:
    """A link watch, with a record of its requests to the swarm."""

    timer_queue: TimerQueue = field(default_factory=TimerQueue)
    links: Links = field(default_factory=lambda: Links(US))
    topics: list[TopicId] = field(default_factory=lambda: [TOPIC])
    asked: list[float] = field(default_factory=list)
    joined: list[float] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.watch = LinkWatch(self.links, self.timer_queue, self)

    def link(self) -> FakeLink:
        now = anyio.current_time()
        link = FakeLink(FakeConnection(now), now)
        self.links.add(cast("GossipLink", link))
        return link

    def quiet(self, link: FakeLink) -> None:
        self.watch.quiet(cast("GossipLink", link))

    def topics_with(self, peer: EndpointId) -> list[TopicId]:
        return self.topics if peer == PEER else []

    def send_probe(self, peer: EndpointId, topic_id: TopicId) -> None:
        assert (peer, topic_id) == (PEER, TOPIC)
        self.asked.append(anyio.current_time())

    def join_again(self, peer: EndpointId, topics: list[TopicId]) -> None:
        assert (peer, topics) == (PEER, [TOPIC])
        self.joined.append(anyio.current_time())


@pytest.fixture
async def street() -> AsyncIterator[Street]:
    async with anyio.create_task_group() as tasks:
        street = Street()
        await tasks.start(street.timer_queue.run)
        yield street
        tasks.cancel_scope.cancel()


@pytest.mark.parametrize("opens_another", [True, False])
async def test_a_peer_without_any_stream_is_asked_anew(street: Street, opens_another: bool) -> None:
    link = street.link()
    street.quiet(link)
    await anyio.sleep(MUTE_TIMEOUT_S - MOMENT_S)
    assert link.connection.closed_for is None
    link.has_incoming = opens_another
    await anyio.sleep(AGAIN_S + 2 * MOMENT_S)
    assert link.connection.closed_for == (None if opens_another else "send half lost")
    assert len(street.joined) == (0 if opens_another else 1)


async def test_an_outdated_spare_is_closed_once_nothing_comes_on_it(street: Street) -> None:
    """A Rust node never closes its streams on the old connection."""
    old = street.link()
    old.has_incoming = True
    await anyio.sleep(10)
    new = street.link()
    street.quiet(old)
    await anyio.sleep(1)
    old.heard_at = anyio.current_time()
    await anyio.sleep(MUTE_TIMEOUT_S)
    assert old.connection.closed_for is None
    await anyio.sleep(MUTE_TIMEOUT_S)
    assert old.connection.closed_for == "superseded"
    assert (new.connection.closed_for, street.joined) == (None, [])


@pytest.mark.parametrize("answers", [True, False])
async def test_a_silent_neighbor_is_asked_for_a_sign_of_life(street: Street, answers: bool) -> None:
    start = anyio.current_time()
    link = street.link()
    street.watch.probe_when_silent(PEER, start)
    await anyio.sleep(SILENCE_S + MOMENT_S)
    assert street.asked == [pytest.approx(start + SILENCE_S, abs=0.01)]
    if answers:
        link.heard_at = anyio.current_time()
    await anyio.sleep(ANSWER_S + AGAIN_S)
    assert link.connection.closed_for == (None if answers else "no sign of life")
    assert len(street.joined) == (0 if answers else 1)


@pytest.mark.parametrize("why", ["a sidecar", "no neighbour", "talks", "gone"])
async def test_who_has_no_such_defect_is_left_in_peace(street: Street, why: str) -> None:
    link = street.link()
    link.has_heard_hello = why == "a sidecar"
    if why == "no neighbour":
        street.topics = []
    street.watch.probe_when_silent(PEER, anyio.current_time())
    if why == "gone":
        street.links.remove(cast("GossipLink", link))
        street.watch.closed(cast("GossipLink", link))
    for _ in range(10):
        await anyio.sleep(SILENCE_S / 2)
        if why == "talks":
            link.heard_at = anyio.current_time()
    assert (street.asked, link.connection.closed_for) == ([], None)


@pytest.mark.parametrize("reads_again", [True, False])
async def test_a_peer_that_reads_nothing_is_closed(street: Street, reads_again: bool) -> None:
    link = street.link()
    link.slow_since = anyio.current_time()
    street.watch.slow(cast("GossipLink", link), link.slow_since)
    await anyio.sleep(SLOW_TIMEOUT_S - MOMENT_S)
    assert link.connection.closed_for is None
    if reads_again:
        link.slow_since = anyio.current_time()  # and became slow again
    await anyio.sleep(2 * MOMENT_S)
    assert link.connection.closed_for == (None if reads_again else "too slow")
    await anyio.sleep(SLOW_TIMEOUT_S)
    assert link.connection.closed_for == "too slow"
