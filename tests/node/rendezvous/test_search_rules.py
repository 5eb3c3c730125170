"""Which topics are shown to Rust nodes on the LAN, and when a roster is read again."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from kukuri_sidecar.node.discovery.provider import Discovered
from kukuri_sidecar.node.rendezvous.local_network import GUESS_AGAIN_S, LocalNetworkRendezvous
from kukuri_sidecar.node.rendezvous.pkarr_roster import PkarrRoster
from kukuri_sidecar.wire.pkarr_roster import Entry

OWN, LISTED, OTHER = (bytes([n]) * 32 for n in range(3))


@pytest.mark.parametrize(
    ("secret", "neighbors", "joins"),
    [(None, [], [1, 1, 2]), (bytes(32), [], [0, 0, 0]), (None, [LISTED], [0, 0, 0])],
)
def test_only_lonely_open_topics_probe(monkeypatch, secret, neighbors, joins):
    monkeypatch.setattr("anyio.current_time", lambda: 0)
    timers, search = Mock(), Mock(plan=Mock(secret=secret), neighbors=lambda: neighbors)
    lan = LocalNetworkRendezvous(OWN, Mock(), timers)
    lan.configure(probes=True)
    lan.start(search)
    lan.found(Discovered(OTHER, (), (), "local"), None)
    probe = timers.set.call_args.args[2]
    for now, count in zip((0, GUESS_AGAIN_S - 1, GUESS_AGAIN_S), joins, strict=True):
        probe(now)
        assert search.topics.met.call_count == count


@pytest.mark.parametrize(
    ("gone", "left", "reads"), [(LISTED, [OTHER], True), (OTHER, [LISTED], False), (OTHER, [], True)]
)
def test_losing_a_listed_or_last_neighbour_causes_a_read(rng, gone, left, reads):
    search = SimpleNamespace(on_found=Mock(), plan=SimpleNamespace(only_reads=False))
    roster = PkarrRoster(search, rng, 0)
    for now in (0, 10):
        search.neighbors = lambda: [gone, *left]
        roster.was_read(1, [Entry(LISTED)], Entry(OWN), now)
        search.neighbors = lambda: left
        roster.neighbor_down(gone, now)
        assert (roster.read_at <= now + 1) == reads
