"""Output queue for stdout with two lanes: first answers, which are never dropped, then the events."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from kukuri_sidecar.rpc.feed import Feed

CHUNK_BYTES = 65_536  # one write: a pipe's capacity on Linux, so that answers soon overtake events
MAX_ANSWER_BYTES = 8 << 20  # while this much waits, stdin is not read


class StdoutQueue:
    """The two lanes. ``wrap`` makes frames; ``wake`` is called when there is something to write."""

    def __init__(self, feed: Feed, wrap: Callable[[bytes], bytes], wake: Callable[[], None]) -> None:
        self._feed = feed
        self._wrap = wrap
        self._wake = wake
        self._answers: deque[bytes] = deque()
        self._answer_bytes = 0

    @property
    def has_room(self) -> bool:
        """Return whether more requests may be read."""
        return self._answer_bytes < MAX_ANSWER_BYTES

    @property
    def has_answers(self) -> bool:
        """Return whether answers wait."""
        return bool(self._answers)

    @property
    def queued_bytes(self) -> int:
        """Total size of the answers and events that wait."""
        return self._answer_bytes + self._feed.queued_bytes

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of the bound: name -> (used, limit)."""
        return {"answer_bytes": (self._answer_bytes, MAX_ANSWER_BYTES)}

    def answer(self, body: bytes) -> None:
        """Queue an answer."""
        self._answers.append(body)
        self._answer_bytes += len(body)
        self._wake()

    def take(self) -> bytes:
        """Return the frames of the next write: slightly more than CHUNK_BYTES, or less if nothing is left."""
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
