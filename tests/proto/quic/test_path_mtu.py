"""The datagram size grows when the path allows it, and shrinks when it no longer does."""

from __future__ import annotations

from statistics import mode

import pytest

from kits.quic_net import Host, QuicNet
from kukuri_sidecar.proto.quic.limits import MIB
from kukuri_sidecar.proto.quic.path_mtu import PROBE_SIZES, PathMtu


def transfer(net: QuicNet, client: Host, server: Host, dialled, size: int) -> int:
    """Send ``size`` bytes; return the usual size of a datagram in the last quarter."""
    up = dialled.open_uni()
    dialled.send(up, bytes(size), is_end=True)
    client.pump()
    assert net.run(60, lambda: len(server.data(up)) == size)
    sizes = [len(data) for _, source, _, data in net.sent if source == client.address]
    return mode(sizes[-len(sizes) // 4 :])


@pytest.mark.parametrize(
    ("takes", "used"), [(1_500, 1_452), (1_452, 1_452), (1_451, 1_372), (1_300, 1_252), (1_251, 1_200)]
)
def test_a_transfer_finds_the_largest_size_that_arrives(takes: int, used: int) -> None:
    net = QuicNet(latency_s=0.005)
    net.passes = lambda data, _source, _target: len(data) <= takes
    client, server = net.pair(max_stream_backlog_bytes=2 * MIB)
    dialled, _ = net.connect(client, server)
    assert transfer(net, client, server, dialled, MIB) == used
    assert dialled._quic._loss._cc._loss == 0


def test_a_path_that_swallows_large_datagrams_later_gets_small_ones() -> None:
    net = QuicNet(latency_s=0.005)
    client, server = net.pair(max_stream_backlog_bytes=2 * MIB)
    dialled, _ = net.connect(client, server)
    assert transfer(net, client, server, dialled, MIB) == 1_452
    net.passes = lambda data, _source, _target: len(data) <= 1_300
    assert transfer(net, client, server, dialled, MIB) <= 1_252


def test_small_packets_that_still_arrive_do_not_hide_a_smaller_mtu():
    net = QuicNet(latency_s=0.005)
    client, server = net.pair(max_stream_backlog_bytes=2 * MIB)
    dialled, _ = net.connect(client, server)
    assert transfer(net, client, server, dialled, MIB) == 1_452
    net.passes = lambda data, _source, _target: len(data) <= 1_392
    up = dialled.open_uni()
    for _ in range(40):
        dialled.send(up, bytes(3_000), is_end=False)
        client.pump()
        net.run(0.025)
    assert net.run(1, lambda: len(server.data(up)) == 40 * 3_000)
    assert transfer(net, client, server, dialled, MIB) == 1_372


def test_a_random_loss_of_a_confirmation_is_undone():
    mtu = PathMtu(1_200, 1_452)
    mtu.probed(mtu.next_probe(), arrived=True)
    mtu.suspect(1, now=0.0)
    mtu.probed(mtu.next_probe(), arrived=False)
    assert mtu.size == 1_200
    mtu.probed(mtu.next_probe(), arrived=True)
    mtu.suspect(2, now=0.9)
    assert (mtu.size, mtu.next_probe()) == (1_452, None)


def test_small_messages_try_nothing() -> None:
    net = QuicNet(latency_s=0.005)
    client, server = net.pair()
    dialled, _ = net.connect(client, server)
    up = dialled.open_uni()
    for _ in range(100):
        dialled.send(up, bytes(500), is_end=False)
        client.pump()
        net.run(0.01)
    assert max(len(data) for *_, data in net.sent) == 1_200  # the size used in the handshake


def test_each_size_is_tried_once_and_one_at_a_time() -> None:
    mtu = PathMtu(1_200, 1_452)
    for size in PROBE_SIZES:
        assert (mtu.next_probe(), mtu.next_probe()) == (size, None)
        mtu.probed(size, arrived=False)
    assert mtu.next_probe() is None
    assert mtu.size == 1_200


def test_an_answer_from_before_a_doubt_changes_nothing() -> None:
    mtu = PathMtu(1_200, 1_452)
    assert mtu.next_probe() == 1_452
    mtu.doubt()
    mtu.probed(1_452, arrived=True)
    assert (mtu.size, mtu.next_probe()) == (1_200, None)


@pytest.mark.parametrize(
    ("largest", "first"), [(1_451, 1_372), (1_452, 1_452), (1_453, 1_452), (1_200, None)]
)
def test_nothing_above_the_bound_is_tried(largest: int, first: int | None) -> None:
    assert PathMtu(1_200, largest).next_probe() == first
