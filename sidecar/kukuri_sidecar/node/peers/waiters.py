"""Lets something other than a topic wait for a peer that is away, such as a download for its provider."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.peers.absences import Absences
from kukuri_sidecar.wire.ids import EndpointId

RENEWED_FOR_S = 86_400.0  # Ours: each failed dial renews it, so it only has to outlast the pause between two.

Wake = Callable[[EndpointId], None]


class Waiters:
    """Keeps an awaited peer nudged, and calls each ``wake`` when it is worth a dial."""

    def __init__(self, absences: Absences, has_topic: Callable[[EndpointId], bool]) -> None:
        self._absences = absences
        self._has_topic = has_topic
        self._wakes: dict[EndpointId, dict[Wake, None]] = {}
        absences.on_news.connect(self.wake)

    def __contains__(self, peer: EndpointId) -> bool:
        return peer in self._wakes

    def __iter__(self) -> Iterator[EndpointId]:
        return iter(self._wakes)

    def add(self, peer: EndpointId, wake: Wake, error: SidecarError) -> None:
        """Wait until ``remove``. Call this after each dial that has found nobody."""
        self._wakes.setdefault(peer, {})[wake] = None
        self._absences.wait_for(peer, error, may_call=False)
        nudges = self._absences.nudges
        # A topic gives up on an address after some days, but a waiter decides that itself.
        for address in nudges.addresses_of(peer):
            nudges.start(address, peer, RENEWED_FOR_S)

    def remove(self, peer: EndpointId, wake: Wake) -> None:
        """Stop waiting. The nudges end unless somebody else waits."""
        if wake not in (wakes := self._wakes.get(peer, {})):
            return
        del wakes[wake]
        if wakes:
            return
        del self._wakes[peer]
        nudges = self._absences.nudges
        # Unlike ``stop``, this lets the answers of the next absence count as news again.
        for address in () if self._has_topic(peer) else nudges.addresses_of(peer):
            nudges.stop_at(address)

    def wake(self, peer: EndpointId) -> None:
        """Tell those who wait for the peer that it has shown up."""
        for wake in list(self._wakes.get(peer, ())):
            wake(peer)
