"""Checks a blob's tree, without which no peer accepts the data."""

from __future__ import annotations

from collections.abc import Callable
from typing import BinaryIO

from kukuri_sidecar.wire.bao import PairChecks, pair_offset, walk
from kukuri_sidecar.wire.chaining_values import PAIR_BYTES

_NODES_PER_STEP = 1_024


def is_tree_of(blob_hash: bytes, size: int, file: BinaryIO, start: int, on_step: Callable[[], None]) -> bool:
    """Return whether the pairs from ``start`` on lead to the hash, which proves them without the data."""
    checks = PairChecks(blob_hash)
    for number, (first, cut, end) in enumerate(walk(size, (0,)), 1):
        if cut == end:
            checks.take(first, end)
        else:
            file.seek(start + pair_offset(cut))
            checks.add((first, cut, end), file.read(PAIR_BYTES).ljust(PAIR_BYTES))
        if not number % _NODES_PER_STEP:
            if checks.first_false() is not None:
                return False
            on_step()
    return checks.first_false() is None
