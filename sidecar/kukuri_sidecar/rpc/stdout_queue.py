"""Output queue for stdout. Responses are written ahead of events and are never dropped."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from kukuri_sidecar.rpc.feed import Feed

# Target size of one write, equal to a pipe's capacity on Linux. A response cannot overtake events that are
# already being written, so larger writes would delay responses.
CHUNK_BYTES = 65_536
MAX_ANSWER_BYTES = 8 << 20  # reading from stdin pauses while this many bytes of responses are queued


class StdoutQueue:
    """Merges JSON-RPC responses and events into one stream for stdout.

    ``wrap`` turns a message into a frame. ``wake`` is called when a response has been queued.
    """

    def __init__(self, feed: Feed, wrap: Callable[[bytes], bytes], wake: Callable[[], None]) -> None:
        self._feed = feed
        self._wrap = wrap
        self._wake = wake
        self._answers: deque[bytes] = deque()
        self._answer_bytes = 0

    @property
    def has_room(self) -> bool:
        """Whether the response queue is below its size limit. If not, reading from stdin must pause."""
        return self._answer_bytes < MAX_ANSWER_BYTES

    @property
    def queued_bytes(self) -> int:
        """Total size of the queued responses and events."""
        return self._answer_bytes + self._feed.queued_bytes

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the response queue's (current size, maximum size) in bytes, keyed by the limit's name."""
        return {"answer_bytes": (self._answer_bytes, MAX_ANSWER_BYTES)}

    def answer(self, body: bytes) -> None:
        """Queue an encoded JSON-RPC response for stdout."""
        self._answers.append(body)
        self._answer_bytes += len(body)
        self._wake()

    def take(self) -> bytes:
        """Dequeue frames, responses first, until they total at least CHUNK_BYTES or the queue is empty."""
        out: list[bytes] = []
        size = 0
        while self._answers and size < CHUNK_BYTES:
            body = self._answers.popleft()
            self._answer_bytes -= len(body)
            frame = self._wrap(body)
            size += len(frame)
            out.append(frame)
        while size < CHUNK_BYTES and (event := self._feed.take()) is not None:
            frame = self._wrap(event)
            size += len(frame)
            out.append(frame)
        return b"".join(out)
