"""Neighbor requests that wait for an answer, with their deadlines."""

from __future__ import annotations

from math import inf

from msgspec import Struct

from kukuri_sidecar.wire.ids import EndpointId

# If a request's timer is late by at least this many seconds, our own process has stalled. We then give the
# peer more time to answer.
STALL_S = 0.2


class Request(Struct):
    """A Neighbor message that waits for its answer."""

    deadline: float
    # True if we chose the peer ourselves, False if we are reacting to a message such as a ForwardJoin.
    is_choice: bool
    is_stretched: bool = False  # True once the deadline has been extended because our process stalled.


class Requests(dict[EndpointId, Request]):
    """Pending Neighbor requests by peer, oldest first.

    If our own process stalls past a request's deadline, the answer may be waiting unread. We then give the
    request another ``timeout_s`` seconds.
    """

    __slots__ = ("_timeout_s",)

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s

    def due(self) -> float:
        """Return the earliest deadline, ``inf`` without requests."""
        return min((request.deadline for request in self.values()), default=inf)

    def expired(self, now: float) -> list[EndpointId]:
        """Return the peers that have not answered our Neighbor request in time.

        If our own process stalled, the answer may be waiting unread. The request then gets one more timeout
        period and is not reported yet.
        """
        late = []
        for peer, request in self.items():
            if now >= request.deadline + STALL_S and not request.is_stretched:
                request.is_stretched = True
                request.deadline = now + self._timeout_s
            elif now >= request.deadline:
                late.append(peer)
        return late
