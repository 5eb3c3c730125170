"""Estimates how many entries our DHT traffic takes in a router's connection table."""

from __future__ import annotations

from collections import OrderedDict

from kukuri_sidecar.wire.addr import SocketAddr

# Linux keeps a UDP flow for BRIEF_S after its last datagram. It keeps it for STREAM_S if the flow has had a
# reply and is still in use STREAM_AFTER_S after it began.
BRIEF_S, STREAM_S, STREAM_AFTER_S = 30.0, 120.0, 2.0
COUNTED_FLOWS = 2_048  # Ours: far above any budget, so counting further would change nothing.


class Flows:
    """The addresses that we have lately queried."""

    __slots__ = ("_brief", "_streams")

    def __init__(self) -> None:
        # Both are ordered by expiry. The values are (expires at, began at, has had a reply).
        self._brief: OrderedDict[SocketAddr, tuple[float, float, bool]] = OrderedDict()
        self._streams: OrderedDict[SocketAddr, tuple[float, float, bool]] = OrderedDict()

    def count(self, now: float) -> int:
        """Return the number of entries that the router still has."""
        for flows in (self._brief, self._streams):
            while flows and next(iter(flows.values()))[0] <= now:
                flows.popitem(last=False)
        return len(self._brief) + len(self._streams)

    def sent(self, to: SocketAddr, now: float) -> None:
        """Note a query."""
        is_full = self.count(now) >= COUNTED_FLOWS
        known = self._brief.pop(to, None) or self._streams.pop(to, None)
        if is_full and not known:
            return
        _, began_at, has_reply = known or (now, now, False)
        if has_reply and now > began_at + STREAM_AFTER_S:
            self._streams[to] = now + STREAM_S, began_at, True
        else:
            self._brief[to] = now + BRIEF_S, began_at, has_reply

    def received(self, sender: SocketAddr) -> None:
        """Note a datagram, which counts as a reply if we have queried its sender."""
        if known := self._brief.get(sender):
            self._brief[sender] = known[0], known[1], True
