"""Delivery times over a lossy bottleneck of 20 Mbit/s and 50 ms, on a virtual clock.

Competing flows share one queue. Everything but key material is deterministic.
"""

from __future__ import annotations

import struct
from math import inf

import pytest

from kits.cases import slow
from kits.named_rows import table
from kits.quic_net import Host, QuicNet
from kukuri_sidecar.proto.quic.congestion import FAST_WINDOW_BYTES, FLOOR_PACKETS, NAME, BandwidthModel
from kukuri_sidecar.proto.quic.limits import MIB, QuicLimits

MESSAGE_BYTES = 512


def bottleneck(*, loss: float = 0.0, queue_s: float = 0.1, seed: int = 1) -> QuicNet:
    net = QuicNet(seed, latency_s=0.025, loss=loss, bandwidth_bps=20e6, queue_s=queue_s)
    net.is_recording = False
    return net


def delivery_times(
    controller: str, *, loss: float, rate: int, seconds: int, seed: int = 1, is_acked_late: bool = False
) -> list[float]:
    """Return the seconds from `send` to arrival of every message, sorted; missing ones count as infinite."""
    net = bottleneck(loss=loss, seed=seed)
    limits = QuicLimits(congestion_control=controller, max_stream_backlog_bytes=16 * MIB)
    client, server = net.host(1, limits=limits), net.host(2, limits=limits, host="198.51.100.1")
    dialled = client.dial(server, timeout_s=20)
    assert net.run(20, lambda: dialled in client.live)
    if is_acked_late:
        for end in (dialled, *server.live):
            end.acknowledge_late()
    up, start, sent, total = dialled.open_uni(), net.now, 0, rate * seconds
    times: list[float] = []
    while len(times) < total and net.now < start + seconds + 5:
        while sent < total and net.now >= start + sent / rate:
            dialled.send(up, struct.pack("!d", net.now) + bytes(MESSAGE_BYTES - 8), is_end=False)
            sent += 1
        client.pump()
        next_message = start + sent / rate if sent < total else inf
        net.run(max(1e-6, min(next_message, net.next_time()) - net.now))
        for data in server.received.values():
            while len(data) >= MESSAGE_BYTES:
                times.append(net.now - struct.unpack("!d", data[:8])[0])
                del data[:MESSAGE_BYTES]
    return sorted(times) + [inf] * (total - len(times))


def rates(*controllers: str, queue_s: float = 0.1, loss: float = 0.0) -> tuple[list[float], float]:
    """Return the Mbit/s of bulk flows over one bottleneck for three seconds, and the share of drops."""
    net = bottleneck(queue_s=queue_s, loss=loss)
    server = net.host(9, host="198.51.100.1")
    flows = []
    for n, controller in enumerate(controllers):
        limits = QuicLimits(congestion_control=controller)
        client = net.host(n + 1, limits=limits, host=f"192.0.2.{n + 1}")
        dialled = client.dial(server, timeout_s=20)
        assert net.run(20, lambda client=client, dialled=dialled: dialled in client.live)
        flows.append((client, dialled, dialled.open_uni()))
    start, packets = net.now, sum(client.core.counters.datagrams_out for client, _, _ in flows)
    while net.now < start + 3:
        for client, dialled, up in flows:
            _fill(client, dialled, up)
        net.run(0.02)
        for data in server.received.values():
            data.clear()
    packets = sum(client.core.counters.datagrams_out for client, _, _ in flows) - packets
    return [dialled.acked(up) * 8 / 3e6 for _, dialled, up in flows], net.up.overflows / packets


def _fill(client: Host, dialled, up: int) -> None:
    free = MIB - dialled.backlog(up)
    if free > 65_536:
        dialled.send(up, bytes(free), is_end=False)
        client.pump()


@pytest.mark.long
@pytest.mark.parametrize("is_acked_late", [False, True])
@pytest.mark.parametrize("seed", [1, *slow(2, 4)])
@pytest.mark.parametrize(
    ("loss", "rate", "limit_s"), [(0.01, 1_000, 0.25), (0.05, 1_000, 0.5), (0.2, 100, 0.5)]
)
def test_messages_arrive_in_time_over_a_lossy_path(
    loss: float, rate: int, limit_s: float, seed: int, is_acked_late: bool
) -> None:
    # A loss in the last round trip waits for a timer; in 5 s those messages are at most the last 1 %.
    times = delivery_times(NAME, loss=loss, rate=rate, seconds=5, seed=seed, is_acked_late=is_acked_late)
    assert times[int(0.99 * len(times))] <= limit_s


@pytest.mark.long
@pytest.mark.parametrize("is_acked_late", [False, True])
def test_most_runs_are_in_time_when_three_packets_in_ten_are_lost(is_acked_late: bool) -> None:
    # About one run in ten is late, so no single seed says much.
    runs = [
        delivery_times(NAME, loss=0.3, rate=100, seconds=5, seed=seed, is_acked_late=is_acked_late)
        for seed in range(1, 21)
    ]
    assert sum(times[int(0.99 * len(times))] > 1.0 for times in runs) <= 4


@pytest.mark.long
def test_chance_is_not_taken_for_an_overrun_in_the_long_run() -> None:
    """With few packets per round trip, three random losses in one round do not indicate a full queue."""
    times = delivery_times(NAME, loss=0.05, rate=1_000, seconds=8)
    assert times[int(0.99 * len(times))] <= 0.5


def test_what_stock_would_do() -> None:
    """Shows why there is an own controller: Reno at 5 % loss."""
    times = delivery_times("reno", loss=0.05, rate=1_000, seconds=3)
    assert times[len(times) // 2] > 0.5


@table(
    "bytes_per_s, lowest_s, is_limited",
    {
        "two busy processes nearby": (40e6, 0.001, True),
        "a long path": (40e6, 0.1, False),
        "a slow line that others fill": (6e6, 0.001, False),
    },
)
def test_pauses_widen_the_window_only_where_the_path_needs_that(bytes_per_s, lowest_s, is_limited) -> None:
    model, now = BandwidthModel(max_datagram_size=1_200), 0.0
    for step in range(200):
        now += (pause_s := 0.05)
        model.bytes_in_flight = model.congestion_window + (size := int(bytes_per_s * pause_s))
        model.on_bytes_acked(size)
        model.on_rtt_measurement(now=now, rtt=lowest_s + 0.14 * (step % 2))
    assert (model.congestion_window <= FAST_WINDOW_BYTES) == is_limited


def test_a_clean_path_is_filled_without_loss() -> None:
    (rate,), dropped = rates(NAME)
    assert rate > 18
    assert dropped == 0


@pytest.mark.long
def test_a_shallow_queue_is_not_overrun() -> None:
    (rate,), dropped = rates(NAME, queue_s=0.02)
    assert rate > 12
    assert dropped < 0.09


@pytest.mark.long
def test_equal_flows_share_a_shallow_queue() -> None:
    """Without an upper limit after a queue overflow, the two flows drop a fifth of all packets."""
    shares, dropped = rates(NAME, NAME, queue_s=0.02)
    assert min(shares) > 0.5 * max(shares)
    assert sum(shares) > 14
    assert dropped < 0.1


def test_chance_loss_costs_little_rate() -> None:
    (rate,), _ = rates(NAME, loss=0.05)
    assert rate > 8  # Reno: below 2


@pytest.mark.long
def test_equal_flows_share() -> None:
    """The first flow may keep twice the rate of the other for a while, because the RTT is not probed."""
    shares, dropped = rates(NAME, NAME)
    assert min(shares) > 0.4 * max(shares)
    assert dropped < 0.05


def test_cubic_keeps_its_share_of_an_ordinary_queue() -> None:
    (ours, cubic), _ = rates(NAME, "cubic")
    assert cubic > 0.5 * ours


def test_after_persistent_congestion_the_old_window_does_not_return():
    def ack(size, now):
        model.bytes_in_flight = model.congestion_window
        model.on_bytes_acked(size)
        model.on_rtt_measurement(now=now, rtt=0.05)

    model = BandwidthModel(max_datagram_size=1_200)
    model.on_rtt_measurement(now=0.0, rtt=0.05)
    for number in range(30):
        ack(400_000, 0.06 * number)
    assert model.congestion_window > 300_000
    model.on_persistent_congestion()
    for number in range(3):
        ack(1_200, 5 + 0.06 * number)
        assert model.congestion_window <= FLOOR_PACKETS * 1_200
