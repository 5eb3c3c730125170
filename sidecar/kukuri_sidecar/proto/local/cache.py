"""Bounded cache of the nodes on the local network; a per-address limit keeps one sender from filling it."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from msgspec import Struct

from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.local_record import LocalRecord

MAX_PEERS = 64
# Limit on the cached endpoints per source IP address. It exceeds 1 because a machine may run several nodes.
MAX_PER_SENDER = 8


class _CachedRecord(Struct):
    record: LocalRecord
    sender: str
    heard_at: float


class Cache:
    """Holds the latest mDNS record of each endpoint, ordered from least to most recently received."""

    def __init__(self) -> None:
        self._entries: dict[EndpointId, _CachedRecord] = {}

    def __len__(self) -> int:
        return len(self._entries)

    def __iter__(self) -> Iterator[LocalRecord]:
        return (entry.record for entry in self._entries.values())

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return a dict from the name of each resource limit to (current usage, limit)."""
        return {"local_peers": (len(self), MAX_PEERS)}

    def get(self, endpoint_id: EndpointId) -> LocalRecord | None:
        """Return the endpoint's latest mDNS record, or None if the cache has none."""
        entry = self._entries.get(endpoint_id)
        return entry.record if entry else None

    def hear(self, record: LocalRecord, sender: str, now: float) -> bool:
        """Store a record received from the IP ``sender``; return whether the record is new or has changed."""
        old = self._entries.pop(record.endpoint_id, None)
        if old is None:
            self._make_room(sender)
        self._entries[record.endpoint_id] = _CachedRecord(record, sender, now)
        return old is None or old.record != record

    def forget(self, endpoint_id: EndpointId) -> bool:
        """Remove an endpoint's record; return whether the cache contained it."""
        return self._entries.pop(endpoint_id, None) is not None

    def expire(self, life_s: float, now: float) -> list[EndpointId]:
        """Remove and return the endpoints that were silent for ``life_s``."""
        old = [peer for peer, entry in self._entries.items() if now >= entry.heard_at + life_s]
        for peer in old:
            del self._entries[peer]
        return old

    def oldest(self) -> float:
        """Return when the oldest record was received; ``inf`` if the cache is empty."""
        return next((entry.heard_at for entry in self._entries.values()), inf)

    def _make_room(self, sender: str) -> None:
        own = [peer for peer, entry in self._entries.items() if entry.sender == sender]
        if len(own) >= MAX_PER_SENDER:
            del self._entries[own[0]]
        elif len(self._entries) >= MAX_PEERS:
            del self._entries[next(iter(self._entries))]
