"""The hybrid key exchange, whose hello takes two datagrams, on bad lines and beside floods."""

from itertools import count

import pytest
from aioquic import tls

from kits.quic_net import ALPN, QuicNet, secret
from kits.quic_packets import agreed_key_exchange
from kukuri_sidecar.errors import HandshakeFailed
from kukuri_sidecar.proto.quic import endpoint, rpk
from kukuri_sidecar.proto.quic.endpoint import EndpointCore
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.wire.addr import SocketAddr

NOWHERE = SocketAddr("203.0.113.9", 9)
HELLOS = pytest.mark.parametrize("was_silent", [False, True], ids=["whole", "short"])


def pair(net, was_silent, **limits):
    client, server = net.pair(**limits)
    if was_silent:
        net.failure(client, client.dial(server, NOWHERE, timeout_s=1))
    net.sent.clear()
    return client, server


def handshake(net, client, server, within_s=10):
    """Return the number of datagrams in the first flight, and the time."""
    net.sent.clear()
    began, dialled = net.now, client.dial(server, timeout_s=within_s)
    datagrams = len(net.sent)
    assert net.run(within_s, lambda: dialled in client.live), client.events
    assert agreed_key_exchange([data for *_, data in net.sent]) == "X25519MLKEM768"
    return datagrams, net.now - began


def test_only_a_peer_that_has_not_answered_gets_the_short_hello_which_costs_a_round_trip():
    net = QuicNet(latency_s=0.5)
    client, server = pair(net, was_silent=True)
    for one in (client, server):
        one.core._table.line_rtt_s = lambda: 1.0
    for datagrams, round_trips in ((1, 3), (2, 2)):
        assert handshake(net, client, server) == (datagrams, pytest.approx(round_trips, abs=0.1))
    for one in client.live:
        one.close(0, "")
    client.pump()
    net.run(5)
    assert handshake(net, client, server)[0] == 2


def test_the_silent_peers_are_bounded(monkeypatch):
    monkeypatch.setattr(endpoint, "MAX_UNREACHED", 2)
    net = QuicNet()
    client, servers = net.host(9), [net.host(n, host="198.51.100.1") for n in (1, 2, 3)]
    for one in servers:
        client.events.clear()
        net.failure(client, client.dial(one, NOWHERE, timeout_s=1))
    assert [handshake(net, client, one)[0] for one in servers] == [2, 1, 1]


@HELLOS
@pytest.mark.parametrize("limits", [{}, {"retry_at_half_open": 0}], ids=["calm", "with a Retry"])
def test_any_one_datagram_may_be_lost_on_the_smallest_mtu(was_silent, limits):
    for lost in range(12):
        net, numbers = QuicNet(), count()
        client, server = pair(net, was_silent, **limits)
        net.passes = lambda data, *_, numbers=numbers, lost=lost: next(numbers) != lost and len(data) <= 1_200
        assert handshake(net, client, server)[1] < 1


@HELLOS
def test_a_thin_and_lossy_line(was_silent):
    for seed in range(10):
        net = QuicNet(seed, latency_s=0.3, bandwidth_bps=32_000, queue_s=2, loss=0.05)
        handshake(net, *pair(net, was_silent), within_s=30)


def test_the_halves_of_a_hello_may_swap_places():
    net, held = QuicNet(), []
    client, server = net.pair()
    net.passes = lambda *datagram: held.append(datagram)
    dialled = client.dial(server)
    net.passes = lambda *_: True
    for datagram in held[::-1]:
        net.send(*datagram)
    assert net.run(0.05, lambda: dialled in client.live)


def test_a_flood_of_whole_hellos_gets_back_less_than_it_costs_and_keeps_nobody_out():
    net = QuicNet()
    client, server = net.pair()
    liar, sent = EndpointCore(secret(99), alpns=[], limits=QuicLimits(), rng=net.rng), 0
    for n in range(200):
        liar.dial(server.id, ALPN, [server.address], net.now, net.now + 60)
        flight = [(data, SocketAddr(f"10.{n}.0.1", 1)) for data, _ in liar.transmit(net.now)]
        sent += sum(len(data) for data, _ in flight)
        server.core.receive(flight, net.now)
        server.pump()
        net.run(0.002)
    assert server.core.half_open == 8
    assert server.bytes_out < 0.2 * sent
    assert handshake(net, client, server)[1] < 0.1


def test_the_second_datagram_takes_nothing_of_the_rate_of_handshakes():
    net, limits = QuicNet(), QuicLimits(retry_at_half_open=100, max_half_open_per_ip=100)
    client, server = net.host(1), net.host(2, limits=limits, host="198.51.100.1")
    for _ in range(limits.handshake_prefix_burst):
        client.dial(server)
    assert net.run(0.05, lambda: len(client.live) == limits.handshake_prefix_burst)
    assert server.core.counters.rate_limited == 0


@pytest.mark.parametrize("spoil", [lambda share: share[1:], lambda share: b"\xff" * len(share)])
def test_a_malformed_share_ends_only_its_handshake(monkeypatch, spoil):
    def push(self, output, hello):
        hello.key_share = [(rpk.HYBRID, spoil(hello.key_share[0][1]))]
        tls.Context._client_push_hello(self, output, hello)

    net = QuicNet()
    client, server = net.pair()
    with monkeypatch.context() as patch:
        patch.setattr(rpk.RawKeyContext, "_client_push_hello", push)
        assert isinstance(net.failure(client, client.dial(server)), HandshakeFailed)
    assert server.core.counters.library_errors == 0
    handshake(net, client, server)
