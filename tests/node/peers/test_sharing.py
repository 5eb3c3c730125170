"""Rooms, the host and callers share the pool. All times are virtual."""

import anyio
import pytest

from interop import echo
from kukuri_sidecar.errors import Refused
from kukuri_sidecar.net.connection import NOBODY
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.config.lower_layers import most_connections, most_extra_places
from kukuri_sidecar.node.peers.sharing import (
    GRACE_S,
    LEAVE_ALONE_S,
    MAX_LEFT_ALONE,
    TRIAL_S,
    Shares,
    is_crowded,
    trial_end,
)
from kukuri_sidecar.wire.addr import SocketAddr
from node.peers.test_leases import dial_echo, echo_server
from sim.many_rooms import MEET_S, Room, crowded_day, losses
from sim.nodes import simulated_world, until

pytestmark = pytest.mark.anyio

at_the_bound = pytest.mark.parametrize("over", [-1, 0, 1])


@pytest.fixture
async def world(rng):
    async with simulated_world(rng) as world:
        yield world


def shared(*counts, places=50, public=(), extra=0):
    """Room n has counts[n] neighbours of its own."""
    shares = Shares(places)
    shares.resize(places, extra)
    shares.is_go_between = lambda _, peer: peer[0] == "keeper"
    for room, count in enumerate(counts):
        shares.open(room, is_private=room not in public)
        for number in range(count):
            shares.neighbor_up(room, (room, number))
    return shares


@at_the_bound
def test_four_places_stay_free(over):
    shares = shared(4, 42 + over)
    assert shares.takes(0, "new") == (over < 0)
    assert shares.takes(0, (1, 0)), "a neighbour of another room costs nothing"
    assert shares.take_surplus() == ([(1, 42)] if over > 0 else [])


@pytest.mark.parametrize(
    ("has", "other", "takes"),
    [(0, 2, True), (1, 2, False), (1, 3, True), (2, 3, False), (2, 4, True), (3, 5, False)],
)
def test_a_full_pool_takes_a_peer_only_if_the_rooms_become_more_equal(has, other, takes):
    assert shared(has, other, places=has + other).takes(0, "new") == takes


def test_the_poorest_room_of_a_peer_decides_and_the_hosts_peers_stay():
    shares = shared(3, 0, 2)
    shares.neighbor_up(1, (0, 2))
    shares.hold([(0, 1)])
    assert shares.spare() == (0, 0)


@at_the_bound
def test_only_neighbours_may_take_the_free_places(over):
    shares = shared(0, *[1] * (49 + over))
    assert shares.takes(0, "new") == (over <= 0)
    assert shares.take_surplus() == []


@pytest.mark.parametrize(("public", "takes"), [((), False), ((0,), False), ((0, 1), False), ((1,), True)])
def test_only_a_private_room_takes_a_last_neighbour_and_only_a_public_rooms(public, takes):
    shares = shared(0, 1, places=1, public=public)
    assert (shares.takes(0, "new"), shares.yields_to([0])) == (takes, (1, 0) if takes else None)


@at_the_bound
def test_a_full_peer_is_left_alone_by_rooms_that_have_a_neighbour(over):
    shares = shared(1, 0)
    shares.leave_alone("full", 0)
    assert shares.may_ask(1, "full", 0)
    assert shares.may_ask(0, "full", LEAVE_ALONE_S + over) == (over >= 0)
    for number in range(1, MAX_LEFT_ALONE + over):
        shares.leave_alone(number, 0)
    assert shares.may_ask(0, "full", 0) == (over > 0)


@pytest.mark.parametrize(
    ("private", "public", "places"),
    [(45, 0, 50), (46, 0, 50), (47, 0, 51), (60, 0, 64), (0, 50, 50), (1, 50, 55)],
)
def test_only_members_of_private_rooms_bring_places_and_leave_four_free(private, public, places):
    shares = shared(*[1] * (public + private), public=range(public), extra=64)
    assert (shares.places, shares.take_surplus()) == (places, [])


def test_an_extra_place_is_only_for_what_sharing_cannot_give():
    shares = shared(0, 0, 2, *[1] * 44, extra=64)
    for room, surplus, places in ((0, [(2, 1)], 50), (1, [], 51)):
        assert shares.takes(room, (room, 0))
        shares.neighbor_up(room, (room, 0))
        assert (shares.take_surplus(), shares.places, shares.takes(room, "second")) == (
            surplus,
            places,
            False,
        )
    shares.close(0)
    assert shares.places == 50


@at_the_bound
def test_public_rooms_get_no_extra_place(over):
    shares = shared(0, 0, *[1] * (49 + over), public=range(1, 64), extra=64)
    assert (shares.takes(0, "new"), shares.takes(1, "new")) == (True, over <= 0)
    assert (shares.promised("new", [0]), shares.promised("new", [1])) == (1, 0)
    assert shares.starved(0) == ([1] if over > 0 else [])


@at_the_bound
def test_keepers_bring_a_bounded_number_of_places(over):
    shares = shared(3, places=3, extra=2)
    for number in range(2 + over):
        assert shares.takes(0, ("keeper", number)) == (number < 2)
        shares.neighbor_up(0, ("keeper", number))
    assert shares.take_surplus() == ([("keeper", 2)] if over > 0 else [])
    assert (shares.places, shares.spare()) == (5 + min(over, 0), (0, 2))
    shares.close(0)
    assert shares.places == 3


def test_under_a_hard_limit_a_keeper_yields_to_another_rooms_only_member():
    shares = shared(1, 0, places=2)
    shares.neighbor_up(0, ("keeper", 0))
    assert (shares.spare(), shares.yields_to([1])) == (None, ("keeper", 0))


@at_the_bound
def test_a_room_with_a_keeper_starves_only_after_somebody_was_turned_away(over):
    shares = shared(0, places=1)
    shares.neighbor_up(0, ("keeper", 0))
    shares.turned_away_at = 0
    assert shares.starved(LEAVE_ALONE_S + over) == ([0] if over < 0 else [])


@pytest.mark.parametrize(("config", "extra"), [({}, 64), ({"max_peers": 2048}, 0)])
def test_a_limit_that_is_set_is_hard(config, extra):
    assert most_extra_places(resolve({"host": config}).config) == extra


def test_a_slow_line_and_progress_extend_a_trial_but_not_for_ever():
    assert TRIAL_S == trial_end(0, 0, 0) < trial_end(0, 2, 0) < trial_end(0, 0, 1.4) < GRACE_S
    assert trial_end(0, 100, 0) == GRACE_S


@pytest.mark.parametrize(
    ("pattern", "admitted"),
    [
        ("203.0.113.1", 3),
        ("127.0.0.1", 8),
        ("192.168.1.{}", 8),
        ("8.8.8.{}", 6),
        ("2001:4860:4860::{}", 6),
        ("8.8.{}.8", 8),
        (None, 5),
    ],
)
def test_one_address_one_public_network_and_the_relays_have_a_share(pattern, admitted):
    callers = []
    for number in range(1, 9):
        if not is_crowded(ip := pattern and pattern.format(number), callers, per_ip=3, relayed=5):
            callers.append(ip)
    assert len(callers) == admitted


@pytest.mark.long
async def test_every_room_gets_a_neighbour_and_then_nothing_changes(rng):
    met_s, lost = await crowded_day(rng, rooms=16, people=4, max_peers=20, idle_s=900)
    assert (met_s <= MEET_S, lost) == (True, 0)


async def full(world):
    """Return a node with nine of ten places taken by the neighbours of two rooms."""
    ada = await echo_server(world, max_peers=10)
    rooms = [await Room(number).fill(world, 5) for number in range(2)]
    for room in rooms:
        await room.enter(ada, *room.members)
    await anyio.sleep(40)
    assert ada.peers.connected == sum(room.neighbors(ada) for room in rooms) == 9
    return ada, rooms


@pytest.mark.long
async def test_a_full_node_and_those_whom_it_turned_away_stay_calm(world, caplog):
    ada, rooms = await full(world)
    before = losses(ada), len(ada.endpoint.dials)
    (left_out,) = [one for room in rooms for one in room.members if not ada.peers.connection(one.id)]
    joins = ada.topics.swarm.totals().joins_refused
    for room in rooms:
        left_out.topics.met(room.id, ada.id)
    await anyio.sleep(300)
    assert (losses(ada), len(ada.endpoint.dials)) == before
    assert ada.topics.swarm.totals().joins_refused == joins
    assert sum(to == ada.id and at > 40 for to, at in left_out.endpoint.dials) == 0
    assert caplog.text.count("raise max_peers") == 1


@pytest.mark.long
async def test_a_stranger_has_three_seconds_but_yields_to_a_member_at_once(world):
    ada, rooms = await full(world)
    first, second = await world.node(), await world.node()
    await first.peers.connect(ada.hint, 1)
    with pytest.raises(Refused):
        await second.peers.connect(ada.hint, 1)
    await anyio.sleep(TRIAL_S + 0.5)
    await second.peers.connect(ada.hint, 1)
    (left_out,) = [one for room in rooms for one in room.members if not ada.peers.connection(one.id)]
    await left_out.peers.connect(ada.hint, 1)
    await until(lambda: first.peers.connected == second.peers.connected == 0, 1)
    assert sum(room.neighbors(ada) for room in rooms) == 9


async def test_a_peer_that_the_host_has_let_go_frees_its_place(world):
    ada, friend = await world.node(max_peers=1), await world.node()
    await ada.peers.connect(friend.hint, 1)
    await Room(0).enter(ada)
    assert ada.topics.starved() == 1
    await ada.peers.disconnect(friend.id, forget=False)
    await until(lambda: ada.topics.starved() == 0, 1)


async def test_a_neighbours_further_connections_need_no_place(world):
    ada, friend = await echo_server(world, max_peers=1), await echo_server(world)
    await ada.peers.connect(friend.hint, 1)
    await ada.peers.open(friend.id, echo.ALPN, lambda _: NOBODY)
    await dial_echo(friend, ada)
    assert (len(ada.endpoint.connections), ada.peers.fill()["max_peers"]) == (3, (1, 1))


@at_the_bound
async def test_further_connections_are_bounded_and_shut_no_peer_out(world, over):
    ada, clients = await echo_server(world, max_peers=4), [await world.node() for _ in range(4)]
    most = most_connections(ada.config)
    for number in range(most + over):
        await dial_echo(clients[number // 4], ada)
    assert len(ada.endpoint.connections) == most + min(over, 0)
    assert clients[number // 4].id in {one.peer for one in ada.endpoint.connections}


@pytest.mark.long
async def test_the_host_gets_its_peers_and_no_room_goes_empty(world):
    ada, rooms = await full(world)
    for _ in range(8):
        await ada.peers.connect((await world.node()).hint, 1)
    await anyio.sleep(5)
    assert [room.neighbors(ada) for room in rooms] == [1, 1]


@pytest.mark.long
async def test_a_lower_limit_spares_each_rooms_last_neighbour(world):
    ada, rooms = await full(world)
    ada.peers.configure(resolve({"host": {"max_peers": 2}}).config)
    await anyio.sleep(0.01)
    assert [room.neighbors(ada) for room in rooms] == [1, 1]


async def test_a_private_room_takes_the_place_of_a_public_one_which_then_starves(world):
    ada = await world.node(max_peers=1)
    rooms = [await Room(number, is_private=bool(number)).fill(world, 1) for number in range(2)]
    for room in rooms:
        assert ada.topics.starved() == 0
        await room.enter(ada, *room.members)
        await anyio.sleep(100)
    assert ([room.neighbors(ada) for room in rooms], ada.topics.starved(), losses(ada)) == ([0, 1], 1, 1)


@pytest.mark.long
@pytest.mark.parametrize(("is_private", "admitted"), [(True, 10), (False, 8)])
async def test_proven_members_do_not_count_against_their_address(world, is_private, admitted):
    keeper = await world.node()
    for number in range(10):
        member, room = await world.node(), Room(number, is_private=is_private)
        member.endpoint.address = SocketAddr("203.0.113.1", 1 + number)
        await room.enter(keeper)
        await room.enter(member, keeper)
    await anyio.sleep(10)
    assert keeper.peers.connected == admitted
