"""Pacing follows the congestion window, independent of the handshake's RTT and of wake-up intervals."""

from __future__ import annotations

import pytest

from kits.quic_net import QuicNet
from kukuri_sidecar.proto.quic.congestion import BandwidthModel
from kukuri_sidecar.proto.quic.pacing import RATE_GAIN, Pacer
from kukuri_sidecar.proto.quic.send_batcher import BATCH_INTERVAL_S

PACKET_BYTES = 1_200


def test_a_slow_handshake_does_not_slow_down_what_follows() -> None:
    """At 10 MB/s from the start little data is queued, although the handshake's RTT was 100 times longer."""
    net = QuicNet(latency_s=0.02)
    client, server = net.pair()
    dialled, _ = net.connect(client, server)
    net.latency_s = 0.0002
    up, most = dialled.open_uni(), 0
    for _ in range(100):
        dialled.send(up, bytes(20_000), is_end=False)
        client.pump()
        net.run(0.002)
        most = max(most, dialled.backlog(up))
    assert most <= 250_000


@pytest.mark.parametrize("passes_every_s", [0.001, BATCH_INTERVAL_S, 2 * BATCH_INTERVAL_S, 0.04])
def test_who_works_in_beats_sends_as_much_as_who_always_does(passes_every_s: float) -> None:
    pacer = Pacer(BandwidthModel(max_datagram_size=PACKET_BYTES), max_datagram_size=PACKET_BYTES)
    now, window, rtt_s, sent = 1.0, 200 * PACKET_BYTES, 0.02, 0
    pacer.update_rate(window, rtt_s)
    for _ in range(round(1 / passes_every_s)):
        now += passes_every_s
        packets = pacer.packets_now(now)
        pacer.spend(packets)
        assert pacer.next_send_time(now) > now
        sent += packets * PACKET_BYTES
    assert sent == pytest.approx(RATE_GAIN * window / rtt_s, rel=0.1)
