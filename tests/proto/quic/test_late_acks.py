"""Delayed acknowledgements between neighbors with little traffic.

Losses, closes and urgent data do not wait.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from kits.quic_net import Host, QuicNet
from kukuri_sidecar.proto.quic.connection import ConnectionCore
from kukuri_sidecar.proto.quic.fast_receive import LONE_PACKETS
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.proto.quic.min_rtt import QUEUE_S, MinRtt

LIMITS = QuicLimits()
LATENCY_S = 0.01


class Talk:
    """Two endpoints with a stream from client to server; with ``agreed`` both delay acknowledgements."""

    def __init__(self, *, agreed: bool = True) -> None:
        self.net = QuicNet(latency_s=LATENCY_S)
        self.client, self.server = self.net.pair()
        self.ours, self.theirs = self.net.connect(self.client, self.server)
        self.up, self.down = self.ours.open_uni(), self.theirs.open_uni()
        self.say()
        self.answer()
        self.net.run(1)
        for end in (self.ours, self.theirs) if agreed else ():
            end.acknowledge_late()
        self.net.sent.clear()

    def _send(self, host: Host, end: ConnectionCore, stream_id: int, *, is_end: bool = False) -> None:
        end.send(stream_id, b"word", is_end=is_end)
        host.pump()

    def say(self, *, is_end: bool = False) -> None:
        self._send(self.client, self.ours, self.up, is_end=is_end)

    def say_in_vain(self) -> None:
        """Send data that gets lost."""
        self.net.passes = lambda *_: False
        self.say()
        self.net.run(0.05)
        self.net.passes = lambda *_: True

    def answer(self) -> None:
        self._send(self.server, self.theirs, self.down)

    def ask_for_ack(self) -> None:
        self.ours.hasten_ack()
        self.say()

    def acked_after_s(self) -> float:
        """Return the seconds from the first datagram until everything was acknowledged."""
        assert self.net.run(2, lambda: not self.ours.is_waiting_for_ack)
        return self.net.now - self.net.sent[0][0]

    def datagrams(self) -> int:
        return len(self.net.sent)


def test_a_lone_packet_is_acknowledged_late() -> None:
    talk = Talk()
    talk.say()
    assert talk.acked_after_s() == pytest.approx(LIMITS.late_ack_s + 2 * LATENCY_S, abs=0.002)
    talk.net.run(1)
    assert talk.datagrams() == 2  # no retransmission


@pytest.mark.parametrize(
    ("size", "delay_s"),
    [(100, LIMITS.lone_ack_s), (1_150, LIMITS.ack_delay_s)],
    ids=["he has said all", "his window may be full"],
)
def test_a_stranger_waits_less_than_he_assumes(size: int, delay_s: float) -> None:
    talk = Talk(agreed=False)
    talk.ours.send(talk.up, bytes(size), is_end=False)
    talk.client.pump()
    assert talk.acked_after_s() == pytest.approx(delay_s + 2 * LATENCY_S, abs=0.002)


def test_the_acknowledgement_travels_with_an_answer() -> None:
    talk = Talk()
    for _ in range(50):
        talk.say()
        talk.net.run(0.06)
        talk.answer()
        talk.net.run(0.06)
    assert talk.datagrams() == 100
    assert talk.ours.backlog(None) == 0


@pytest.mark.parametrize(
    "hasten",
    [lambda talk: talk.say(is_end=True), Talk.ask_for_ack],
    ids=["the end of a stream", "somebody wants to know"],
)
def test_what_somebody_waits_for_is_acknowledged_at_once(hasten: Callable[[Talk], None]) -> None:
    talk = Talk()
    hasten(talk)
    assert talk.acked_after_s() == pytest.approx(2 * LATENCY_S, abs=0.002)


@pytest.mark.parametrize("packets", [LONE_PACKETS, LONE_PACKETS + 1])
def test_many_packets_are_acknowledged_soon(packets: int) -> None:
    talk = Talk()
    for _ in range(packets):
        talk.say()
        talk.net.run(0.001)
    is_late = talk.acked_after_s() > LIMITS.late_ack_s
    assert is_late is (packets <= LONE_PACKETS)


def test_a_loss_is_noticed_with_the_next_packet() -> None:
    talk = Talk()
    talk.say_in_vain()
    talk.say()
    talk.net.run(3 * LATENCY_S + 2 * LIMITS.ack_delay_s)
    assert talk.server.data(talk.up) == b"word" * 3


def test_a_lost_last_packet_is_sent_again() -> None:
    talk = Talk()
    talk.say_in_vain()
    assert talk.net.run(0.4, lambda: talk.server.data(talk.up) == b"word" * 2)


def test_the_round_trip_is_what_the_path_takes() -> None:
    talk = Talk()
    for _ in range(30):
        talk.say()
        talk.net.run(0.5)
        assert talk.ours.peer_ack_delay_s == pytest.approx(LIMITS.late_ack_s, abs=0.002)
    assert talk.ours.rtt_s == pytest.approx(2 * LATENCY_S, abs=0.002)


def test_the_oldest_packet_has_waited_longest() -> None:
    talk = Talk()
    talk.say()
    talk.net.run(0.15)
    talk.say()
    talk.acked_after_s()
    assert talk.ours.peer_ack_delay_s == pytest.approx(LIMITS.late_ack_s, abs=0.002)


def test_a_late_ack_is_not_taken_for_a_queue(monkeypatch) -> None:
    talk, samples = Talk(), []
    monkeypatch.setattr(MinRtt, "sample", lambda _, rtt_s, *__, **___: samples.append(rtt_s))
    talk.say()
    talk.net.run(1)
    assert talk.ours.peer_ack_delay_s > 0.15
    assert max(samples) < 2 * LATENCY_S + QUEUE_S


def test_a_late_ack_does_not_count_as_a_slow_line() -> None:
    net = QuicNet(latency_s=0.01)
    client, server = net.pair()
    dialled, inbound = net.connect(client, server)
    net.run(1)
    for connection in (dialled, inbound):
        connection._quic.acknowledge_late()
    stream = dialled.open_uni()
    for _ in range(2):
        dialled.send(stream, b"x", is_end=False)
        client.pump()
        net.run(1)
    assert dialled._quic._loss._rtt_latest > 0.2
    assert dialled._quic.recent_rtt_s == pytest.approx(0.02, abs=0.005)
