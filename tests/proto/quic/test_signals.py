"""Signals overtake stream data, are replaced or dropped while they wait, and are never sent twice."""

from __future__ import annotations

from functools import partial
from itertools import count
from math import inf

import pytest
from aioquic.tls import Epoch

from kits.named_rows import table
from kits.quic_flows import transfer
from kits.quic_net import QuicNet
from kukuri_sidecar.proto.quic.congestion import NAME
from kukuri_sidecar.proto.quic.connection import MAX_NOTE_BYTES
from kukuri_sidecar.proto.quic.events import NoteReceived
from kukuri_sidecar.proto.quic.full_packets import SMALL_BYTES
from kukuri_sidecar.proto.quic.headroom import ADDED_BYTES, LIVE_S, MOST_GAIN, live_window
from kukuri_sidecar.proto.quic.signal_queue import MAX_WAITING, OVERHEAD_BYTES, PROBE_S, SignalQueue
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.signals import MAX_REPEAT_BYTES

STALE_S = 0.2
both_paths = pytest.mark.parametrize("has_fast_paths", [True, False])


class Pair:
    """A connection on which the server signals, as only a server keeps former paths."""

    def __init__(self, bandwidth_bps=inf, **limits):
        self.net = QuicNet(latency_s=0.02, bandwidth_bps=bandwidth_bps)
        self.listener, self.sender = self.net.pair(**limits)
        self.dialled, self.connection = self.net.connect(self.listener, self.sender)
        self.net.run(1)
        self._numbers = count()

    @property
    def heard(self):
        return [int.from_bytes(event.data[:4]) for event in self.listener.of(NoteReceived)]

    def signal(self, size_bytes=40, slot=None, stale_s=STALE_S):
        number = next(self._numbers)
        data = number.to_bytes(4).ljust(size_bytes)
        is_taken = self.connection.send_signal(slot or number, data, self.net.now + stale_s)
        self.sender.pump()
        return is_taken

    def play(self, seconds, size_bytes=40, per_s=50):
        for _ in range(round(seconds * per_s)):
            self.signal(size_bytes)
            self.net.run(1 / per_s)

    def upload(self, size_bytes):
        stream = self.connection.open_uni()
        self.connection.send(stream, bytes(size_bytes), is_end=False)
        self.sender.pump()
        return stream

    def move(self):
        """Give the listener another port, as its router might."""
        del self.net.hosts[(old := self.listener.address)]
        self.listener.address = SocketAddr(old.host, old.port + 100)
        self.net.hosts[self.listener.address] = self.listener
        self.dialled.ping(self.net.now)
        self.listener.pump()


@table(
    "now, room_bytes, largest_bytes, taken, left",
    {
        "both fit": (0, 30 + 2 * OVERHEAD_BYTES, 20, [20, 10], 0),
        "the second waits": (0, 29 + 2 * OVERHEAD_BYTES, 20, [20], 1),
        "a small one does not overtake": (0, 10 + OVERHEAD_BYTES, 20, [], 2),
        "the first is too old": (1, 1_000, 20, [10], 0),
        "the path has become too narrow for the first": (0, 1_000, 19, [10], 0),
    },
)
def test_which_signals_leave(now, room_bytes, largest_bytes, taken, left):
    queue = SignalQueue()
    queue.put("a", bytes(20), 1)
    queue.put("b", bytes(10), 2)
    assert [len(data) for data in queue.take(now, room_bytes, largest_bytes)] == taken
    assert len(queue.waiting) == left


@pytest.mark.parametrize("more", [0, 1])
def test_a_full_queue_drops_its_first(more):
    queue = SignalQueue()
    for number in range(MAX_WAITING + more):
        queue.put(number, bytes([number]), 1)
    assert queue.take(0, inf, 1) == [bytes([number]) for number in range(more, MAX_WAITING + more)]


@both_paths
def test_a_burst_of_all_sizes_arrives_in_order(has_fast_paths):
    pair = Pair(has_fast_paths=has_fast_paths)
    pair.dialled.send(pair.dialled.open_uni(), b"awaits an ACK", is_end=False)
    pair.listener.pump()
    pair.net.run(0.021)
    sizes = [4, MAX_REPEAT_BYTES, 63, 64, MAX_NOTE_BYTES, 600, 600]
    for number, size in enumerate(sizes):
        assert pair.connection.send_signal(number, bytes(size), inf)
    pair.sender.pump()
    pair.net.run(1)
    assert [len(event.data) for event in pair.listener.of(NoteReceived)] == sizes
    assert max(len(data) for *_, data in pair.net.sent) <= pair.sender.limits.max_datagram_bytes
    assert not pair.dialled.is_waiting_for_ack


@both_paths
def test_behind_a_full_window_only_the_newest_of_a_slot_and_no_old_one_leaves(has_fast_paths):
    pair = Pair(has_fast_paths=has_fast_paths)
    for _ in range(50):
        pair.signal(1_000, stale_s=0.01)
    for _ in range(10):
        pair.signal(slot="cursor")
    pair.net.run(1)
    *first, last = pair.heard
    assert first == list(range(len(first)))
    assert (0 < len(first) < 20, last) == (True, 59)


@both_paths
def test_lost_signals_are_not_repeated_and_free_the_window(has_fast_paths):
    pair = Pair(has_fast_paths=has_fast_paths)
    pair.net.loss = 0.2
    pair.play(10, size_bytes=300)
    pair.net.loss = 0
    pair.net.run(2)
    assert pair.heard == sorted(set(pair.heard))
    assert 0.7 < len(pair.heard) / 500 < 0.9
    assert pair.connection.sendable_bytes() == pair.connection.congestion_window_bytes


@both_paths
def test_signals_pass_key_updates(has_fast_paths):
    pair = Pair(has_fast_paths=has_fast_paths, key_update_packets=30)
    pair.dialled._rekey_at = inf  # The side that begins an update drops the packets on their way to it.
    phases = set()
    for _ in range(10):
        pair.play(0.3)
        phases.add(pair.dialled._quic._cryptos[Epoch.ONE_RTT].key_phase)
    pair.net.run(1)
    assert (pair.heard, phases) == (list(range(150)), {0, 1})


def test_signals_follow_a_peer_to_its_new_address():
    pair = Pair()
    pair.move()
    pair.net.run(0.021)
    pair.play(1)
    pair.net.run(1)
    assert sorted(pair.heard) == list(range(50))


def test_signals_flow_soon_after_an_outage():
    pair = Pair()
    pair.play(1, size_bytes=300)
    pair.net.loss = 1
    pair.play(9, size_bytes=300)
    pair.net.loss = 0
    pair.listener.events.clear()
    pair.play(1, size_bytes=300)
    assert 500 - 50 * STALE_S <= pair.heard[0] < 500 + 50 * PROBE_S
    assert pair.heard[-1] > 545


@pytest.mark.parametrize(("frame_bytes", "taken"), [(None, []), (0, []), (100, [40])])
def test_a_peer_gets_no_larger_frames_than_it_takes(frame_bytes, taken):
    pair = Pair()
    pair.connection._quic._remote_max_datagram_frame_size = frame_bytes
    assert [size for size in (40, 100) if pair.signal(size)] == taken
    pair.net.run(1)
    assert len(pair.heard) == len(taken)


def test_a_narrow_path_refuses_large_signals_and_carries_small_ones():
    pair = Pair()
    pair.net.down.mtu_bytes = SMALL_BYTES
    pair.play(5, size_bytes=1_000)
    assert not pair.signal(1_000)
    assert pair.signal(400)
    pair.net.run(0.1)
    assert len(pair.heard) == 1


def test_a_closed_connection_takes_no_signal():
    pair = Pair()
    pair.connection.close(0, "")
    assert not pair.signal()


def test_a_stream_that_waits_for_credit_holds_up_no_signal():
    pair = Pair(stream_window_bytes=4_000)
    pair.listener.is_stalled = True
    pair.upload(100_000)
    pair.play(5, size_bytes=500)
    pair.net.run(1)
    assert pair.heard == list(range(250))


def test_signals_that_fill_the_line_let_a_stream_pass():
    pair = Pair(bandwidth_bps=256e3)
    pair.play(2, size_bytes=1_000, per_s=100)
    stream = pair.upload(20_000)
    pair.play(15, size_bytes=1_000, per_s=100)
    assert len(pair.listener.data(stream)) == 20_000


def test_streams_on_the_slow_path_yield_only_while_signals_flow():
    """A server that has seen its peer move leaves its streams to aioquic."""
    pair = Pair(bandwidth_bps=128e3)
    pair.net.down.buffer_s = 2
    pair.move()
    pair.net.run(1)
    pair.upload(500_000)

    def mean_queue_s(pass_time):
        total_s = 0.0
        for _ in range(40):
            pass_time(0.1)
            total_s += pair.net.down.queued_s(pair.net.now)
        return total_s / 40

    pair.play(5, per_s=10)
    live_s = mean_queue_s(partial(pair.play, per_s=10))
    pair.net.run(LIVE_S + 2)
    assert live_s < 0.7 * mean_queue_s(pair.net.run)


@table(
    "window_bytes, rtt_s, is_busy, expected",
    {
        "no queue, no limit": (inf, 0.1, True, inf),
        "the first queue": (inf, 0.2, True, 7_500 + ADDED_BYTES),
        "the queue stays": (4_000, 0.2, True, 3_000 + ADDED_BYTES),
        "the queue of another connection": (4_000, 0.2, False, 4_000),
        "the queue has gone": (4_000, 0.01, False, 4_000 * MOST_GAIN + ADDED_BYTES),
        "the congestion window is reached": (10_000, 0.1, True, inf),
    },
)
def test_the_live_window_follows_the_queue(window_bytes, rtt_s, is_busy, expected):
    assert live_window(window_bytes, 10_000, rtt_s=rtt_s, allowed_s=0.1, is_busy=is_busy) == expected


@pytest.mark.rest
def test_the_signals_of_one_connection_make_all_yield():
    got = transfer(1e6, 0.05, 0.1, 15, flows=(NAME,) * 5, is_live=True)
    assert got.used > 0.9
    assert got.queue_s < 0.075
    assert got.sent_ratio < 1.18


@pytest.mark.long
@pytest.mark.parametrize(
    ("way", "least"),
    [({"jitter_s": 0.1}, 0.65), ({"loss": 0.05}, 0.65), ({"flows": (NAME, "cubic"), "apart_s": 5}, 0.5)],
)
def test_streams_keep_most_of_their_share_if_the_queue_is_not_theirs(way, least):
    live, alone = (
        transfer(1e6, 0.04, 0.3, 30, is_live=is_live, **way).shares[0] for is_live in (True, False)
    )
    assert live > least * alone
