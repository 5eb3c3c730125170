"""The connection pool on the virtual clock: influence of discovery sources on a dial, and eviction."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from random import Random
from typing import Any, cast

import anyio
import pytest

from kukuri_sidecar.errors import DialTimeout, LimitReached, NoAddresses, Refused
from kukuri_sidecar.events import PeerStateEvent
from kukuri_sidecar.net.connection import NOBODY
from kukuri_sidecar.node.discovery.provider import Discovered, DiscoveryProvider
from kukuri_sidecar.node.discovery.race import Race
from kukuri_sidecar.node.peers import dial
from kukuri_sidecar.node.peers.dial import HEAD_START_S, MAX_PLACES, RELAY_PATIENCE_S
from kukuri_sidecar.node.peers.dial_rate_limit import HANDSHAKES_PER_MINUTE
from kukuri_sidecar.node.peers.dial_scheduler import (
    MAX_MEET_DIALS,
    MAX_PARALLEL_DIALS,
    MAX_ROLL_CALL_DIALS,
    MAX_ROLL_CALLED,
    MEET_TIMEOUT_S,
    ROLL_CALL_S,
)
from kukuri_sidecar.node.peers.opinions import Opinion
from kukuri_sidecar.node.peers.sharing import GRACE_S
from kukuri_sidecar.node.service import NetworkChange
from kukuri_sidecar.wire.addr import HostPort, PeerHint, SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.gossip_messages import ALPN
from kukuri_sidecar.wire.ids import EndpointId
from sim.nodes import Node, World, simulated_world, until

pytestmark = pytest.mark.anyio

CONNECT_S = 0.06  # the simulated handshake


@pytest.fixture
async def world(rng: Random) -> AsyncIterator[World]:
    async with simulated_world(rng) as world:
        yield world


async def test_a_connection_that_ends_with_its_handshake_is_no_timeout(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A busy node reads the end of the handshake and the peer's close in one batch."""
    a, b = await world.node(), await world.node()
    handshake = a.endpoint.dial

    async def dial_and_lose(*args: Any, **options: Any) -> object:
        connection = await handshake(*args, **options)
        await b.peers.disconnect(a.id, forget=False)
        await until(lambda: not a.peers.connected)
        return connection

    monkeypatch.setattr(a.endpoint, "dial", dial_and_lose)
    with pytest.raises(Refused, match="closed at once"):
        await a.peers.connect(b.hint, 10)


# --- relays -------------------------------------------------------------------------------------------------

RELAY, BEHIND_RELAY = "https://relay.example/", SocketAddr("fd15:70a:510b:1::2", 12345)


@pytest.mark.parametrize(
    ("mode", "has_direct", "is_relay_dead", "wait_s"),
    [
        ("fallback", False, False, 0.0),
        ("fallback", True, False, RELAY_PATIENCE_S),
        ("prefer", True, False, 0.0),
        ("prefer", True, True, RELAY_PATIENCE_S),
    ],
)
async def test_the_wanted_way_has_a_head_start(
    world: World, mode: str, has_direct: bool, is_relay_dead: bool, wait_s: float
) -> None:
    """The other path joins the dial later, even if the first failed.

    With a dead relay the direct path remains.
    """
    a, b = await world.node(relay={"mode": mode}), await world.node()
    a.endpoint.relays[RELAY] = BEHIND_RELAY
    if not is_relay_dead:
        world.net.at[BEHIND_RELAY] = b.endpoint
    stale = tuple(HostPort(*address) for address in dead(1, 2))
    direct = b.hint.hosts if is_relay_dead else stale
    took_s = await time_to_connect(a, PeerHint(b.id, direct if has_direct else (), (RELAY,)))
    assert took_s == pytest.approx(wait_s + CONNECT_S, abs=0.01)


# --- the race of sources ------------------------------------------------------------------------------------


class Source:
    """A provider that returns its addresses after a delay, each time anew."""

    def __init__(
        self, name: str, after_s: float, *finds: Sequence[SocketAddr], then: Exception | None = None
    ):
        self.name, self._after_s, self._finds, self._then = name, after_s, finds, then

    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        for addresses in self._finds:
            await anyio.sleep(self._after_s)
            yield Discovered(endpoint_id, tuple(addresses), (), self.name)
        if self._then:
            raise self._then
        if not self._finds:
            await anyio.sleep_forever()

    async def publish(self, data: EndpointData) -> int:
        raise NotImplementedError


class Raced:
    """Replaces `Discovery` for the pool, with the given sources."""

    can_find = True

    def __init__(self, sources: Sequence[DiscoveryProvider]) -> None:
        self._sources = sources

    async def find(
        self, endpoint_id: EndpointId, found: Callable[[Discovered], None], timeout_s: float
    ) -> dict[str, str]:
        race = Race(endpoint_id, self._sources)
        await race.run(found, timeout_s=timeout_s)
        return race.errors


def dead(network: int, count: int = 8) -> list[SocketAddr]:
    return [SocketAddr(f"198.18.{network}.{n}", 9) for n in range(1, count + 1)]


def seek(node: Node, *sources: DiscoveryProvider) -> None:
    node.finder = Raced(sources)


async def time_to_connect(a: Node, hint: PeerHint) -> float:
    start = anyio.current_time()
    await a.peers.connect(hint, 30)
    return anyio.current_time() - start


async def test_sources_that_hang_crash_or_lie_cost_nothing(world: World) -> None:
    """Three sources return eight dead addresses each; the correct source answers last."""
    a, b = await world.node(), await world.node()
    liars = [Source(f"liar-{n}", 0.01, dead(n)) for n in range(3)]
    seek(
        a,
        Source("hangs", 0),
        Source("crashes", 0, then=RuntimeError("a bug")),
        *liars,
        Source("honest", 0.2, [b.endpoint.address]),
    )
    assert await time_to_connect(a, PeerHint(b.id)) < 0.2 + CONNECT_S + 0.01
    assert len(a.endpoint.dials) == 1, "each find joined the dial under way"


async def test_three_stale_addresses_cost_a_quarter_of_a_second(world: World) -> None:
    """Beside a working address they cost nothing; alone, they delay the start of the search."""
    a, b, c = await world.node(), await world.node(), await world.node()
    stale = tuple(HostPort(*address) for address in dead(1, 3))
    seek(a, Source("dht", 0.1, [c.endpoint.address]))
    assert await time_to_connect(a, PeerHint(b.id, (*stale, *b.hint.hosts))) < CONNECT_S + 0.01
    took_s = await time_to_connect(a, PeerHint(c.id, stale))
    assert took_s == pytest.approx(HEAD_START_S + 0.1 + CONNECT_S, abs=0.01)


async def test_a_name_that_does_not_resolve_holds_up_nobody(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def hang(_: HostPort) -> tuple[SocketAddr, ...]:
        await anyio.sleep(3)
        return ()

    monkeypatch.setattr(dial, "resolve_host", hang)
    a, b, c = await world.node(), await world.node(), await world.node()
    name = HostPort("dead.example", 4433)
    assert await time_to_connect(a, PeerHint(b.id, (name, *b.hint.hosts))) < CONNECT_S + 0.01
    with pytest.raises(NoAddresses) as caught:
        await a.peers.connect(PeerHint(c.id, (name,)), 10)
    assert caught.value.details == {"source_errors": {"dns": "dns_failure"}}


async def test_an_address_that_came_late_gets_a_fair_chance(world: World) -> None:
    """It joined 0.1 s before the dial to the dead addresses timed out; the peer comes up later."""
    a, b = await world.node(connect={"timeout_ms": 5_000}), await world.node()
    seek(a, Source("dht", 5.0 - HEAD_START_S - 0.1, [b.endpoint.address]))
    b.endpoint.is_up = False
    a.peers.learn(PeerHint(b.id, (HostPort(*dead(1, 1)[0]),)), "ticket")
    assert a.peers.want(b.id)
    await anyio.sleep(6)
    b.endpoint.is_up = True
    await until(lambda: a.peers.connection(b.id) is not None, 1)


@pytest.mark.parametrize("count", [MAX_PLACES - 1, MAX_PLACES, MAX_PLACES + 1])
async def test_a_dial_has_a_most_of_places(world: World, count: int) -> None:
    a, somebody = await world.node(connect={"timeout_ms": 1_000}), EndpointId(bytes([9]) * 32)
    for begin in range(0, count, 8):  # the limit per origin
        hosts = tuple(HostPort(*address) for address in dead(begin, min(8, count - begin)))
        a.peers.learn(PeerHint(somebody, hosts), f"origin {begin}")
    with pytest.raises(DialTimeout) as caught:
        await a.peers.connect(PeerHint(somebody), 10)
    assert len(cast("list[object]", caught.value.details["tried"])) == min(count, MAX_PLACES)


async def test_a_failure_keeps_nothing_of_its_dial(world: World) -> None:
    """A stored traceback would keep a whole QUIC connection alive, for each of a thousand lost peers."""
    a, gone = await world.node(connect={"timeout_ms": 1_000}), EndpointId(bytes([9]) * 32)
    with pytest.raises(DialTimeout) as caught:
        await a.peers.connect(PeerHint(gone, (HostPort(*dead(1, 1)[0]),)), 10)
    kept = a.peers.last_error(gone)
    assert kept is not None
    assert kept is not caught.value, "what was raised holds on to the caller"
    assert kept.details == caught.value.details
    assert (kept.__traceback__, kept.__cause__, kept.__context__) == (None, None, None)


@pytest.mark.parametrize("count", [MAX_PARALLEL_DIALS - 1, MAX_PARALLEL_DIALS, MAX_PARALLEL_DIALS + 1])
async def test_few_peers_are_dialled_at_a_time(world: World, count: int) -> None:
    a = await world.node(connect={"timeout_ms": 1_000, "backoff_min_ms": 60_000})
    for number in range(count):
        peer = EndpointId(bytes([100 + number]) * 32)
        a.peers.learn(PeerHint(peer, (HostPort(*dead(number, 1)[0]),)), "ticket")
        a.peers.want(peer)
    await anyio.sleep(0.9)
    assert len(a.endpoint.dials) == min(count, MAX_PARALLEL_DIALS)
    await anyio.sleep(0.9)
    assert len(a.endpoint.dials) == count


def gone(node: Node, count: int) -> list[EndpointId]:
    """Return peers that the node once reached, at addresses where nobody is now."""
    ids = [EndpointId(number.to_bytes(32, "little")) for number in range(count)]
    for number, peer in enumerate(ids):
        node.peers.book.prove(peer, SocketAddr("127.0.0.2", 1 + number), 0)
    return ids


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_addresses_from_rendezvous_have_their_own_slots_and_one_dial_each(
    world: World, over: int
) -> None:
    a, failures = await world.node(), []
    for peer in gone(a, MAX_PARALLEL_DIALS):
        a.peers.want(peer)

    async def meet(port: int) -> None:
        with pytest.raises(DialTimeout):
            await a.peers.meet(SocketAddr("127.0.0.3", port))
        failures.append(port)

    async with anyio.create_task_group() as tasks:
        for port in 2 * list(range(1, 1 + MAX_MEET_DIALS + over)):
            tasks.start_soon(meet, port)
        await anyio.sleep(MEET_TIMEOUT_S / 2)
        assert len(a.endpoint.dials) == MAX_PARALLEL_DIALS + MAX_MEET_DIALS + min(over, 0)
    assert len(failures) == 2 * (MAX_MEET_DIALS + over)
    assert len(a.endpoint.dials) == MAX_PARALLEL_DIALS + MAX_MEET_DIALS + over


async def test_a_shared_dial_of_an_address_outlives_the_topic_that_began_it(world: World) -> None:
    a = await world.node()

    async def give_up() -> None:
        with anyio.move_on_after(1):
            await a.peers.meet(SocketAddr("127.0.0.3", 1))

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(give_up)
        await anyio.sleep(0.5)
        with pytest.raises(DialTimeout):
            await a.peers.meet(SocketAddr("127.0.0.3", 1))
    assert len(a.endpoint.dials) == 2


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_a_roll_call_is_bounded(world: World, over: int) -> None:
    a, b = await world.node(), await world.node()
    a.peers.roll_call(gone(a, MAX_ROLL_CALL_DIALS + over))
    b.peers.roll_call(gone(b, MAX_ROLL_CALLED + over))
    assert b.peers.fill()["roll_called"][0] == MAX_ROLL_CALLED + min(over, 0)
    await anyio.sleep(ROLL_CALL_S / 2)
    assert len(a.endpoint.dials) == MAX_ROLL_CALL_DIALS + min(over, 0)
    await anyio.sleep(2 * ROLL_CALL_S)
    assert len(a.endpoint.dials) == MAX_ROLL_CALL_DIALS + over
    assert a.peers.fill()["roll_called"][0] == 0


async def test_a_roll_call_skips_the_blocked_and_addresses_from_hearsay(world: World) -> None:
    a, known, blocked, rumoured = [await world.node() for _ in range(4)]
    for other, origin in ((known, "ticket"), (blocked, "ticket"), (rumoured, "gossip")):
        a.peers.learn(other.hint, origin)
    a.peers.judge(blocked.id, Opinion(blocked=True))
    a.peers.roll_call([known.id, blocked.id, rumoured.id])
    await anyio.sleep(1)
    assert [peer for peer, _ in a.endpoint.dials] == list(a.peers.links.peers) == [known.id]


async def test_dials_to_addresses_from_gossip_do_not_hold_up_the_hosts(world: World) -> None:
    a, b = await world.node(), await world.node()
    for number in range(2 * MAX_PARALLEL_DIALS):
        peer = EndpointId(bytes([100 + number]) * 32)
        a.peers.learn(PeerHint(peer, (HostPort(*dead(number, 1)[0]),)), "ticket")
        a.peers.want(peer)
    await anyio.sleep(0.1)
    assert (await a.peers.connect(b.hint, 2 * CONNECT_S)).endpoint_id == b.id


async def test_strangers_cannot_aim_us_at_an_address(world: World) -> None:
    """Many ids are announced at one address. The application itself may dial it without this limit."""
    a = await world.node(connect={"backoff_min_ms": 60_000, "timeout_ms": 1_000})
    victim = "203.0.113.7"
    ids = [EndpointId(bytes([n]) * 32) for n in range(100, 130)]
    for number, endpoint_id in enumerate(ids):
        a.peers.learn(PeerHint(endpoint_id, (HostPort(victim, 1000 + number),)), "gossip")
        a.peers.want(endpoint_id)
    await anyio.sleep(3)  # The last dial ends after 2 s, and a call would join it.
    assert len(a.endpoint.dials) == HANDSHAKES_PER_MINUTE
    with pytest.raises(LimitReached):
        await a.peers.connect(PeerHint(ids[-1]), 10)
    with pytest.raises(DialTimeout):
        await a.peers.connect(PeerHint(ids[-1], (HostPort(victim, 1029),)), 10)


async def test_an_address_that_has_answered_another_protocol_may_be_dialled_often(world: World) -> None:
    a, b = await world.node(), await world.node()
    world.net.at[public := SocketAddr("45.1.2.3", 1)] = b.endpoint
    b.peers.serve("own", lambda _: NOBODY)
    a.peers.learn(PeerHint(b.id, (HostPort(*public),)), "gossip")
    for _ in range(HANDSHAKES_PER_MINUTE + 1):
        (await a.peers.open(b.id, "own", lambda _: NOBODY, is_own=True)).close()
    assert len(a.endpoint.dials) == HANDSHAKES_PER_MINUTE + 1


async def test_gossip_about_private_networks_that_are_not_ours_is_dropped(world: World) -> None:
    a = await world.node()
    a.own_addresses = [SocketAddr("10.1.0.5", 1)]
    somebody = EndpointId(bytes([9]) * 32)
    hosts = [HostPort(host, 22) for host in ("127.0.0.1", "192.168.0.1", "10.1.7.7", "45.1.2.3")]
    a.peers.learn(PeerHint(somebody, tuple(hosts)), "gossip")
    assert [host.host for host in a.peers.book.hosts(somebody)] == ["10.1.7.7", "45.1.2.3"]


# --- free slots ---------------------------------------------------------------------------------------------


async def visit(world: World, host: Node, count: int) -> list[Node]:
    """Connect new nodes to the host; no topic uses any of them."""
    guests = [await world.node() for _ in range(count)]
    for guest in guests:
        await guest.peers.connect(host.hint, 5)
    return guests


async def test_a_full_pool_keeps_a_place_for_newcomers(world: World) -> None:
    """An unused connection is evicted for that, after a grace period of half a minute."""
    host = await world.node(max_peers=5)
    await visit(world, host, 5)
    assert host.peers.connected == 5
    await until(lambda: host.peers.connected == 4, GRACE_S + 11)
    await anyio.sleep(100)
    assert host.peers.connected == 4


async def test_our_own_dials_find_places_among_guests(world: World) -> None:
    """The first dial succeeds at once, however new the inbound peers are.

    One slot of five is reserved for our own dials.
    """
    host, friend, another = await world.node(max_peers=5), await world.node(), await world.node()
    await visit(world, host, 5)
    await host.peers.connect(friend.hint, 5)
    assert host.peers.connected == 5
    with pytest.raises(LimitReached):
        await host.peers.connect(another.hint, 5)
    await anyio.sleep(GRACE_S)
    await host.peers.connect(another.hint, 5)
    assert host.peers.connected <= 5


async def test_peers_that_gossip_has_dialled_leave_the_host_its_place(world):
    """Sybils made gossip dial so many of them that `peer.connect` failed."""
    host, sybil, friend, another = await world.node(max_peers=5), *[await world.node() for _ in range(3)]
    host.peers.learn(sybil.hint, "ticket")
    host.peers.leases.hold(sybil.id, host.topics.swarm)
    host.peers.want(sybil.id)
    await until(lambda: host.peers.connected == 1)
    await visit(world, host, 4)
    await host.peers.connect(friend.hint, 5)
    assert host.peers.connection(sybil.id)
    with pytest.raises(LimitReached):
        await host.peers.connect(another.hint, 5)


async def test_a_guest_that_comes_during_the_look_up_does_not_keep_our_place(world):
    host, friend = await world.node(max_peers=5), await world.node()
    await visit(world, host, 4)
    seek(host, Source("slow", 2, [friend.endpoint.address]))
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(host.peers.connect, PeerHint(friend.id), 10)
        await anyio.sleep(1)
        await visit(world, host, 1)
        assert host.peers.connected == 5
    assert host.peers.connection(friend.id)
    assert host.peers.connected == 5


async def test_our_own_ticket_does_not_make_us_a_peer(world):
    """An app may give every user the same list of bootstrap peers."""
    a, b = await world.node(), await world.node()
    for origin in ("ticket", "bootstrap", "gossip"):
        assert not a.peers.learn(a.hint, origin)
    await a.join(a.hint, b.hint)
    assert a.peers.knows(b.id)
    assert not a.peers.knows(a.id)


@pytest.mark.parametrize("has_called_again", [False, True])
async def test_after_a_lost_address_a_caller_is_dialled_unless_it_has_called_again(world, has_called_again):
    a, b = await world.node(), await world.node()
    await b.peers.connect(a.hint, 1)
    a.peers.network_changed(NetworkChange.MOVED | NetworkChange.INTERFACE_LOST)
    if has_called_again:
        await b.endpoint.dial(a.id, [a.endpoint.address], ALPN, b.peers._enter, timeout_s=1)
    await anyio.sleep(30)
    assert len(a.endpoint.dials) == (0 if has_called_again else 1)
    assert a.peers.connection(b.id).inbound == has_called_again


# --- the states that the host is told -----------------------------------------------------------------------


def states(node):
    return [(one.state, one.reason) for one in node.events if isinstance(one, PeerStateEvent)]


async def test_a_failed_dial_is_reported_as_disconnected_with_its_cause(world):
    a, b = await world.node(connect={"timeout_ms": 1_000}), await world.node()
    del world.net.at[b.endpoint.address]
    with pytest.raises(DialTimeout) as failure:
        await a.peers.connect(b.hint, 5)
    assert states(a) == [("connecting", None), ("disconnected", failure.value.kind)]
