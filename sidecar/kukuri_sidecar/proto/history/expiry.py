"""Decides when a group's messages expire on one node (docs/reference/expiry.md).

- Without a ruling, nothing changes.
- Our own clock only hides. One wrong clock erases nothing, not even on its own device.
- No device's clock makes another erase what that one's own clock would keep.
- What a node held when a new or shorter period reached it stays for one more period, unless the replaced
  ruling ends it sooner. The ruling's ``since_ms`` is one admin's clock, so it cannot shorten that.
- Nothing is signed or sent, and no tombstone stays. So what was erased by mistake is fetched again.

A *start* is the date of the oldest message that has not expired, or 0 if none has.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from kukuri_sidecar.wire.rulings import Expiry

HOUR_MS = 3_600_000
MAX_TERMS = 8  # Ours. Dropping an earlier term only keeps messages for longer.


class Term(NamedTuple):
    """A period, and when it reached this node, by our clock and by that of our neighbours."""

    hours: int
    since_ms: int
    had_messages: bool
    own_ms: int
    their_ms: int | None = None  # until we have had a neighbour

    def start_ms(self, now_ms: int, reached_ms: int) -> int:
        """Return the start by one clock. A ruling cannot have been made after it has reached us."""
        start_ms = now_ms - self.hours * HOUR_MS
        begun_ms = reached_ms if self.had_messages else min(reached_ms, self.since_ms)
        return start_ms if start_ms >= begun_ms else 0


Terms = tuple[Term, ...]
"""The present period last, and before it the longer ones that it has replaced."""


def followed(terms: Terms, ruling: Expiry | None, between: Sequence[Expiry], now_ms: int, had: bool) -> Terms:
    """Return the terms under a new ruling. ``between`` are all that have come with it, as we were away."""
    if ruling is None:
        return ()
    if not all(one.is_on for one in between):
        terms = ()
    if terms and ruling.since_ms > terms[-1].since_ms:  # Its admin has promised one more period.
        terms = tuple(one for one in terms if one.hours > ruling.hours)
    hours = max([ruling.hours, *(one.hours for one in between)])
    terms = tuple(one._replace(hours=max(one.hours, hours)) for one in terms)
    if not terms or terms[-1].hours > ruling.hours:
        terms += (Term(ruling.hours, ruling.since_ms, had, now_ms),)
    return terms[-MAX_TERMS:]


def dated(terms: Terms, own_ms: int, their_ms: int | None) -> Terms:
    """Give the terms the neighbours' time, and correct a time that a clock which was ahead has given them."""
    return tuple(
        one._replace(
            own_ms=min(one.own_ms, own_ms),
            their_ms=min((at for at in (one.their_ms, their_ms) if at is not None), default=None),
        )
        for one in terms
    )


def agreed_ms(clocks_ms: Sequence[int]) -> int | None:
    """Return the latest time that most of these clocks have reached."""
    return sorted(clocks_ms)[(len(clocks_ms) - 1) // 2] if clocks_ms else None


def hidden_before(terms: Terms, own_ms: int) -> int:
    """Return the start of what we show and serve."""
    return max((one.start_ms(own_ms, one.own_ms) for one in terms), default=0)


def refused_before(terms: Terms, now_ms: int) -> int:
    """Return the start of what we fetch. The further period is only for what we held."""
    return hidden_before(tuple(one._replace(had_messages=False) for one in terms), now_ms)


def erased_before(terms: Terms, own_ms: int, their_ms: int) -> int:
    """Return the start on which our clock and that of most neighbours agree."""
    starts = (
        min(one.start_ms(own_ms, one.own_ms), one.start_ms(their_ms, one.their_ms))
        for one in terms
        if one.their_ms is not None
    )
    return max(starts, default=0)


def erased_alone_before(terms: Terms, own_ms: int, counted_ms: int, ran_ms: int) -> int:
    """Return the start without neighbours, after running for ``ran_ms`` under these terms.

    ``counted_ms`` is the time that we last had reason to believe, plus that for which we have run since.
    """
    if not terms or ran_ms < (period_ms := terms[-1].hours * HOUR_MS):
        return 0
    return min(hidden_before(terms, own_ms), max(0, counted_ms - period_ms))


def is_too_far_behind(hours: int, own_ms: int, clocks_ms: Sequence[int]) -> bool:
    """Return whether a new message would lose half its time. One neighbour may be the wrong one."""
    return len(clocks_ms) > 1 and min(clocks_ms) - own_ms > hours * HOUR_MS // 2


def since_for(old: Expiry | None, hours: int | None, now_ms: int, *, is_empty: bool) -> tuple[int, bool]:
    """Return ``since_ms`` of a new ruling, and whether it shortens the life of existing messages."""
    if old and hours and hours >= old.hours:
        return old.since_ms, False
    return (0, False) if is_empty or not hours else (now_ms, True)
