"""Choice of the connection to write on when a peer has several, and the closing of the others."""

import gc
import weakref
from dataclasses import dataclass
from itertools import permutations
from math import inf

import anyio
import pytest

from kukuri_sidecar.node.peers.link import Frame
from kukuri_sidecar.node.peers.links import MUTE_TIMEOUT_S, SLOW_TIMEOUT_S
from kukuri_sidecar.node.peers.records import SIMULTANEOUS_S, PeerRecord
from kukuri_sidecar.wire.gossip_messages import ALPN
from kukuri_sidecar.wire.ids import EndpointId
from sim.nodes import TOPIC, simulated_world

LESSER, GREATER = EndpointId(bytes(32)), EndpointId(bytes([1]) * 32)
MOMENT_S = 0.1


@dataclass(eq=False)
class Connection:
    peer: EndpointId
    inbound: bool
    established_at: float = 0.0
    is_closed: bool = False
    is_iroh: bool = False
    dialled_at: float = -inf
    rtt_s: float | None = None


def record(*connections, is_last_finishing=False):
    peer = PeerRecord()
    for one in connections:
        peer.add(one, LESSER if one.peer is GREATER else GREATER, is_last_finishing=is_last_finishing)
    return peer


@pytest.mark.parametrize("gap_s", [0.0, 0.1, SIMULTANEOUS_S])
@pytest.mark.parametrize("peer", [LESSER, GREATER])
def test_of_simultaneous_dials_the_lesser_ids_is_written(peer, gap_s):
    """The order in which they were established does not matter, because it may differ between the sides."""
    for order in permutations((True, False)):
        both = [Connection(peer, inbound, index * gap_s) for index, inbound in enumerate(order)]
        assert [one.inbound for one in record(*both).connections] == [peer is GREATER, peer is LESSER]
        assert record(*both).is_ours == (peer is GREATER), "exactly one side will close it"


@pytest.mark.parametrize("inbound", [False, True])
@pytest.mark.parametrize("peer", [LESSER, GREATER])
def test_a_later_connection_replaces_the_old_one(peer, inbound):
    """The peer was restarted, or lost the old connection without our noticing."""
    old, new = Connection(peer, not inbound), Connection(peer, inbound, SIMULTANEOUS_S + 0.001)
    assert record(old, new).connections == [old, new]


@pytest.mark.parametrize("reason", ["same side", "closed", "goodbye"])
def test_a_connection_that_cannot_be_a_rival_is_replaced_at_once(reason):
    old, new = (
        Connection(GREATER, reason == "same side", is_closed=reason == "closed"),
        Connection(GREATER, True),
    )
    assert record(old, new, is_last_finishing=reason == "goodbye").connections == [old, new]


@pytest.mark.parametrize(
    ("is_iroh", "dialled_at", "replaces"), [(True, 0.1, True), (True, -0.1, False), (False, 0.1, False)]
)
def test_a_dial_back_to_an_iroh_node_is_no_simultaneous_dial(is_iroh, dialled_at, replaces):
    old, new = (
        Connection(LESSER, True),
        Connection(LESSER, False, 0.3, is_iroh=is_iroh, dialled_at=dialled_at),
    )
    assert record(old, new).connections[-1] is (new if replaces else old)


def test_when_the_written_one_is_gone_the_newest_open_spare_is_its_heir():
    first, second, closed, written = all_four = [Connection(GREATER, True, index) for index in range(4)]
    peer = record(*all_four)
    closed.is_closed = True
    peer.remove(written)
    assert peer.connections == [closed, first, second]


@pytest.fixture
async def pair(rng):
    async with simulated_world(rng) as world:
        a, b = await world.node(), await world.node()
        await a.peers.connect(b.hint, 1)
        yield a, b


@pytest.mark.anyio
async def test_an_outdated_spare_is_closed_once_nothing_comes_on_it(pair):
    """A Rust node never closes its streams on the old connection."""
    a, b = pair
    old = b.peers.links.get(a.id)
    old.finish, b.peers.links.link_quiet = lambda: None, lambda _: None
    old.write(TOPIC, b"x")
    await anyio.sleep(10)
    new = await a.endpoint.dial(b.id, [b.endpoint.address], ALPN, a.peers._enter, timeout_s=1)
    await anyio.sleep(1)
    old.write(TOPIC, b"x")
    await anyio.sleep(MUTE_TIMEOUT_S)
    assert len(a.endpoint.connections) == 2
    await anyio.sleep(MUTE_TIMEOUT_S)
    assert a.endpoint.connections == [new]


@pytest.mark.anyio
@pytest.mark.parametrize(("is_iroh", "kept"), [(True, 2), (False, 1)])
async def test_both_of_two_simultaneous_dials_stay_only_with_a_rust_node(rng, is_iroh, kept):
    async with simulated_world(rng) as world:
        theirs, ours = sorted([await world.node(), await world.node()], key=lambda one: one.id)
        theirs.endpoint.is_iroh, theirs.peers.links.link_quiet = is_iroh, lambda _: None
        del world.net.at[theirs.endpoint.address]  # Our dial is answered only after theirs has arrived.
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(ours.peers.connect, theirs.hint, 5)
            await anyio.sleep(MOMENT_S)
            await theirs.peers.connect(ours.hint, 1)
        world.net.at[theirs.endpoint.address] = theirs.endpoint
        await anyio.sleep(3 * MUTE_TIMEOUT_S)
        assert len(ours.endpoint.connections) == kept


@pytest.mark.anyio
@pytest.mark.parametrize("reads_again", [True, False])
async def test_a_peer_that_reads_nothing_is_closed(pair, reads_again):
    a, b = pair
    link = a.peers.links.get(b.id)

    def fill_up():
        link.connection.reads = False
        while link.write(TOPIC, bytes(4_000), is_payload=True):
            pass

    fill_up()
    await anyio.sleep(SLOW_TIMEOUT_S - MOMENT_S)
    assert not link.connection.is_closed
    if reads_again:
        link.connection._on_ack(2, link.connection.backlog(), 0.0)
        fill_up()
    await anyio.sleep(2 * MOMENT_S)
    assert link.connection.is_closed is not reads_again
    await anyio.sleep(SLOW_TIMEOUT_S)
    assert link.connection.is_closed


@pytest.mark.anyio
async def test_our_own_payload_replaces_a_forwarded_one_in_a_full_queue(pair):
    a, b = pair
    link = a.peers.links.get(b.id)
    for reads in (True, False):  # The second acknowledgement is overdue, so payloads wait in the link.
        link.connection.reads = reads
        link.write(TOPIC, b"timed")
        await anyio.sleep(1)
    link.flush(anyio.current_time())
    while link.slow_since is None:
        link.queue(Frame(TOPIC, bytes(4_000), is_payload=True, passed_on=(bytes(32), 1)))
        link.flush(anyio.current_time())
    assert link.write(TOPIC, b"our own", is_payload=True)
    assert len(link.held.dropped) == 1


@pytest.mark.anyio
async def test_a_closed_link_is_freed_without_the_garbage_collector(pair):
    a, b = pair
    await b.join()
    await a.join(b.hint)
    await anyio.sleep(1)
    link = weakref.ref(a.peers.links.get(b.id))
    gc.disable()
    try:
        link().connection.close()
        connection = link().connection
        await anyio.sleep(0.001)
        connection.user = None  # as the real endpoint does
        await anyio.sleep(2 * SLOW_TIMEOUT_S)
        assert link() is None
    finally:
        gc.enable()


@pytest.mark.anyio
@pytest.mark.parametrize("end", ["link", "topic", "last frame"])
async def test_our_waiting_payloads_are_sent_before_their_stream_ends(pair, end):
    a, b = pair
    link = a.peers.links.get(b.id)
    for reads in (True, False):  # The second acknowledgement is overdue, so payloads wait in the link.
        link.connection.reads = reads
        link.write(TOPIC, b"timed")
        await anyio.sleep(1)
    while not link.held.size:
        assert link.write(TOPIC, bytes(4_000), is_payload=True)
    assert link.write(TOPIC, b"our own", is_payload=True)
    sent, send = bytearray(), link.connection.send

    def note_and_send(stream_id, data, **options):
        sent.extend(data)
        send(stream_id, data, **options)

    link.connection.send = note_and_send
    if end == "link":
        link.finish()
    elif end == "topic":
        link.finish_topic(TOPIC)
    else:
        link.queue(Frame(TOPIC, b"", is_last=True))
        link.flush(anyio.current_time())
    assert sent.count(b"our own") == 1
