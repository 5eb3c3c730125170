"""The enrolled groups whose rows are lost. Their data stays as it is until somebody shows the same key."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from hmac import compare_digest
from pathlib import Path
from typing import NamedTuple

from kukuri_sidecar.assembly.servers.enrolled_marks import Mark
from kukuri_sidecar.assembly.servers.enrolled_register import Entry
from kukuri_sidecar.assembly.servers.enrolled_table import FILES_PART, HISTORY_PART, STATE_PART
from kukuri_sidecar.assembly.servers.kept_rooms import Sizes, is_stored, measure
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.wire.enrolment import Request, hash_key
from kukuri_sidecar.wire.ids import TopicId


class Unclaimed(NamedTuple):
    """One such group. It is not joined, so its sizes do not change."""

    mark: Mark
    sizes: Sizes
    quota_bytes: int  # The one that it gets when it is adopted.

    @property
    def size_bytes(self) -> int:
        """What it takes on the disk."""
        return sum(self.sizes.amounts)

    def is_claimed_by(self, offer: Request) -> bool:
        """The stored log may be too old to tell who is a member, and the right key does no harm."""
        return compare_digest(hash_key(offer.group_id, offer.access_key), self.mark.key_hash)


def find_unclaimed(
    folder: Path, entries: Mapping[TopicId, Entry], quota_of: Callable[[TopicId, int], int]
) -> dict[TopicId, Unclaimed]:
    """Return those that have data. It blocks, and raises StorageError.

    ``quota_of`` gets a group and its former quota, and returns the one in force.
    """
    marks = {one: entry.claim for one, entry in entries.items() if entry.standing == "unclaimed"}
    try:
        sizes = measure(folder)[0] if marks else {}
        return {
            one: Unclaimed(mark, sizes[one], quota_of(one, _former_quota(mark, sizes[one])))
            for one, mark in marks.items()
            if mark and is_stored(folder, one)
        }
    except OSError as exc:
        raise StorageError(f"cannot list the folder: {exc.strerror}", operation="read") from exc


def _former_quota(mark: Mark, sizes: Sizes) -> int:
    """Return a quota that cuts nothing. The mark's may be too low if 0.8.0 has raised it since."""
    history, state, files = sizes.amounts
    stored: int = max(history * HISTORY_PART, state * STATE_PART, files * FILES_PART)
    return max(mark.quota_bytes, stored)
