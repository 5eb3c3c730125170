"""From candidates to members: selection, rate and concurrency of dials, and what must not wait for them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager

import anyio
import pytest

from kukuri_sidecar.events import Event, PeerFoundEvent
from kukuri_sidecar.node.peers.dial_backoff import QUICK_DIALS, DialBackoff
from kukuri_sidecar.node.peers.records import PeerRecord
from kukuri_sidecar.node.rendezvous.candidate_dialer import (
    ASK_AGAIN_S,
    FIRST_PARALLEL_DIALS,
    FIRST_S,
    MAX_PER_HOST,
    MAX_REMEMBERED,
    MAX_WAITING,
    PARALLEL_DIALS,
    REDIALS_PER_HOST,
    Candidate,
    CandidateDialer,
)
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from node.rendezvous.fakes import DIAL_S, TOPIC, FakePeers, FakeTopic

pytestmark = pytest.mark.anyio

OWN = SocketAddr("9.9.9.9", 4000)
PLACE = SocketAddr("9.9.9.10", 4000)
PEER = EndpointId(b"p" * 32)


def places(count: int, first: int = 1) -> list[SocketAddr]:
    return [SocketAddr(f"8.8.{i // 250}.{1 + i % 250}", 4000) for i in range(first, first + count)]


def ports(host: str, count: int) -> list[SocketAddr]:
    return [SocketAddr(host, port) for port in range(1, 1 + count)]


class Search:
    """The `CandidateDialer` of one topic, with candidates from the test."""

    def __init__(self, peers: FakePeers) -> None:
        self.peers, self.topic = peers, FakeTopic()
        self.events: list[Event] = []
        self.taken = 0
        self.timeouts: list[tuple[float, bool]] = []
        self._send, self._receive = anyio.create_memory_object_stream[Candidate](10_000)
        self.meet = CandidateDialer(
            TOPIC,
            peers,  # type: ignore[arg-type]  # a stand-in with the two methods that are used
            self.topic,
            lambda: (OWN,),
            self.events.append,
            RendezvousCounters(),
            is_isolated=lambda: not self.topic.neighbors,
            unanswered=lambda is_new: self.timeouts.append((anyio.current_time(), is_new)),
        )

    def offer(self, candidates: Iterable[Candidate]) -> None:
        for candidate in candidates:
            self._send.send_nowait(candidate)

    async def candidates(self) -> AsyncIterator[Candidate]:
        with self._send, self._receive:
            async for candidate in self._receive:
                self.taken += 1
                yield candidate


@asynccontextmanager
async def search(age_s: float = FIRST_S, peers: FakePeers | None = None) -> AsyncIterator[Search]:
    search = Search(peers or FakePeers())
    await anyio.sleep(age_s)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(search.meet.run, search.candidates())
        yield search
        tasks.cancel_scope.cancel()


async def test_whoever_answers_is_handed_to_the_topic() -> None:
    async with search() as found:
        found.peers.members[PLACE] = PEER
        found.offer([PLACE])
        await anyio.sleep(1)
        assert found.topic.members == [PEER]
        assert found.events == [
            PeerFoundEvent(None, "rendezvous", "dht", [str(PLACE)], [], TOPIC.hex(), None)
        ]


async def look_up(found: Search, addresses: list[SocketAddr], seconds: float, every_s: float = 9.0) -> None:
    for _ in range(int(seconds / every_s)):
        found.offer(addresses)
        await anyio.sleep(every_s)


@pytest.mark.parametrize("neighbors", [[], [PEER]])
async def test_a_silent_address_gets_a_few_dials_and_then_only_nudges(neighbors: list[EndpointId]) -> None:
    async with search() as found:
        found.topic.neighbors += neighbors
        await look_up(found, [PLACE], 900, 12)
        assert len(found.peers.dialled) == QUICK_DIALS
        assert len(found.peers.absences.nudges) == 1
        await look_up(found, [PLACE], 1000, 12)
        assert len(found.peers.dialled) - QUICK_DIALS in (1, 2)
    assert sum(is_new for _, is_new in found.timeouts) == 1


async def test_topics_share_the_backoff_of_an_address_but_a_new_join_ends_it() -> None:
    async with search() as first, search(peers=first.peers) as second:
        await look_up(first, [PLACE], 120, 12)
        await look_up(second, [PLACE], 120, 12)
        assert len(first.peers.dialled) == QUICK_DIALS
        assert second.timeouts[0][1], "the second topic must still read its roster"
        async with search(peers=first.peers) as third:
            await look_up(third, [PLACE], 12, 12)
        assert len(first.peers.dialled) == QUICK_DIALS + 1


async def test_a_member_that_dialled_back_is_not_redialled() -> None:
    async with search() as found:
        await look_up(found, [PLACE], 10)
        found.peers.connected[PLACE] = PEER
        found.topic.neighbors.append(PEER)
        await look_up(found, [PLACE], 200)
        assert found.peers.dialled == [PLACE]


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_so_many_redials_go_to_one_host(over: int) -> None:
    addresses = ports("8.8.8.8", REDIALS_PER_HOST + over)
    async with search() as found:
        await look_up(found, addresses, 30, 15)
        assert len(found.peers.dialled) - len(addresses) == REDIALS_PER_HOST + min(over, 0)


async def test_a_third_party_gets_few_dials_however_often_it_is_announced() -> None:
    async with search() as found:
        await look_up(found, ports("8.8.8.8", 30), 12 * ASK_AGAIN_S)
        assert len(found.peers.dialled) <= 12 * (MAX_PER_HOST + REDIALS_PER_HOST) + REDIALS_PER_HOST


async def test_neither_ourselves_nor_a_neighbour_is_dialled() -> None:
    async with search() as found:
        found.peers.connected[PLACE] = PEER
        found.topic.neighbors.append(PEER)
        found.offer([OWN, PLACE])
        await anyio.sleep(1)
        assert found.peers.dialled == []
        assert found.events == []
        found.topic.neighbors.clear()  # the connection is used by another topic: for this one the peer is new
        found.peers.members[PLACE] = PEER
        found.offer([PLACE])
        await anyio.sleep(1)
        assert found.topic.members == [PEER]


async def test_the_dead_hold_up_neither_the_search_nor_the_announcing() -> None:
    """Regression: the next candidate and the next announcement waited until a dial timed out."""
    async with search() as found:
        found.offer(places(MAX_WAITING))
        await anyio.sleep(0.1)
        assert found.taken == MAX_WAITING
        assert found.peers.dialling == PARALLEL_DIALS
        await anyio.sleep(MAX_WAITING / PARALLEL_DIALS * DIAL_S)
        assert found.peers.dialled == places(MAX_WAITING)
        assert found.peers.most == PARALLEL_DIALS


async def test_a_new_search_finds_a_member_behind_forty_who_have_left_and_then_slows_down() -> None:
    async with search(age_s=0) as found:
        found.peers.members[PLACE] = PEER
        found.offer([*places(40), PLACE])
        await anyio.sleep(DIAL_S + 1)
        assert found.topic.members == [PEER]
        assert found.peers.most == FIRST_PARALLEL_DIALS
        await anyio.sleep(FIRST_S)
        found.offer(places(40, 100))
        await anyio.sleep(1)
        assert found.peers.dialling == PARALLEL_DIALS


async def test_what_finds_no_room_is_taken_when_it_turns_up_again() -> None:
    async with search() as found:
        found.offer(places(MAX_WAITING + 50))
        await anyio.sleep(0.1)
        found.peers.members[places(1, MAX_WAITING + 50)[0]] = PEER
        await anyio.sleep((MAX_WAITING / PARALLEL_DIALS + 1) * DIAL_S)
        assert found.topic.members == []
        found.offer(places(MAX_WAITING + 50))
        await anyio.sleep((50 / PARALLEL_DIALS + 1) * DIAL_S)
        assert found.topic.members == [PEER]


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_so_many_wait_to_be_dialled(over: int) -> None:
    async with search() as found:
        found.offer(places(PARALLEL_DIALS))
        await anyio.sleep(0.1)
        found.offer(places(MAX_WAITING + over, 1 + PARALLEL_DIALS))
        await anyio.sleep(0.1)
        assert len(found.meet._waiting) == MAX_WAITING + min(over, 0)


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_so_many_are_remembered(over: int) -> None:
    """Above the limit the oldest is forgotten, and may be dialled again earlier."""
    ids = [EndpointId(number.to_bytes(32, "big")) for number in range(MAX_REMEMBERED + over)]
    async with search() as found:
        found.offer([*ids, ids[0]])
        await anyio.sleep(1)
        assert len(found.meet._asked) == MAX_REMEMBERED + min(over, 0)
        assert found.topic.members.count(ids[0]) == (2 if over > 0 else 1)


async def test_places_are_forgotten_with_their_hosts() -> None:
    async with search() as found:
        for begin in range(1, 4 * MAX_REMEMBERED, MAX_WAITING):
            found.offer(places(MAX_WAITING, begin))
            await anyio.sleep((MAX_WAITING / PARALLEL_DIALS + 1) * DIAL_S)
        assert found.meet._per_host.total() == len(found.meet._asked)
        assert len(found.meet._silent) == MAX_REMEMBERED


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_places_at_one_public_host_are_bounded(over: int) -> None:
    """Announcing another host's address a thousand times must not make the whole topic flood that host."""
    async with search() as found:
        found.offer(ports("8.8.8.8", MAX_PER_HOST + over))
        found.offer([PLACE])
        await anyio.sleep(10 * DIAL_S)
        assert len(found.peers.dialled) == min(MAX_PER_HOST + over, MAX_PER_HOST) + 1
        assert PLACE in found.peers.dialled
        await anyio.sleep(ASK_AGAIN_S)
        found.offer(ports("8.8.8.8", 100)[50:])
        await anyio.sleep(10 * DIAL_S)
        assert len(found.peers.dialled) == min(MAX_PER_HOST + over, MAX_PER_HOST) + 1 + MAX_PER_HOST


async def test_on_one_machine_there_is_no_such_bound() -> None:
    async with search() as found:
        found.offer(ports("127.0.0.1", 4 * MAX_PER_HOST))
        await anyio.sleep(4 * MAX_PER_HOST / PARALLEL_DIALS * DIAL_S + 1)
        assert len(found.peers.dialled) == 4 * MAX_PER_HOST


# --- ids without an address (scheme tracker) ----------------------------------------------------------------


async def every_second(*ids: EndpointId, seconds: int) -> AsyncIterator[EndpointId]:
    for _ in range(seconds):
        for candidate in ids:
            yield candidate
        await anyio.sleep(1)


async def test_an_id_goes_to_the_topic_once_in_five_minutes() -> None:
    async with search() as one:
        await one.meet.run(every_second(PEER, seconds=round(ASK_AGAIN_S)))
        assert one.topic.members == [PEER]
        await one.meet.run(every_second(PEER, seconds=1))
        assert one.topic.members == [PEER, PEER]
        assert one.events == [PeerFoundEvent(PEER.hex(), "rendezvous", "dht", [], [], TOPIC.hex(), None)] * 2
        assert one.peers.dialled == []


async def test_the_id_of_a_neighbor_is_no_candidate() -> None:
    other = EndpointId(b"q" * 32)
    async with search() as one:
        one.topic.neighbors = [PEER]
        await one.meet.run(every_second(PEER, other, seconds=1))
        assert one.topic.members == [other]


@pytest.mark.parametrize(("after_join_s", "failures"), [(-1, 0), (1, 3)])
async def test_a_join_ends_only_an_earlier_back_off_of_a_found_id(after_join_s: int, failures: int) -> None:
    backoff = DialBackoff(failures=3, last_at=anyio.current_time() + after_join_s)
    async with search() as one:
        one.peers.absences._records[PEER] = PeerRecord(backoff=backoff)
        await one.meet.run(every_second(PEER, seconds=1))
    assert backoff.failures == failures
