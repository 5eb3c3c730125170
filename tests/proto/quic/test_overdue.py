"""Connections whose timers all expire at once, as after a sleep."""

from math import inf

import pytest

from kits.quic_net import QuicNet
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.config.lower_layers import quic_limits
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
        if host.core.half_open and slept_s < 30:  # An inbound handshake has that long.
            net.now += 30 - slept_s
            host.step()
        assert not host.core.connections
        assert host.core.deadline() == inf
    assert len(client.of(Closed) + client.of(DialFailed)) == 1


@pytest.mark.parametrize(
    "connect", [{"keepalive_interval_ms": 20_000}, {"dead_after_ms": 3_000}, {"idle_timeout_ms": 3_000}]
)
def test_no_timeout_is_due_before_the_keep_alive(connect: dict[str, int]) -> None:
    net, limits = QuicNet(), quic_limits(resolve({"host": {"connect": connect}}).config)
    client, server = net.host(1, limits=limits), net.host(2, limits=limits)
    net.connect(client, server)
    net.run(120)
    assert client.live
    assert server.live


@pytest.mark.parametrize("slept_s", [2, 12, 8 * 3600])
def test_an_ack_that_waited_through_our_sleep_does_not_inflate_the_round_trip(slept_s: float) -> None:
    net = QuicNet()
    client, server = net.pair()
    connection, _ = net.connect(client, server)
    net.run(1)
    connection.hasten_ack()
    client.pump()
    answered = server.bytes_out
    assert net.run(1, lambda: server.bytes_out > answered)
    net.now += slept_s
    net.run(0)
    assert connection.heard_at == net.now
    assert connection.rtt_s < 3 * net.latency_s + 0.01
