"""Remembers what each place may still serve of our address record, also after we have stopped using it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from kukuri_sidecar.node.discovery.provider import Disclosure
from kukuri_sidecar.wire.endpoint_info import EndpointData

MAX_LISTED = 32  # Ours: the addresses of four records.


class Place(NamedTuple):
    """A sink, and for pkarr the URL of one relay."""

    sink: str
    server: str = ""


class PublicRecord(NamedTuple):
    """What a place has been sent. It expires ``kept_s`` after ``sent_ms``, or at an unknown time."""

    data: EndpointData
    sent_ms: int
    visible_to: str
    kept_s: float | None


def places_of(sink: str, disclosure: Disclosure) -> list[Place]:
    """Return the places to which a sink writes."""
    return [Place(sink, server) for server in disclosure.servers or ("",)]


class PublicRecords:
    """Only a confirmed write replaces a record. After any other, the place may have either version."""

    def __init__(self) -> None:
        self._records: dict[Place, PublicRecord] = {}

    def sent(
        self, sink: str, disclosure: Disclosure, data: EndpointData, now_ms: int, *, is_stored: bool
    ) -> None:
        """Note a write. Empty ``data`` is a withdrawal."""
        earlier = dict(self.readable(now_ms))
        for place in places_of(sink, disclosure):
            is_confirmed = is_stored and place.server not in disclosure.failed
            old = None if is_confirmed else earlier.get(place)
            if data.addresses or data.relay_urls:
                both = _merged(old.data, data) if old else data
                earlier[place] = PublicRecord(both, now_ms, disclosure.visible_to, disclosure.kept_s)
            elif is_confirmed:
                earlier.pop(place, None)
        self._records = earlier

    def readable(self, now_ms: int) -> Iterator[tuple[Place, PublicRecord]]:
        """Yield the records that have not expired."""
        for place, record in self._records.items():
            if record.kept_s is None or now_ms < record.sent_ms + 1000 * record.kept_s:
                yield place, record


def _merged(old: EndpointData, new: EndpointData) -> EndpointData:
    """The newest come first, and the lists are cut, so that failures in many networks do not add up."""
    addresses = tuple(dict.fromkeys((*new.addresses, *old.addresses)))
    relay_urls = tuple(dict.fromkeys((*new.relay_urls, *old.relay_urls)))
    return EndpointData(addresses[:MAX_LISTED], relay_urls[:MAX_LISTED])
