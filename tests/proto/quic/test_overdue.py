"""Connections whose timers all expire at once, as after a sleep."""

from math import inf

import pytest

from kits.quic_net import QuicNet
from kukuri_sidecar.proto.quic.events import Closed, DialFailed


@pytest.mark.parametrize("slept_s", [16, 35, 8 * 3600])
@pytest.mark.parametrize("awake_s", [0, 0.015, 0.025, 0.035, 1])
def test_a_connection_in_any_phase_ends_when_its_timers_are_overdue(awake_s: float, slept_s: float) -> None:
    net = QuicNet()
    client, server = net.pair()
    client.dial(server)
    net.run(awake_s)
    net.now += slept_s
    for host in (client, server):
        host.step()
        assert not host.core.connections
        assert host.core.deadline() == inf
    assert len(client.of(Closed) + client.of(DialFailed)) == 1
