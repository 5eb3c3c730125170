"""A hostile WebSocket peer; the tests of the relays cover normal operation."""

from __future__ import annotations

import pytest

from kukuri_sidecar.net.websocket import LEAST_FRAME_BYTES, MAX_SMALL_FRAMES, WebSocket, WebSocketEnded

HELLO, PING = b"\x82\x05hello", b"\x89\x00"


class Line:
    """Returns data prepared by the test, then the end of the stream."""

    def __init__(self, *reads: bytes) -> None:
        self.reads = list(reads)
        self.written = b""

    async def read(self) -> bytes:
        return self.reads.pop(0) if self.reads else b""

    async def write(self, data: bytes) -> None:
        self.written += data

    def socket(self) -> WebSocket:
        return WebSocket(self.read, self.write, is_client=True, max_message_bytes=1_000)


@pytest.mark.anyio
@pytest.mark.parametrize("end", [b"\x88\x02\x03\xe8", b"\xff\xff"], ids=["goodbye", "nonsense"])
async def test_nothing_is_read_behind_the_end(end: bytes) -> None:
    """Further data would stay in memory, as much as the peer sends."""
    line = Line(HELLO + end, b"more", b"and more")
    socket = line.socket()
    assert await socket.receive() == [b"hello"]
    for _ in range(2):
        with pytest.raises(WebSocketEnded):
            await socket.receive()
    assert line.reads == [b"more", b"and more"]


@pytest.mark.anyio
@pytest.mark.parametrize("more", [-1, 0, 1])
async def test_small_frames_are_few(more: int) -> None:
    most = 68
    assert most == MAX_SMALL_FRAMES + most * len(PING) // LEAST_FRAME_BYTES
    line = Line(PING * (most + more), HELLO)
    if more > 0:
        with pytest.raises(WebSocketEnded, match="flood"):
            await line.socket().receive()
    else:
        assert await line.socket().receive() == [b"hello"]
        assert len(line.written) == (most + more) * 6  # masked
