"""Tells the store's files from those that an application keeps in a folder of the same name. This blocks."""

from __future__ import annotations

import re
from pathlib import Path

from kukuri_sidecar.rooms.blobs.files import hash_of
from kukuri_sidecar.wire.bao import GROUP_CHUNKS, PairChecks, pair_offset
from kukuri_sidecar.wire.chaining_values import PAIR_BYTES
from kukuri_sidecar.wire.ids import BlobHash

BLOB_NAME = re.compile(r"[0-9a-f]{64}\.(json|data|tree)")
SCRATCH_NAME = re.compile(r"[0-9a-f]{16}\.new")
PARTIAL_NAME = re.compile(r"[0-9a-f]{48}\.[0-9a-f]{12}\.part(\.tree)?")


def is_plain(file: Path) -> bool:
    """Return whether this is a regular file, as the store makes neither links nor folders."""
    return not file.is_symlink() and file.is_file()


def fits_its_name(file: Path) -> bool:
    """Return whether a ``<hash>.data`` or ``<hash>.tree`` holds the data or the tree of that hash."""
    blob_hash = BlobHash.from_hex(file.stem)
    if file.suffix == ".data":
        return hash_of(file) == blob_hash
    pairs, rest = divmod(file.stat().st_size, PAIR_BYTES)
    if rest or not pairs:
        return not rest  # The tree of a single group is empty.
    cut, checks = GROUP_CHUNKS << (pairs.bit_length() - 1), PairChecks(blob_hash)
    with file.open("rb") as tree:
        tree.seek(pair_offset(cut))
        checks.add((0, cut, (pairs + 1) * GROUP_CHUNKS), tree.read(PAIR_BYTES))
    return checks.first_false() is None
