"""Limits on the past messages that we store for a topic."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

LONGEST_HOURS = 8_760
# Limit on stored messages per topic. Each history request scans them all, which blocks the event loop.
MAX_MESSAGES = 10_000
MAX_BYTES = 64 << 20  # The size is capped because a topic's whole history is held in memory.
MAX_TOMBSTONES = 10_000  # We remember the evicted messages of this many sources.
MAX_HOLES = 16  # Among the evicted numbers of a source, we remember this many ranges that never arrived.
# We fetch messages that are dated this far ahead: clocks may differ by a day, and an hour is slack.
AHEAD_MS = 25 * 3_600_000


class HistoryLimits(Struct, frozen=True):
    """Retention limits for one topic's message history."""

    hours: Annotated[int, Meta(ge=1, le=LONGEST_HOURS)]
    max_messages: Annotated[int, Meta(ge=1, le=MAX_MESSAGES)]
    max_bytes: Annotated[int, Meta(ge=1, le=MAX_BYTES)]


DEFAULT_LIMITS = HistoryLimits(hours=24, max_messages=1_000, max_bytes=4 << 20)
