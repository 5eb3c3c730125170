"""Writes a backup of a profile that this process or another one may be using."""

from __future__ import annotations

import os
import time
from collections.abc import Generator, Iterable, Iterator
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import chain
from pathlib import Path
from typing import BinaryIO, NamedTuple

from kukuri_sidecar.errors import FileExists, StorageError
from kukuri_sidecar.node.backup.archive import MANIFEST, Member, packed
from kukuri_sidecar.node.backup.checks import Findings
from kukuri_sidecar.node.backup.contents import (
    DATABASE,
    FILE_INDEX,
    GROUP_LOG,
    NO_IDENTITY,
    SETTINGS,
    Report,
    deep,
    names_in,
    size_of,
    stored_files,
)
from kukuri_sidecar.node.backup.databases import snapshot
from kukuri_sidecar.node.backup.earlier import reason_to_keep, summary_of
from kukuri_sidecar.node.backup.encryption import MAGIC, PIECE_BYTES, encrypted
from kukuri_sidecar.node.backup.scratch import remove_abandoned, temporary
from kukuri_sidecar.node.blobs.files import refuse_existing, typed_errors
from kukuri_sidecar.node.groups.log_file import without_later_sweeps
from kukuri_sidecar.node.storage.durable import UNFINISHED_BACKUP
from kukuri_sidecar.node.storage.identity import IDENTITY_FILE
from kukuri_sidecar.node.storage.own_databases import refuse_database
from kukuri_sidecar.node.storage.profile import rename_durably, write_private
from kukuri_sidecar.wire.collection import as_text

UNENCRYPTED = "the backup holds private keys and is not encrypted: give a password, or keep the file secret"
HAS_DAMAGE = (
    "the profile is damaged, and so is this backup: keep your earlier ones. Damaged files: {}, such as {!r}"
)
KEPT = "the earlier backup is kept as {}, because {}"
OUTSIDE = "files that the backup lacks, as they are served from their own paths: {}. Back those up too"
KEPT_STEM_CHARS, KEPT_SUFFIX_CHARS = 44, 12  # At 4 bytes each, the name stays within 255 bytes.


class Written(NamedTuple):
    """The size of a backup, and what its owner should know."""

    size: int
    warnings: list[str]
    is_damaged: bool
    kept_as: str | None


def back_up(
    folder: Path, path: Path, password: str | None, report: Report, *, files: bool, overwrite: bool
) -> Written:
    """Write the profile in ``folder`` to ``path``, which appears only when it is complete."""
    with typed_errors("write"), ExitStack() as stack:
        folder, path = deep(folder), deep(path)
        if not (folder.is_dir() and names_in(folder, SETTINGS)):
            raise StorageError("there is no profile in this folder", operation="backup")
        path = _followed(path) if overwrite else path
        _check_target(path, overwrite)
        remove_abandoned(path.parent)
        remove_abandoned(folder)
        unfinished = stack.enter_context(temporary(path.parent))
        # What a password protects must never lie beside the backup in plain, not even for a moment.
        reading = _Reading(folder, folder if password else path.parent, report, files)
        findings = Findings(folder, files, reading.step)
        summary = summary_of(folder, findings)
        with closing(reading.members()) as members:
            chunks = packed(members, summary)
            # No account of the next computer is on an access list that we make.
            write_private(
                unfinished, encrypted(chunks, password) if password else chunks, inherits=bool(password)
            )
        _check_target(path, overwrite)
        reason = reason_to_keep(path, password, summary, findings.remembered, reading.step)
        report(reading.done, reading.done)
        kept_as = _replace(unfinished, path, keeps=bool(reason))
        warnings = [HAS_DAMAGE.format(len(findings.damaged), name) for name in findings.damaged[:1]]
        warnings += [KEPT.format(kept_as, reason)] * bool(kept_as)
        warnings += [UNENCRYPTED] * (not password) + [NO_IDENTITY] * (not (folder / IDENTITY_FILE).exists())
        warnings += [OUTSIDE.format(findings.outside)] * bool(findings.outside)
        return Written(path.stat().st_size, warnings, bool(findings.damaged), kept_as)


def _followed(path: Path) -> Path:
    if not path.is_symlink():
        return path
    with suppress(FileNotFoundError):
        path.stat()  # Unlike realpath, this fails for a loop, and for another user's link in /tmp.
    return deep(Path(os.path.realpath(path)))


def _replace(unfinished: Path, path: Path, *, keeps: bool) -> str | None:
    """Return the earlier backup's new name, if it is kept."""
    mark = f".kept-{time.strftime('%Y-%m-%d')}-{os.urandom(4).hex()}"
    kept = path.with_name(path.stem[:KEPT_STEM_CHARS] + mark + path.suffix[:KEPT_SUFFIX_CHARS])
    try:
        if keeps:
            rename_durably(path, kept, UNFINISHED_BACKUP)
        rename_durably(unfinished, path, UNFINISHED_BACKUP)
    finally:
        if keeps and not path.exists():
            kept.rename(path)
    return as_text(kept.name) if keeps else None


def _check_target(path: Path, overwrite: bool) -> None:
    refuse_database(path)
    if not (overwrite and path.is_file()):
        refuse_existing(path)
        return
    with path.open("rb") as file:
        if (start := file.read(len(MAGIC))) and not start.startswith((MAGIC, MANIFEST.encode())):
            raise FileExists("this file is not a backup, so it is not replaced: choose another path")


class _Reading:
    """Reads the data first and the groups' logs last, so that the logs have the key of every entry."""

    def __init__(self, folder: Path, scratch: Path, report: Report, has_files: bool) -> None:
        self.done = 0
        self.step = partial(self._advance, 0)
        self._folder, self._scratch, self._report, self._has_files = folder, scratch, report, has_files
        self._logs = {name: size_of(folder / name) for name in names_in(folder, GROUP_LOG)}
        self._expected = sum(size_of(folder / name) for name in chain(self._databases(), self._stored()))

    def members(self) -> Generator[Member, None, None]:
        for name in self._databases():
            try:
                with snapshot(self._folder / name, self._scratch, self.step) as (size, chunks):
                    yield Member(name, size, self._counted(chunks))
            except FileNotFoundError:
                if os.path.lexists(self._folder / name):  # Otherwise the topic has been left meanwhile.
                    raise
        for name in self._stored():
            with suppress(FileNotFoundError), (self._folder / name).open("rb") as file:
                yield self._member(name, file)
        for kind in (SETTINGS, GROUP_LOG):
            for name in names_in(self._folder, kind):
                with suppress(FileNotFoundError):
                    data = (self._folder / name).read_bytes()  # Windows cannot replace it while it is open.
                    if kind is GROUP_LOG:
                        data = without_later_sweeps(data, self._logs.get(name, 0))
                    self._advance(len(data))
                    yield Member(name, len(data), [data])

    def _stored(self) -> Iterable[str]:
        return stored_files(self._folder) if self._has_files else ()

    def _databases(self) -> list[str]:
        # The index comes first, as it can catch up with history and state but must not be ahead of them.
        names = names_in(self._folder, FILE_INDEX) * self._has_files + names_in(self._folder, DATABASE)
        # Rows move from an old or a spare file into the main one, so that is read after them.
        return sorted(names, key=lambda name: name.endswith(".sqlite2"))

    def _counted(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        for chunk in chunks:
            self._advance(len(chunk))
            yield chunk

    def _member(self, name: str, file: BinaryIO) -> Member:
        size = os.fstat(file.fileno()).st_size
        return Member(name, size, self._chunks(file, size))

    def _chunks(self, file: BinaryIO, left: int) -> Iterator[bytes]:
        while left:
            if not (chunk := file.read(min(left, PIECE_BYTES))):
                raise StorageError("a stored file has changed meanwhile: try again", operation="backup")
            left -= len(chunk)
            self._advance(len(chunk))
            yield chunk

    def _advance(self, size: int) -> None:
        self.done += size
        self._report(self.done, max(self._expected, self.done + 1))
