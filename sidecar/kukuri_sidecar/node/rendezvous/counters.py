"""Counters of the search for topic members, over all topics and schemes."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class RendezvousCounters:
    """Counters since the start."""

    lookups: int = 0  # DHT lookups, or questions to all providers at once
    candidates: int = 0  # candidates that were tried
    meetings: int = 0  # candidates passed to the topic, because they answered or were named by id
    announces: int = 0  # times that the DHT or a provider accepted our address or record
