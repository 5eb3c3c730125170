"""Checks a neighbour's answer against our request by numbers."""

from __future__ import annotations

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.history import HistoryPage, HistoryRequest, position_at, position_of


class Fetch:
    """Validates the responses to one request for a topic's past messages.

    Timestamps are compared with the requested time range, not with our clock. Clock skew therefore cannot
    invalidate an honest response.
    """

    def __init__(self, request: HistoryRequest, access: TopicAccess) -> None:
        self._access = access
        self.request = request
        self.is_done = False
        self._before = position_at(request.until_ms + 1)
        self._count = 0
        self._size_bytes = 0

    def check(self, page: HistoryPage) -> list[tuple[Envelope, bytes]]:
        """Return (parsed envelope, raw bytes) for each message. Raises DecodeError if any is invalid."""
        checked = [(self._check(content), content) for content in page.contents]
        return [one for one in checked if not self._access.objection(one[0])]

    def _check(self, content: bytes) -> Envelope:
        request = self.request
        self._count += 1
        self._size_bytes += len(content)
        if self._count > request.max_messages or self._size_bytes > request.max_bytes:
            raise DecodeError("history", 0, "more than was requested")
        envelope = parse_envelope(content)
        if envelope is None or envelope.seq == 0 or len(content) > request.max_envelope_bytes:
            raise DecodeError("history", 0, "not a message of this topic")
        position = position_of(envelope)
        if not request.after < position < self._before:
            raise DecodeError("history", 0, "out of order, or outside the requested time")
        if not (self._access.objection(envelope) or self._access.admit(envelope)):
            raise DecodeError("history", 0, "bad signature")
        self._before = position
        return envelope
