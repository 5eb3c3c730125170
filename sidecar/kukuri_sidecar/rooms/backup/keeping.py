"""Puts a finished backup in its place, and keeps or replaces the earlier ones."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from kukuri_sidecar.node.storage.durable import UNFINISHED_BACKUP
from kukuri_sidecar.node.storage.profile import rename_durably
from kukuri_sidecar.notes import Note
from kukuri_sidecar.rooms.backup.earlier import Verdict
from kukuri_sidecar.rooms.backup.summary import mark_of
from kukuri_sidecar.rooms.blobs.ownership import is_plain
from kukuri_sidecar.wire.collection import as_text

KEPT = Note("earlier_backup_kept", "the earlier backup is kept as {}, because {}", "name")
REPLACED = Note(
    "kept_backup_replaced",
    "this backup replaces {}, which was kept when another device wrote to this path",
    "name",
)
KEPT_STEM_CHARS, KEPT_SUFFIX_CHARS = 40, 12  # At 4 bytes each, the name stays within 255 bytes.


class Succession:
    """Judges the backups that a new one at ``path`` follows. Nothing changes before ``install``.

    A copy of what may be another device's backup has ``-shared-`` and a hash of the path's name in its own.
    Only such a copy is ever deleted, and only by a backup of its identity that could have overwritten it.
    """

    def __init__(self, path: Path, judge: Callable[[Path], Verdict], *, overwrite: bool) -> None:
        self.warnings: list[Note] = []
        self.kept_as: str | None = None
        self._path, self._shared = path, f"-shared-{mark_of(path.name)}"
        self._stem, self._suffix = path.stem[:KEPT_STEM_CHARS], path.suffix[:KEPT_SUFFIX_CHARS]
        verdicts = {copy: judge(copy) for copy in self._shared_copies()} if overwrite else {}
        self._own = {copy: verdict.reason for copy, verdict in verdicts.items() if verdict.is_own}
        self._stamp = _stamp(path)
        self._verdict = judge(path) if self._stamp else Verdict()

    def install(self, unfinished: Path) -> None:
        """Give the new backup its name. Raises OSError."""
        path, verdict = self._path, self._verdict
        for copy, reason in self._own.items():
            if reason:  # It loses its mark, or it would go once the emptied profile has grown again.
                rename_durably(copy, kept := self._new_name(is_shared=False), UNFINISHED_BACKUP)
                self._tell(kept, reason)
        if (stamp := _stamp(path)) != self._stamp:
            verdict = (
                Verdict("it has just been written by another job", is_foreign=True) if stamp else Verdict()
            )
        kept = self._new_name(is_shared=verdict.is_foreign)
        try:
            if verdict.reason:
                rename_durably(path, kept, UNFINISHED_BACKUP)
                self._tell(kept, verdict.reason)
            rename_durably(unfinished, path, UNFINISHED_BACKUP)
        finally:
            if kept.exists() and not path.exists():
                kept.rename(path)
        for copy, reason in self._own.items():
            if not reason:
                with suppress(OSError):  # The next backup tries again.
                    copy.unlink()
                    self.warnings.append(REPLACED.of(as_text(copy.name)))

    def _tell(self, kept: Path, reason: str) -> None:
        self.kept_as = self.kept_as or as_text(kept.name)
        self.warnings.append(KEPT.of(name := as_text(kept.name), shown=[name, reason]))

    def _new_name(self, *, is_shared: bool) -> Path:
        mark = f".kept-{time.strftime('%Y-%m-%d')}-{os.urandom(4).hex()}{self._shared * is_shared}"
        return self._path.with_name(self._stem + mark + self._suffix)

    def _shared_copies(self) -> list[Path]:
        name = rf"{re.escape(self._stem)}\.kept-[0-9-]+-[0-9a-f]{{8}}{self._shared}{re.escape(self._suffix)}"
        with suppress(OSError):  # A folder for backups may take files without listing them.
            found = sorted(one for one in self._path.parent.iterdir() if re.fullmatch(name, one.name))
            return list(filter(is_plain, found))
        return []


def _stamp(path: Path) -> tuple[int, int, int] | None:
    """Return what changes when a file is replaced, or None if there is nothing to lose."""
    with suppress(FileNotFoundError):
        if (status := path.stat()).st_size:
            return status.st_ino, status.st_size, status.st_mtime_ns
    return None
