"""Neighbor requests that wait for an answer, with their deadlines."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

from kukuri_sidecar.wire.ids import EndpointId

STALL_S = 0.2  # a deadline noticed later than this means that our process stalled, not that the peer is late


@dataclass(slots=True)
class Request:
    """A Neighbor message that waits for its answer."""

    deadline: float
    is_choice: bool  # we chose the peer for a free slot; it was not named by a ForwardJoin
    is_stretched: bool = False  # the deadline was extended once, after our process stalled


class Requests(dict[EndpointId, Request]):
    """Pending requests, the oldest first. ``timeout_s`` is the extension after a stall of our process."""

    __slots__ = ("_timeout_s",)

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s

    def due(self) -> float:
        """Return the earliest deadline, ``inf`` without requests."""
        return min((request.deadline for request in self.values()), default=inf)

    def expired(self, now: float) -> list[EndpointId]:
        """Return the peers whose answer is late.

        After a stall of our process extend the deadline once instead.
        """
        late = []
        for peer, request in self.items():
            if now >= request.deadline + STALL_S and not request.is_stretched:
                request.is_stretched = True
                request.deadline = now + self._timeout_s
            elif now >= request.deadline:
                late.append(peer)
        return late
