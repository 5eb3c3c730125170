"""aioquic serves only the streams in its queue, so a stream that has left it must return with any work."""

from __future__ import annotations

from typing import Any

import pytest

from kits.quic_net import QuicNet
from kukuri_sidecar.proto.quic.events import StreamData, StreamReset
from kukuri_sidecar.proto.quic.limits import QuicLimits


class Idle:
    """A connection with one stream that is known at both ends and in neither queue."""

    def __init__(self, has_fast_paths: bool) -> None:
        self.net = QuicNet()
        self.client, self.server = self.net.pair(has_fast_paths=has_fast_paths)
        self.dialled, self.inbound = self.net.connect(self.client, self.server)
        self.stream = self.dialled.open_uni()
        self.dialled.send(self.stream, b"a", is_end=False)
        self.settle()

    def settle(self) -> None:
        self.client.pump()
        self.net.run(1)
        for end in (self.dialled, self.inbound):
            end.hasten_ack()  # aioquic sends the PING, and drops idle streams from its queue.
        self.pump(1)
        assert not self.dialled._quic._streams_queue
        assert not self.inbound._quic._streams_queue

    def pump(self, seconds: float) -> None:
        self.client.pump()
        self.server.pump()
        self.net.run(seconds)


@pytest.fixture(params=[True, False], ids=["fast paths", "aioquic"])
def idle(request: Any) -> Idle:
    return Idle(request.param)


def test_data_leaves_and_its_stream_leaves_the_queue(idle: Idle) -> None:
    idle.dialled.send(idle.stream, b"b", is_end=False)
    idle.pump(1)
    assert idle.server.data(idle.stream) == b"ab"
    assert not idle.dialled._quic._streams_queue


def test_lost_data_leaves_again(idle: Idle) -> None:
    idle.net.loss = 1
    idle.dialled.send(idle.stream, b"b", is_end=False)
    idle.pump(0)
    idle.net.loss = 0
    idle.pump(1)
    assert idle.server.data(idle.stream) == b"ab"


def test_a_timeout_sends_the_data_twice(idle: Idle) -> None:
    """So the loss of one probe does not cost another, longer timeout."""
    idle.net.loss = 1
    idle.dialled.send(idle.stream, b"b", is_end=False)
    idle.pump(0)
    lost: list[bytes] = []
    idle.net.loss, idle.net.passes = 0, lambda data, *_: bool(lost) or bool(lost.append(data))
    assert idle.net.run(1, lambda: idle.server.data(idle.stream) == b"ab")
    assert (len(lost), idle.dialled._quic._loss._pto_count) == (1, 1)


def test_a_reset_leaves(idle: Idle) -> None:
    idle.dialled.reset(idle.stream, 7)
    idle.pump(1)
    assert len(idle.server.of(StreamReset)) == 1


def test_credit_leaves_when_the_reader_catches_up(idle: Idle) -> None:
    window = QuicLimits().stream_window_bytes
    idle.server.is_stalled = True
    idle.dialled.send(idle.stream, bytes(window - 1), is_end=False)
    idle.settle()
    idle.inbound.consume(idle.stream, window)
    idle.pump(1)
    assert idle.dialled._quic._streams[idle.stream].max_stream_data_remote == 2 * window


def test_a_stream_is_announced_after_it_was_idle(idle: Idle) -> None:
    stream = idle.dialled.open_bi()
    idle.settle()
    idle.dialled._quic.announce(stream)
    idle.dialled._touch()
    idle.pump(1)
    assert idle.server.of(StreamData)[-1].stream_id == stream


@pytest.mark.parametrize(("before", "after"), [(0, 0), (0, 5_000), (3_000, 1)])
def test_a_stream_is_freed_when_its_end_is_acknowledged(idle: Idle, before: int, after: int) -> None:
    """The end is acknowledged alone, as the first packet of a batch, or as the last."""
    other = idle.dialled.open_uni()
    idle.settle()
    for stream, size in ((other, before), (idle.stream, 1), (other, after)):
        idle.dialled.send(stream, bytes(size), is_end=stream == idle.stream)
        idle.client.pump()
    idle.pump(1)
    assert idle.stream not in idle.dialled._quic._streams
