"""Spreads the files of a large message or value over several references (docs/wire/room-files.md).

Each part looks like the reference of an entry, so keepers hold its files in the same way.
"""

from __future__ import annotations

from collections.abc import Mapping

from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.room_files import ENTRY, MAX_NAMES, MESSAGE

PARTS = 128  # Together they hold more tickets than fit into the largest message.
_ENTRY_BYTES = 17  # of an entry's anchor


def prefix_of(anchor: bytes) -> bytes:
    """Return the anchor of a part, without its last byte."""
    return anchor if anchor[:1] == ENTRY else ENTRY + content_hash(anchor)[:_ENTRY_BYTES]


def whole_of(anchor: bytes, position: bytes) -> bytes:
    """Return the anchor of the message or entry that a reference belongs to."""
    if anchor[:-1] == prefix_of(message := MESSAGE + position[TIME_BYTES:]):
        return message
    return anchor[:_ENTRY_BYTES] if anchor[:1] == ENTRY else anchor


def split(
    anchor: bytes, tickets: Mapping[bytes, str | None], key: bytes
) -> dict[bytes, dict[bytes, str | None]]:
    """Return the parts by their anchors; none if one reference holds all files.

    All members have the same ``key``, so a file stays in its part while the value changes.
    """
    parts: dict[int, dict[bytes, str | None]] = {}
    for name, ticket in tickets.items() if len(tickets) > MAX_NAMES else ():
        first = content_hash(key + name)[0]
        numbers = ((first + step) % PARTS for step in range(PARTS))
        free = next(number for number in numbers if len(parts.get(number, ())) < MAX_NAMES)
        parts.setdefault(free, {})[name] = ticket
    return {prefix_of(anchor) + bytes([number]): part for number, part in parts.items()}
