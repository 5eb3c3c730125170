"""Friends may fall silent together, so only a failed probe or a denied send means that UDP is blocked."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from kukuri_sidecar.node.reachability.udp_block_detector import LOOK_S, MIN_DENIED
from kukuri_sidecar.node.reachability.udp_monitor import UdpMonitor
from kukuri_sidecar.node.service import NetworkChange
from kukuri_sidecar.wire.addr import SocketAddr


class Scene:
    """A node whose relay keeps answering after three friends have stopped."""

    def __init__(self, probed_hosts=()):
        self.now, self.changes = 0.0, []
        self.udp = SimpleNamespace(sent=1, received=1, send_denied=0)
        friends = [
            SimpleNamespace(
                address=SocketAddr(f"192.0.2.{n}", 1), is_waiting_for_ack=True, heard_at=0.0, path="direct"
            )
            for n in range(3)
        ]
        endpoint = Mock(udp_counters=self.udp, connections=friends, dials=Mock(attempts=0))
        self.relays, self.local = Mock(heard_at=0.0, path="direct"), Mock()
        dht = Mock(silent_hosts=set(), probe_udp=lambda: dht.silent_hosts.update(probed_hosts))
        self.monitor = UdpMonitor(
            Mock(network_changed=self.changes.append),
            Mock(endpoint=endpoint, relays=self.relays),
            dht,
            self.local,
            Mock(tallies={"pkarr": Mock(ok_at=None)}),
        )
        self.monitor.look(self.now)

    def run(self, seconds, counter):
        """Let one counter grow, and return whether a block was reported meanwhile."""
        reported = []
        for _ in range(round(seconds / LOOK_S)):
            self.now = self.relays.heard_at = self.now + LOOK_S
            vars(self.udp)[counter] += 1
            self.monitor.look(self.now)
            reported.append(self.monitor.is_blocked or self.local.is_udp_blocked)
        return any(reported)


pytestmark = pytest.mark.anyio


@pytest.mark.parametrize("probed_hosts", [[], ["198.51.100.1"], ["198.51.100.1", "198.51.100.2"]])
async def test_only_a_failed_probe_is_reported_but_every_return_is_news(probed_hosts):
    scene = Scene(probed_hosts)
    assert scene.run(5, "sent") is bool(probed_hosts)
    assert scene.run(60, "sent") is bool(probed_hosts)
    assert scene.changes == []
    assert not scene.run(5, "received")
    assert scene.changes == [NetworkChange.UDP_RETURNED]


async def test_denied_sends_are_reported_without_a_dht():
    scene = Scene()
    scene.run(5, "sent")
    assert scene.run(MIN_DENIED * LOOK_S, "send_denied")
    assert scene.monitor.is_local
    assert not scene.run(5, "received")
    assert scene.changes == [NetworkChange.UDP_RETURNED]
