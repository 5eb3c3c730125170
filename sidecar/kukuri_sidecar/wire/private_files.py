"""The ticket and the size of a file that is encrypted for two people (docs/wire/blobs.md#private-files)."""

from __future__ import annotations

import re
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.room_files import MAX_TICKET_CHARS, tickets_in

PREFIX = "private."  # The blob's ticket follows, so a search for tickets finds it.
KEY_BYTES = 32
HEADER_BYTES, TAG_BYTES = 24, 17  # of libsodium's secretstream
PIECE_BYTES = 64 << 10

_HEAD = rf"{re.escape(PREFIX)}([0-9a-f]{{64}})([0-9a-f]{{64}})\."
_TICKET = re.compile(rf"{_HEAD}(blob[a-z2-7]{{1,{MAX_TICKET_CHARS}}})".encode())
_KEYED = re.compile(f"{_HEAD}blob".encode())


class Lock(NamedTuple):
    """A file's key, and the person for whom it was added."""

    key: bytes
    person: bytes


def encode_private_ticket(lock: Lock, ticket: str) -> str:
    """Return the ticket of a private file, given that of its blob."""
    return f"{PREFIX}{lock.key.hex()}{lock.person.hex()}.{ticket}"


def split_ticket(text: str) -> tuple[Lock | None, str]:
    """Return the lock of a private file's ticket, and the ticket of the blob. Raises DecodeError."""
    if not text.startswith(PREFIX):
        return None, text
    if (head := re.match(_HEAD, text)) is None:
        raise DecodeError("blob_ticket", len(PREFIX), "cut short or altered: copy all of it")
    return Lock(bytes.fromhex(head[1]), bytes.fromhex(head[2])), text[head.end() :]


def has_key(payload: bytes) -> bool:
    """Return whether a payload has the key of a private file, even in a ticket whose end is cut off."""
    return _KEYED.search(payload) is not None


def private_names_in(payload: bytes) -> frozenset[bytes]:
    """Return which of ``tickets_in`` are those of private files."""
    return frozenset(locks_in(payload))


def locks_in(payload: bytes) -> dict[bytes, Lock]:
    """Return the locks of the private files in a payload, by the files' names."""
    return {
        name: Lock(bytes.fromhex(found[1].decode()), bytes.fromhex(found[2].decode()))
        for found in _TICKET.finditer(payload)
        for name in list(tickets_in(found[3]))[:1]
    }


def encrypted_size(size: int) -> int:
    """Return the size of a private file's blob. Its last piece is never full."""
    return HEADER_BYTES + size + TAG_BYTES * (size // PIECE_BYTES + 1)


def plain_size(size: int) -> int:
    """Reverse ``encrypted_size``."""
    pieces = (size - HEADER_BYTES) // (PIECE_BYTES + TAG_BYTES) + 1
    return max(0, size - HEADER_BYTES - TAG_BYTES * pieces)
