"""The exceptions to the rules for dials: who is tried again soon, and which private relays are used."""

from unittest.mock import Mock

import pytest

from kukuri_sidecar.errors import Refused
from kukuri_sidecar.node.config.fields import ConnectConfig
from kukuri_sidecar.node.peers.absences import Absences
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.dial_backoff import QUICK_DIALS, QUICK_S, DialBackoff
from kukuri_sidecar.node.peers.third_party_addresses import may_reach_relay, worth_learning
from kukuri_sidecar.wire.addr import HostPort, PeerHint

PEER = bytes(32)


@pytest.mark.parametrize(
    ("origin", "is_iroh", "was_reached", "error", "dials", "is_soon"),
    [
        ("ticket", True, True, None, QUICK_DIALS, True),
        ("bootstrap", True, True, None, QUICK_DIALS, True),
        ("ticket", None, False, None, QUICK_DIALS, True),
        ("ticket", None, True, None, QUICK_DIALS, False),
        ("ticket", False, False, None, QUICK_DIALS, False),
        ("gossip", True, True, None, QUICK_DIALS, False),
        ("gossip", True, True, None, QUICK_DIALS - 1, True),
        ("ticket", True, True, None, 20, False),
        ("gossip", False, True, Mock(Refused), 20, True),
    ],
)
def test_who_is_dialled_within_a_minute(
    monkeypatch, rng, origin, is_iroh, was_reached, error, dials, is_soon
):
    now, book, host = 0, AddressBook(), HostPort("127.0.0.1", 1)
    monkeypatch.setattr("anyio.current_time", lambda: now)
    book.learn(PEER, [host], origin)
    book.proof = lambda _: (host, 0) if was_reached else None
    peer = Mock(is_iroh=is_iroh, backoff=DialBackoff())
    absences = Absences(
        Mock(rng=rng, config=Mock(connect=ConnectConfig(), max_peers=50)),
        {PEER: peer},
        book,
        Mock(),
        lambda: None,
    )
    for _ in range(dials):
        now += QUICK_S
        absences.failed(PEER, peer, error)
    assert absences.is_paused(PEER)
    now += 60
    assert absences.is_paused(PEER) != is_soon


@pytest.mark.parametrize(
    ("origin", "is_ours", "is_used"),
    [
        ("ticket", False, True),
        ("bootstrap", False, True),
        ("gossip", True, True),
        ("gossip", False, False),
        ("inbound", False, False),
    ],
)
def test_only_strangers_private_relays_are_refused(origin, is_ours, is_used):
    book, url = AddressBook(), "http://10.1.2.3/"
    ours = [url] if is_ours else []
    book.learn(PEER, (), origin, [url])
    assert may_reach_relay(url, "10.1.2.3", book, (), ours) == is_used
    assert not may_reach_relay("http://other.test/", "10.1.2.3", book, (), ours)
    assert bool(worth_learning(PeerHint(PEER, (), (url,)), origin, (), ours)[1]) == is_used
