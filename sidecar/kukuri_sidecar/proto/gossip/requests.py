"""Neighbor requests that wait for an answer, with their deadlines."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

from kukuri_sidecar.wire.ids import EndpointId

# If a timer fires this much too late, we assume that our process stalled and do not blame the peer.
STALL_S = 0.2


@dataclass(slots=True)
class Request:
    """A Neighbor message that waits for its answer."""

    deadline: float
    # True if we chose the peer ourselves, False if we are reacting to a message such as a ForwardJoin.
    is_choice: bool
    is_stretched: bool = False  # True once the deadline has been extended because our process stalled.


class Requests(dict[EndpointId, Request]):
    """Pending Neighbor requests by peer, oldest first.

    If our process stalls past a deadline, the request gets another ``timeout_s`` seconds.
    """

    __slots__ = ("_timeout_s",)

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s

    def due(self) -> float:
        """Return the earliest deadline, ``inf`` without requests."""
        return min((request.deadline for request in self.values()), default=inf)

    def expired(self, now: float) -> list[EndpointId]:
        """Return the peers whose request has timed out.

        A deadline that passed while our process was stalled is extended instead, once per request.
        """
        late = []
        for peer, request in self.items():
            if now >= request.deadline + STALL_S and not request.is_stretched:
                request.is_stretched = True
                request.deadline = now + self._timeout_s
            elif now >= request.deadline:
                late.append(peer)
        return late
