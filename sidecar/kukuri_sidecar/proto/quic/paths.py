"""Dials all candidate addresses of a peer at once, and keeps the address that completes the handshake.

Each handshake packet goes to every candidate, so the peer may receive the same Initial several times. That is
harmless: iroh answers only the first copy.

An aioquic client drops packets from any address but the one it dialled. We therefore give aioquic a single
placeholder address and translate it to the real addresses here, as iroh does.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

Address = tuple[str, int]
Datagram = tuple[bytes, Address]

VIRTUAL: Address = ("virtual", 0)
MAX_TRIALS = 8  # Limit on the alternative addresses that are pinged at once.
# Ours: most addresses never answer, so most pings only knock, with 40 bytes. A peer may not answer
# a knock, so some rounds are padded anyway.
PADDED_EVERY, PADDED_PAUSE_S = 9, 0.25


class DialPaths:
    """Candidate addresses of one dial, in the order in which they were added."""

    __slots__ = (
        "_answered_at",
        "_bound",
        "_last_flight",
        "_rounds",
        "_trials",
        "candidates",
        "is_open",
        "padded",
        "selected",
        "tried",
    )

    def __init__(self, candidates: Iterable[Address], bound: int) -> None:
        self._bound = bound
        self._last_flight: Sequence[bytes] = ()
        # Key: an alternative address of the peer. Value: True once we have pinged it.
        self._trials: dict[Address, bool] = {}
        self.padded: set[Address] = set()  # Those of them whose next ping is a full-size one.
        self._answered_at: dict[Address, float] = {}
        self._rounds = 0
        self.candidates: list[Address] = []
        self.tried: list[Address] = []
        self.selected: Address | None = None
        self.is_open = False  # If True, we accept packets from any address. Hole punching needs this.
        self.add(candidates)

    def add(self, candidates: Iterable[Address]) -> list[Datagram]:
        """Add candidate addresses, and return copies of the latest handshake datagrams to send to them.

        Addresses that this dial has already tried are skipped.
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
        """Schedule a ping to each of ``addresses``, to find an alternative to the current path.

        With ``is_open``, packets from any address are accepted, because during hole punching the peer's NAT
        may use a port that we do not know.
        """
        others = [address for address in dict.fromkeys(addresses) if address != self.selected]
        self._trials = dict.fromkeys(others[:MAX_TRIALS], False)
        self.padded = set(self._trials if self._rounds % PADDED_EVERY == 0 else ())
        self._rounds += bool(self._trials)
        self.is_open = is_open

    def take_pings(self) -> list[Address]:
        """Return the addresses that have not been pinged yet, and mark them as pinged."""
        if not self._trials:
            return []
        fresh = [address for address, is_pinged in self._trials.items() if not is_pinged]
        self._trials |= dict.fromkeys(fresh, True)
        return fresh

    def is_sought(self, address: Address) -> bool:
        """Return whether we are probing ``address``. During hole punching, any new address qualifies."""
        is_new = self.is_open and address != self.selected and address not in self.candidates
        return is_new or address in self._trials

    def answered(self, address: Address, now: float) -> None:
        """Schedule a padded ping to an address from which a packet has come."""
        recent = {one: at for one, at in self._answered_at.items() if now < at + PADDED_PAUSE_S}
        if address not in recent and len(recent) < MAX_TRIALS and len(self._trials) < 2 * MAX_TRIALS:
            self._answered_at = recent | {address: now}
            self.padded.add(address)
            self._trials[address] = False

    def select(self, address: Address) -> None:
        """Send to ``address`` from now on."""
        if self.selected is not None and self.selected not in self.candidates:
            self.candidates.append(self.selected)  # Keep accepting late packets from the old address.
            del self.candidates[: -self._bound]
        self.selected = address
        self._trials.clear()
        self.is_open = False

    def route(self, flight: Sequence[tuple[bytes, Address]]) -> list[Datagram]:
        """Address each datagram to the selected path, or to every candidate if none is selected yet."""
        if self.selected is not None:
            selected = self.selected
            return [(data, selected) for data, _ in flight]
        if flight:
            self._last_flight = [data for data, _ in flight]
        return [(data, address) for data, _ in flight for address in self.candidates]
