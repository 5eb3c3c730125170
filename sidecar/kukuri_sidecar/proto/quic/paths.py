"""Destination addresses of one dial: every candidate at first, then the one that completed the handshake.

aioquic knows a single path and drops server packets from any address that it did not dial. So it gets one
virtual address, which this class maps to the real ones, as iroh's socket layer does for its QUIC stack. An
iroh server answers the first copy of an Initial and ignores the others.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

Address = tuple[str, int]
Datagram = tuple[bytes, Address]

VIRTUAL: Address = ("virtual", 0)
MAX_TRIALS = 8  # alternative addresses that are probed at once, with a ping of 40 bytes each


class DialPaths:
    """Candidate addresses of one dial, in the order in which they were added."""

    __slots__ = ("_bound", "_last_flight", "_trials", "candidates", "is_open", "selected", "tried")

    def __init__(self, candidates: Iterable[Address], bound: int) -> None:
        self._bound = bound
        self._last_flight: Sequence[bytes] = ()
        self._trials: dict[Address, bool] = {}  # alternative address -> whether it was pinged
        self.candidates: list[Address] = []
        self.tried: list[Address] = []
        self.selected: Address | None = None
        self.is_open = False  # the peer probes us too, and may arrive from an address that we do not know
        self.add(candidates)

    def add(self, candidates: Iterable[Address]) -> list[Datagram]:
        """Add new candidates; return copies of the last flight for them.

        Known and failed ones are skipped.
        """
        if self.selected is not None:
            return []
        fresh = [a for a in dict.fromkeys(candidates) if a not in self.tried][: self._bound - len(self.tried)]
        self.candidates += fresh
        self.tried += fresh
        return [(data, address) for address in fresh for data in self._last_flight]

    def drop(self, address: Address) -> bool:
        """Remove a candidate that failed; return whether others are left."""
        if address in self.candidates:
            self.candidates.remove(address)
        return bool(self.candidates)

    def accepts(self, address: Address) -> bool:
        """Return whether a datagram from ``address`` may belong to this dial."""
        known = address == self.selected or address in self.candidates or address in self._trials
        return known or self.is_open

    def try_out(self, addresses: Iterable[Address], *, is_open: bool = False) -> None:
        """Probe for a better path than the selected one: each address gets a ping.

        ``is_open``: the peer probes us as well, perhaps through a NAT that maps another port for us.
        """
        others = [address for address in dict.fromkeys(addresses) if address != self.selected]
        self._trials = dict.fromkeys(others[:MAX_TRIALS], False)
        self.is_open = is_open

    def untold(self) -> list[Address]:
        """Return the addresses that have not been pinged yet, and mark them as pinged."""
        if not self._trials:
            return []
        fresh = [address for address, is_told in self._trials.items() if not is_told]
        self._trials |= dict.fromkeys(fresh, True)
        return fresh

    def move(self, address: Address) -> bool:
        """Switch to ``address``, where the peer has answered, if we probe it; return whether we switched."""
        is_new = self.is_open and address != self.selected and address not in self.candidates
        if not is_new and address not in self._trials:
            return False
        self.select(address)
        return True

    def select(self, address: Address) -> None:
        """Send to ``address`` from now on."""
        if self.selected is not None and self.selected not in self.candidates:
            self.candidates.append(self.selected)  # late packets may still come from there
            del self.candidates[: -self._bound]
        self.selected = address
        self._trials.clear()
        self.is_open = False

    def route(self, flight: Sequence[tuple[bytes, Address]]) -> list[Datagram]:
        """Return the datagrams of ``flight`` with their real destinations."""
        if self.selected is not None:
            selected = self.selected
            return [(data, selected) for data, _ in flight]
        if flight:
            self._last_flight = [data for data, _ in flight]
        return [(data, address) for data, _ in flight for address in self.candidates]
