"""Metrics about the search for topic members, summed over all topics."""

from __future__ import annotations

from msgspec import Struct


class RendezvousCounters(Struct):
    """Counts the searches for topic members, and their results, since the node started."""

    # Number of searches for topic members. Each DHT lookup counts once, and so does each poll of the custom
    # discovery providers.
    lookups: int = 0
    # Number of discovered addresses and endpoint ids that were tried.
    candidates: int = 0
    # Number of possible topic members that we found, either by dialling an address or by learning an endpoint
    # id.
    meetings: int = 0
    # Number of times that the DHT or a custom discovery provider accepted our announcement for a topic.
    announces: int = 0
