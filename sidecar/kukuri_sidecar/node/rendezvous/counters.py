"""Counters of the search for topic members, over all topics and schemes."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class RendezvousCounters:
    """Rendezvous totals since the node started."""

    # Number of DHT lookups and provider requests; a request sent to all providers counts once.
    lookups: int = 0
    # Number of discovered addresses and endpoint ids that were tried.
    candidates: int = 0
    # Number of peers passed to a topic, after a successful dial or because their endpoint id was found.
    meetings: int = 0
    # Number of times that the DHT or a provider accepted our address or record.
    announces: int = 0
