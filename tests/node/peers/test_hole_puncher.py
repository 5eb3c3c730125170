"""Hole punching between sidecars behind relays: exchanged addresses, probes, and cases without either."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

import pytest

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.peers.dial_rate_limit import HANDSHAKES_PER_MINUTE, DialRateLimit
from kukuri_sidecar.node.peers.hole_puncher import MAX_OBSERVERS, HolePuncher
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.quic.punching import ASKED_BURST
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.hole_punch_message import HolePunchMessage, decode_whereabouts, encode_whereabouts
from kukuri_sidecar.wire.ids import EndpointId

pytestmark = pytest.mark.anyio

OURS = (SocketAddr("192.168.7.2", 5), SocketAddr("11.0.0.1", 5))
THEIRS = (SocketAddr("192.168.9.2", 6), SocketAddr("12.0.0.1", 6))

PEER = EndpointId(b"p" * 32)


@dataclass(eq=False)
class Link:
    """A connection that records the messages it sends."""

    inbound: bool = False
    path: str = "relay"
    address: SocketAddr | None = None
    peer: EndpointId = PEER
    said: list[HolePunchMessage] = field(default_factory=list)
    pinged: list[tuple[SocketAddr, ...]] = field(default_factory=list)
    is_iroh: bool = False
    rtt_s: float | None = None
    is_closed: bool = False
    announced: tuple[SocketAddr, ...] = ()
    told: tuple[SocketAddr, ...] = ()  # by REACH_OUT, until probing stops

    def probe(self, addresses: Iterable[SocketAddr], *, own: tuple[SocketAddr, ...]) -> None:
        self.pinged.append(tuple(addresses))
        self.told = own

    def stop_probing(self) -> None:
        self.told = ()

    def send_note(self, data: bytes) -> None:
        self.said.append(decode_whereabouts(data))

    def try_addresses(self, addresses: Iterable[SocketAddr], *, is_mutual: bool) -> None:
        assert is_mutual
        self.pinged.append(tuple(addresses))


def config(**layer: object) -> Config:
    return Settings(bundle=None, host=layer, profile=None).config


def punches(own: tuple[SocketAddr, ...] = OURS, *connections: Link, **layer: object) -> HolePuncher:
    made = HolePuncher(config(**layer), DialRateLimit(), TimerQueue(), lambda: connections)
    made.own_addresses = lambda: own
    return made


def asks(number: int, *addresses: SocketAddr) -> bytes:
    return encode_whereabouts(HolePunchMessage(number, False, None, addresses))


async def test_who_is_asked_answers_and_pings_what_may_be_somebody() -> None:
    ours, link = punches(), Link(inbound=True)
    other_network = SocketAddr("10.1.2.3", 6)
    ours.noted(link, asks(1, *THEIRS, other_network, SocketAddr("127.0.0.1", 6)))
    assert link.said == [HolePunchMessage(1, True, None, OURS)]
    assert link.pinged == [THEIRS]  # we are in the network 192.168, too
    assert ours.is_mutual(link)


async def test_who_dialled_asks_and_pings_when_it_is_answered() -> None:
    ours, link = punches(), Link()
    ours.begin(link)
    (question,) = link.said
    assert question.addresses == OURS
    assert not link.pinged
    ours.noted(link, encode_whereabouts(HolePunchMessage(question.number, True, None, THEIRS)))
    assert link.pinged == [THEIRS]
    ours.end(link)
    assert not ours.is_mutual(link)


async def test_a_peer_aims_us_at_nobody_for_long() -> None:
    ours = punches()
    links = [Link(inbound=True) for _ in range(HANDSHAKES_PER_MINUTE + 1)]
    for link in links:
        ours.noted(link, asks(1, THEIRS[1]))
    assert [link.pinged for link in links] == [[(THEIRS[1],)]] * HANDSHAKES_PER_MINUTE + [[()]]


@pytest.mark.parametrize(
    "layer",
    [
        {"relay": {"mode": "only", "urls": ["https://relay.example/"]}},
        {"relay": {"mode": "prefer"}},
        {"relay": {"mode": "disabled"}},
        {"gossip": {"announce_capabilities": False}},
    ],
)
async def test_who_hides_says_nothing(layer: dict[str, object]) -> None:
    ours, dialled, inbound = punches(OURS, **layer), Link(), Link(inbound=True)
    ours.begin(dialled)
    ours.noted(inbound, asks(1, *THEIRS))
    ours.noted(Link(path="direct", address=THEIRS[1]), asks(1))
    iroh = Link(is_iroh=True, announced=THEIRS)
    ours.begin(iroh)
    ours.announced(iroh)
    ours.network_changed()
    for link in (dialled, inbound, iroh):
        assert (link.said, link.pinged, link.told) == ([], [], ())


async def test_an_iroh_node_is_probed_once_it_has_announced_addresses() -> None:
    ours, link = punches(), Link(is_iroh=True)
    ours.begin(link)
    assert not link.told
    link.announced = (
        *THEIRS,
        SocketAddr("10.1.2.3", 6),
        SocketAddr("127.0.0.1", 6),
        SocketAddr("12.0.0.2", 0),
    )
    ours.announced(link)
    assert (link.said, link.pinged, link.told) == ([], [THEIRS], OURS)
    ours.configure(config(gossip={"announce_capabilities": False}))
    assert not link.told


async def test_an_iroh_node_causes_few_rounds() -> None:
    ours, link = punches(), Link(is_iroh=True, announced=THEIRS)
    ours.begin(link)
    for _ in range(ASKED_BURST + 1):
        ours.announced(link)
    assert len(link.pinged) == 1 + ASKED_BURST


async def test_peers_tell_us_where_they_see_us_when_nobody_else_does() -> None:
    """Each peer is queried once, and its answer is forwarded to peers behind relays."""
    there = [
        Link(path="direct", address=SocketAddr(f"12.0.0.{n}", 6), peer=EndpointId(bytes([n]) * 32))
        for n in range(1, MAX_OBSERVERS + 2)
    ]
    near = Link(path="direct", address=SocketAddr("192.168.7.3", 6))
    ours, dialled, inbound = punches(OURS[:1], near, *there), Link(), Link(inbound=True)
    ours.begin(dialled)
    assert [len(link.said) for link in (near, *there)] == [0, *[1] * MAX_OBSERVERS, 0]
    ours.noted(inbound, asks(1, *THEIRS))
    assert [len(link.said) for link in (near, *there)] == [0, *[1] * MAX_OBSERVERS, 1]
    ours.noted(there[0], encode_whereabouts(HolePunchMessage(0, True, OURS[1])))
    assert dialled.said[-1].addresses == (OURS[1], OURS[0])
    assert inbound.said[-1] == HolePunchMessage(0, False, None, (OURS[1], OURS[0]))


async def test_we_tell_others_where_we_see_them_and_no_more() -> None:
    ours, link = punches(), Link(path="direct", inbound=True, address=THEIRS[1])
    ours.noted(link, asks(7))
    assert link.said == [HolePunchMessage(7, True, THEIRS[1])]


async def test_other_notes_are_nobodys_business() -> None:
    ours, link = punches(), Link(inbound=True)
    ours.noted(link, b"hello")
    assert not link.said
