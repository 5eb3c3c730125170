"""Dials on the local network: sidecars with a common topic at once, plain nodes rarely, no other peers."""

from __future__ import annotations

from collections.abc import AsyncIterator

import anyio
import pytest

from kukuri_sidecar.node.discovery.provider import Discovered
from kukuri_sidecar.node.rendezvous.local_network import (
    ANSWER_S,
    GUESS_AFTER_S,
    GUESS_AGAIN_S,
    GUESSES,
    TIMED_S,
    LocalNetworkRendezvous,
)
from kukuri_sidecar.node.rendezvous.search import Plan, TopicSearch
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.wire.addr import HostPort, SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.local_record import MAX_TAGS, topic_tag
from node.rendezvous.fakes import TOPIC, FakePeers, FakeTopic

pytestmark = pytest.mark.anyio

ME = EndpointId(b"m" * 32)
PLACE = SocketAddr("10.0.0.2", 4433)


def peer(number: int) -> EndpointId:
    return EndpointId(number.to_bytes(32, "big"))


def here(endpoint_id: EndpointId) -> Discovered:
    return Discovered(endpoint_id, (PLACE,), (), "local")


class Announcer:
    def __init__(self) -> None:
        self.told: list[str] = []

    def topics_changed(self) -> None:
        self.told.append("topics")

    def introduce(self) -> None:
        self.told.append("introduce")

    def network_changed(self) -> None:
        self.told.append("network")


class Room:
    def __init__(self, timer_queue: TimerQueue) -> None:
        self.peers, self.topic, self.announcer = FakePeers(), FakeTopic(), Announcer()
        self.nearby = LocalNetworkRendezvous(ME, self.peers, timer_queue)  # type: ignore[arg-type]  # a stand-in
        self.nearby.announcer = self.announcer
        self.nearby.configure(probes=True)

    def join(self, topic_id: TopicId = TOPIC, secret: bytes | None = None) -> None:
        plan = Plan(("announce",), secret)
        self.nearby.start(
            TopicSearch(topic_id, plan, self.topic, lambda: tuple(self.topic.neighbors), lambda: ())
        )


@pytest.fixture
async def room() -> AsyncIterator[Room]:
    timer_queue = TimerQueue()
    async with anyio.create_task_group() as tasks:
        await tasks.start(timer_queue.run)
        yield Room(timer_queue)
        tasks.cancel_scope.cancel()


async def test_a_sidecar_with_our_topic_is_met_whoever_came_first(room: Room) -> None:
    tags = (b"xyz", topic_tag(TOPIC, None, peer(1)))
    room.nearby.found(here(peer(1)), tags)
    assert room.topic.members == []
    assert room.peers.learnt == {}
    room.join()
    assert room.topic.members == [peer(1)]
    assert room.peers.learnt == {peer(1): (HostPort(*PLACE),)}
    room.nearby.found(here(peer(2)), (topic_tag(TOPIC, None, peer(2)),))
    assert room.topic.members == [peer(1), peer(2)]
    assert room.announcer.told == ["topics", "introduce"]


@pytest.mark.parametrize(("after_s", "is_timed"), [(TIMED_S - 1, True), (TIMED_S + 1, False)])
async def test_the_first_answer_to_a_join_is_timed(room: Room, after_s: float, is_timed: bool) -> None:
    times: list[tuple[str, float]] = []
    plan = Plan(("announce",))
    room.nearby.start(
        TopicSearch(TOPIC, plan, room.topic, tuple, tuple, on_found=lambda *one: times.append(one))
    )
    await anyio.sleep(after_s)
    for number in (1, 2):
        room.nearby.found(here(peer(number)), (topic_tag(TOPIC, None, peer(number)),))
    assert times == [("local", pytest.approx(after_s))] * is_timed


async def test_joining_again_tells_nothing_new(room: Room) -> None:
    for _ in range(3):
        room.join()
    assert room.announcer.told == ["topics"]
    room.join(secret=b"another one")
    assert room.announcer.told == ["topics"] * 2


async def test_strangers_and_holders_of_another_secret_are_left_alone(room: Room) -> None:
    room.join(secret=b"ours")
    for number, tags in enumerate([(), (b"abc",), (topic_tag(TOPIC, None, peer(2)),)]):
        room.nearby.found(here(peer(number)), tags)
    await anyio.sleep(3600)
    assert room.topic.members == []
    assert room.peers.learnt == {}


async def test_a_neighbour_is_not_met_again(room: Room) -> None:
    room.join()
    room.topic.neighbors = [peer(1)]
    room.nearby.found(here(peer(1)), (topic_tag(TOPIC, None, peer(1)),))
    assert room.topic.members == []


async def test_whom_we_know_is_known_to_have_moved(room: Room) -> None:
    room.peers.learnt[peer(1)] = ()
    room.nearby.found(here(peer(1)), ())
    assert room.peers.learnt == {peer(1): (HostPort(*PLACE),)}


async def test_a_lonely_topic_asks_plain_nodes_a_few_at_a_time_and_seldom(room: Room) -> None:
    for number in range(1, 6):
        room.nearby.found(here(peer(number)), None)
    await anyio.sleep(60)
    assert room.topic.members == []  # without a topic there is no query
    room.join()
    await anyio.sleep(GUESS_AFTER_S - 0.1)
    assert room.topic.members == []
    await anyio.sleep(0.2)
    assert len(room.topic.members) == GUESSES
    await anyio.sleep(ANSWER_S)
    assert room.topic.in_vain == room.topic.members
    await anyio.sleep(GUESS_AGAIN_S - 60)
    assert sorted(room.topic.members) == [peer(number) for number in range(1, 6)]
    await anyio.sleep(120)
    assert len(room.topic.members) == 10


@pytest.mark.parametrize("nodes", [GUESSES - 1, GUESSES, GUESSES + 1])
async def test_so_many_plain_nodes_are_asked_at_once(room: Room, nodes: int) -> None:
    for number in range(nodes):
        room.nearby.found(here(peer(number)), None)
    room.join()
    await anyio.sleep(GUESS_AFTER_S + 0.1)
    assert len(room.topic.members) == min(nodes, GUESSES)


async def test_a_topic_with_neighbours_asks_nobody(room: Room) -> None:
    room.topic.neighbors = [peer(9)]
    room.join()
    room.nearby.found(here(peer(1)), None)
    await anyio.sleep(600)
    assert room.topic.members == []
    room.topic.neighbors = []
    await anyio.sleep(60)
    assert room.topic.members == [peer(1)]


async def test_who_has_left_is_not_asked(room: Room) -> None:
    room.join()
    room.nearby.found(here(peer(1)), None)
    room.nearby.gone(peer(1))
    room.nearby.gone(peer(1))
    await anyio.sleep(60)
    assert room.topic.members == []


@pytest.mark.parametrize("joined", [MAX_TAGS - 1, MAX_TAGS, MAX_TAGS + 1])
async def test_so_many_topics_are_shown_the_latest_first(room: Room, joined: int) -> None:
    ids = [TopicId(number.to_bytes(32, "big")) for number in range(joined)]
    for topic_id in ids:
        room.join(topic_id)
    expected = [topic_tag(topic_id, None, ME) for topic_id in reversed(ids)]
    assert list(room.nearby.tags()) == expected[:MAX_TAGS]
