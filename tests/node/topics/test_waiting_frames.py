"""Frames kept for a peer while it is dialled, and their limits."""

from __future__ import annotations

import pytest

from kukuri_sidecar.node.topics.waiting_frames import (
    MAX_WAITING_BYTES,
    MAX_WAITING_FRAMES,
    Frame,
    WaitingFrames,
)
from kukuri_sidecar.wire.ids import EndpointId, TopicId

A, B = EndpointId(b"a" * 32), EndpointId(b"b" * 32)


def frame(data: bytes) -> Frame:
    return Frame(TopicId(bytes(32)), data, is_payload=True, is_last=False)


def test_every_peer_gets_its_own_in_order_and_once() -> None:
    waiting = WaitingFrames()
    assert all(waiting.add(peer, frame(data)) for peer, data in [(A, b"1"), (B, b"2"), (A, b"3")])
    assert [one.data for one in waiting.take(A)] == [b"1", b"3"]
    assert list(waiting.take(A)) == []
    assert [one.data for one in waiting.take(B)] == [b"2"]


@pytest.mark.parametrize("count", [MAX_WAITING_FRAMES - 1, MAX_WAITING_FRAMES, MAX_WAITING_FRAMES + 1])
def test_one_peer_has_so_many_frames(count: int) -> None:
    waiting = WaitingFrames()
    kept = [waiting.add(A, frame(b"x")) for _ in range(count)]
    assert sum(kept) == min(count, MAX_WAITING_FRAMES)
    assert waiting.add(B, frame(b"x")), "the others have room of their own"
    assert waiting.fill()["waiting_frames"] == (sum(kept), MAX_WAITING_FRAMES)


@pytest.mark.parametrize(("size", "has_room"), [(-1, True), (0, False), (1, False)])
def test_one_peer_has_so_many_bytes(size: int, has_room: bool) -> None:
    waiting = WaitingFrames()
    waiting.add(A, frame(bytes(MAX_WAITING_BYTES + size)))
    assert waiting.fill()["waiting_bytes"] == (MAX_WAITING_BYTES + size, MAX_WAITING_BYTES)
    assert waiting.add(A, frame(b"x")) is has_room
