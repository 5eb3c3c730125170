"""Who may learn our address (docs/guides/addresses.md#who-sees-your-ip-address)."""

from types import SimpleNamespace

import msgspec
import pytest

from kits.named_rows import table
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.exposure import FAREWELL_S, GUEST_S, MAX_GUESTS, Exposure
from kukuri_sidecar.node.peers.records import PeerRecord, PeerRecords
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs.records import EVERYBODY, NO_TOPIC, Held, Pin
from kukuri_sidecar.rooms.blobs.uploads import earns_direct_path
from kukuri_sidecar.wire.addr import MAPPED_PREFIX, HostPort, SocketAddr
from kukuri_sidecar.wire.keys import SecretKey

PEER, OTHER = (SecretKey(bytes([number]) * 32).endpoint_id for number in (1, 2))
OUR_RELAY, ITS_RELAY = "https://ours.test/", "https://theirs.test/"
PUBLIC, PRIVATE, RELAYED = (SocketAddr(host, 1) for host in ("11.0.0.1", "192.168.1.2", MAPPED_PREFIX + ":1"))


class Connection(msgspec.Struct):
    address: SocketAddr | None
    established_at: float
    peer: bytes = PEER
    is_closed: bool = False

    def abandon(self, _reason):
        assert not self.is_closed
        self.is_closed = True


class Node:
    """Stands for the endpoint and the topics, which know these facts of ``PEER``."""

    now = 0.0

    def __init__(self, *, relay=None, config=None, record=None, is_named=False, **topics):
        self.connections, self.timers, book = [], TimerQueue(), AddressBook()
        self.is_fellow = lambda peer: peer == PEER and topics.get("is_fellow", False)
        self.is_removed = lambda peer: peer == PEER and topics.get("is_removed", False)
        if is_named:
            book.note_named(PEER)
        config = msgspec.convert({"relay": {"urls": [OUR_RELAY]} | (relay or {})} | (config or {}), Config)
        context = SimpleNamespace(config=config, timer_queue=self.timers, wall_ms=lambda: 1000 * Node.now)
        records = PeerRecords({PEER: record} if record else {})
        self.exposure = Exposure(context, self, book, records, lambda: self)

    def connections_to(self, peer):
        return [one for one in self.connections if one.peer == peer and not one.is_closed]

    def leave_unneeded_relays(self):
        """There is none."""

    def connect(self, address=PUBLIC):
        self.connections.append(connection := Connection(address, Node.now))
        return connection

    def wait(self, seconds):
        Node.now += seconds
        self.timers._fire_due(Node.now)


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    monkeypatch.setattr(Node, "now", 1_000.0)
    monkeypatch.setattr("anyio.current_time", lambda: Node.now)


@table(
    "facts, may_see",
    {
        "a stranger": ({}, False),
        "a peer that only gossip needs": ({"record": PeerRecord()}, False),
        "a peer that the host has asked for": ({"record": PeerRecord(is_for_host=True)}, True),
        "a peer that a call has named": ({"is_named": True}, True),
        "a configured keeper": ({"config": {"keepers": [PEER.hex()]}}, True),
        "a configured bootstrap peer": ({"config": {"bootstrap_peers": [PEER.hex()]}}, True),
        "another peer is configured": ({"config": {"bootstrap_peers": [OTHER.hex()]}}, False),
        "a peer in one of our topics": ({"is_fellow": True}, True),
        "a removed member": ({"is_removed": True}, False),
        "direct with anybody": ({"relay": {"direct_with": "anybody"}}, True),
        "no relay is configured": ({"relay": {"urls": []}}, True),
    },
)
def test_who_may_see_our_address(facts, may_see):
    assert Node(**facts).exposure.may_see(PEER) == may_see


@table(
    "place, is_for_strangers",
    {
        "a public address": (PUBLIC, False),
        "a name, which can stand for any address": (HostPort("peer.test", 1), False),
        "a private address": (PRIVATE, True),
        "a relayed path": (RELAYED, True),
    },
)
def test_where_a_packet_may_go(place, is_for_strangers):
    assert Node().exposure.may_send(PEER, place) == is_for_strangers
    assert Node(is_fellow=True).exposure.may_send(PEER, place)


@table(
    "url, is_fellow, may_call",
    {
        "a stranger at our relay": (OUR_RELAY, False, True),
        "a stranger at its own": (ITS_RELAY, False, False),
        "a member at its own": (ITS_RELAY, True, True),
    },
)
def test_which_relay_may_be_called(url, is_fellow, may_call):
    assert Node(is_fellow=is_fellow).exposure.may_call(PEER, url) == may_call


@table(
    "connects_after_s, is_closed, asked_after_s, may_see",
    {
        "it has yet to connect": (None, False, GUEST_S - 1, True),
        "it has not come in time": (None, False, GUEST_S, False),
        "its connection lives": (GUEST_S - 1, False, 10 * GUEST_S, True),
        "its connection has ended": (GUEST_S - 1, True, GUEST_S, False),
        "its connection is a later one": (GUEST_S, False, GUEST_S, False),
    },
)
def test_how_long_a_guest_qualifies(connects_after_s, is_closed, asked_after_s, may_see):
    node = Node()
    node.exposure.welcome(PEER)
    if connects_after_s is not None:
        node.connections.append(Connection(PUBLIC, Node.now + connects_after_s, is_closed=is_closed))
    node.wait(asked_after_s)
    assert (node.exposure.may_see(PEER), node.exposure.may_see(OTHER)) == (may_see, False)


@table(
    "rooms, may_see",
    {
        "a guest of the room that we leave": ([b"left"], False),
        "a guest of another room too": ([b"other", b"left"], True),
        "a guest without a room too": ([None, b"left"], True),
    },
)
def test_which_guests_a_leave_dismisses(rooms, may_see):
    exposure = Node().exposure
    for room in rooms:
        exposure.welcome(PEER, room)
    exposure.left(b"left")
    assert exposure.may_see(PEER) == may_see


@table(
    "is_fellow, cause, after_s, may_prompt",
    {
        "a stranger": (False, None, 0, False),
        "a member": (True, None, 0, True),
        "just after a removal": (False, "removal", FAREWELL_S - 1, True),
        "just after a leave": (False, "leave", FAREWELL_S - 1, True),
        "after the farewell": (False, "leave", FAREWELL_S, False),
        "the clock was set back": (False, "leave", -1, False),
    },
)
def test_who_gets_more_than_answers(is_fellow, cause, after_s, may_prompt):
    node = Node(is_fellow=is_fellow)
    node.connect()
    if cause:
        node.exposure.dismiss(PEER) if cause == "removal" else node.exposure.left(b"room")
    node.wait(after_s)
    assert node.exposure.may_prompt(PEER, PUBLIC) == may_prompt


def test_a_guest_is_announced_whenever_it_comes_to_qualify():
    node, welcomed = Node(), []
    node.exposure.on_welcome.connect(welcomed.append)
    for wait_s, count in ((0, 1), (GUEST_S - 1, 1), (GUEST_S - 1, 1), (GUEST_S, 2)):
        node.wait(wait_s)
        node.exposure.welcome(PEER)
        assert welcomed == count * [PEER]


@pytest.mark.parametrize("over", [0, 1])
def test_the_oldest_guest_gives_way_at_the_bound(over):
    exposure = Node().exposure
    for peer in (PEER, *(number.to_bytes(32) for number in range(MAX_GUESTS - 1 + over))):
        exposure.welcome(peer)
    assert exposure.may_see(PEER) == (not over)


PATHS = table(
    "address, is_fellow, is_ended",
    {
        "a direct path": (PUBLIC, False, True),
        "that of a peer in another of our topics": (PUBLIC, True, False),
        "a path in the local network": (PRIVATE, False, False),
        "a relayed path": (RELAYED, False, False),
        "a connection without a path": (None, False, False),
    },
)


@PATHS
def test_which_connections_end_at_once_when_we_move(address, is_fellow, is_ended):
    node = Node(is_fellow=is_fellow)
    connection = node.connect(address)
    node.exposure.moved()
    assert connection.is_closed == is_ended


@PATHS
@pytest.mark.parametrize("cause", ["dismissed", "opened after a removal"])
def test_which_connections_end_after_a_farewell(cause, address, is_fellow, is_ended):
    node = Node(is_fellow=is_fellow, is_removed=cause != "dismissed")
    connection = node.connect(address)
    if cause == "dismissed":
        node.exposure.welcome(PEER)
        node.exposure.dismiss(PEER)
    else:
        node.exposure.watch(connection)
    node.wait(FAREWELL_S - 1)
    assert not connection.is_closed
    node.wait(1)
    assert connection.is_closed == is_ended


def test_a_stranger_who_calls_directly_is_answered_there():
    node = Node()
    node.exposure.watch(connection := node.connect())
    node.wait(FAREWELL_S)
    assert not connection.is_closed


def test_a_farewell_begins_when_the_path_goes_direct():
    node = Node(is_removed=True)
    node.exposure.watch(connection := node.connect(RELAYED))
    node.wait(FAREWELL_S - 1)
    connection.address = PUBLIC
    node.exposure.watch(connection)
    node.wait(FAREWELL_S - 1)
    assert not connection.is_closed
    node.wait(1)
    assert connection.is_closed


def test_a_connection_that_closes_during_its_farewell_is_not_ended_twice():
    node = Node(is_removed=True)
    node.exposure.watch(connection := node.connect())
    connection.abandon("closed by the peer")
    node.wait(FAREWELL_S)


@table(
    ("audiences", "pins", "earns"),
    {
        "added without a room": ([EVERYBODY], [Pin(NO_TOPIC, PinKind.ADDED)], True),
        "fetched without a room": ([EVERYBODY], [Pin(NO_TOPIC, PinKind.FETCHED)], False),
        "added in a public room": ([EVERYBODY], [Pin("ab", PinKind.ADDED)], False),
        "added in both ways": (
            [EVERYBODY],
            [Pin("ab", PinKind.ADDED), Pin(NO_TOPIC, PinKind.ADDED)],
            True,
        ),
        "with the proof of a private room": ([EVERYBODY, "ab"], [Pin("ab", PinKind.FETCHED)], True),
    },
)
def test_which_fetch_earns_a_direct_path(audiences, pins, earns):
    offers = [Held(1, 0, None, tuple(audiences), (pin,)) for pin in pins]
    assert earns_direct_path(audiences, offers) is earns
