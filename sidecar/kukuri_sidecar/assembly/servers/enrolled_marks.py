"""Empty files whose names say what became of each enrolled group (docs/reference/profile.md). It blocks.

A copy that is laid over the folder replaces files but removes none, so the newest name outlasts it. A name
also takes no block, so it can be written on a disk that is too full for the table.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Literal, NamedTuple, cast

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.durable import sync
from kukuri_sidecar.node.storage.profile import DIRECTORY_MODE, FILE_MODE, with_retries
from kukuri_sidecar.wire.ids import ID_BYTES, TopicId

MARKS_FOLDER = "enrolled-marks"
_NAME = re.compile(
    r"([0-9a-f]{64})\.([1-9][0-9]{0,17})\."
    r"(?:(0|[1-9][0-9]{0,17})\.([0-9a-f]{24})\.enrolled|(deleting|deleted|allowed|own))"
)

Kind = Literal["enrolled", "deleting", "deleted", "allowed", "own"]


class Mark(NamedTuple):
    """Of a group's marks, the one with the highest ``serial`` counts. Only `enrolled` has the last fields."""

    serial: int
    kind: Kind
    quota_bytes: int = 0
    key_hash: str = ""


class Marks:
    """Each method raises StorageError. Names that it does not know stay as they are."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / MARKS_FOLDER

    def read(self, groups: Collection[TopicId] | None = None) -> dict[TopicId, list[Mark]]:
        """Return the marks of these groups or of all, oldest first."""
        wanted, found = {one.hex() for one in groups or ()}, dict[TopicId, list[Mark]]()
        for name in self._names():
            if (groups is None or name[: 2 * ID_BYTES] in wanted) and (match := _NAME.fullmatch(name)):
                kind = cast(Kind, match[5] or "enrolled")
                mark = Mark(int(match[2]), kind, int(match[3] or 0), match[4] or "")
                found.setdefault(TopicId.from_hex(match[1]), []).append(mark)
        return {one: sorted(marks) for one, marks in found.items()}

    def with_bans(self) -> list[TopicId]:
        """Return the groups that have the mark of a ban, which need not be their newest."""
        names = [one for one in self._names() if one.endswith((".deleting", ".deleted"))]
        return [TopicId.from_hex(match[1]) for match in map(_NAME.fullmatch, names) if match]

    def change(self, changes: Sequence[tuple[TopicId, Mark | None, Sequence[Mark]]]) -> None:
        """Give each group a mark or none, in place of the listed ones."""
        with _typed_errors():
            for group_id, new, replaced in changes:
                old = [self._file(group_id, one) for one in replaced if one != new]
                if new:
                    self._make(self._file(group_id, new), old)
                for file in old:
                    with_retries(partial(file.unlink, missing_ok=True))
        with suppress(OSError):  # Not every system flushes a folder, and the names count from now on.
            if changes:
                fd = os.open(self._path, os.O_RDONLY)
                try:
                    sync(fd, MARKS_FOLDER)
                finally:
                    os.close(fd)

    def _make(self, file: Path, old: Sequence[Path]) -> None:
        if old:  # Renaming needs no free inode.
            with suppress(FileNotFoundError):
                with_retries(lambda: old[-1].replace(file))
                return
        if not self._path.exists():
            self._path.mkdir(DIRECTORY_MODE, exist_ok=True)
            give_to_owner(self._path)
        file.touch(FILE_MODE)
        give_to_owner(file)

    def _file(self, group_id: TopicId, mark: Mark) -> Path:
        terms = f"{mark.quota_bytes}.{mark.key_hash}." if mark.kind == "enrolled" else ""
        return self._path / f"{group_id.hex()}.{mark.serial}.{terms}{mark.kind}"

    def _names(self) -> list[str]:
        with _typed_errors(), suppress(FileNotFoundError):
            return os.listdir(self._path)
        return []


def give_to_owner(path: Path) -> None:
    """Let the keeper use what root has made in its folder."""
    if sys.platform != "win32" and os.geteuid() == 0:
        with suppress(OSError):  # Some file systems have no owners.
            owner = path.parent.stat()
            os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)


@contextmanager
def _typed_errors() -> Iterator[None]:
    try:
        yield
    except OSError as exc:
        raise StorageError(f"cannot use {MARKS_FOLDER}: {exc.strerror}", operation="write") from exc
