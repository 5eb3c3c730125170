"""Writes a backup of a profile that this process or another one may be using."""

from __future__ import annotations

import os
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from itertools import chain
from pathlib import Path
from typing import BinaryIO, NamedTuple

from kukuri_sidecar.errors import FileExists, InvalidParams, StorageError
from kukuri_sidecar.node.storage.format import require_known_format
from kukuri_sidecar.node.storage.identity import IDENTITY_FILE
from kukuri_sidecar.node.storage.own_databases import refuse_database
from kukuri_sidecar.node.storage.profile import write_private
from kukuri_sidecar.node.storage.sealed_table import converted, opened_key
from kukuri_sidecar.node.storage.sealing import fitting_key, unseal
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.notes import Note
from kukuri_sidecar.rooms.backup.archive import MANIFEST, Member, Summary, packed
from kukuri_sidecar.rooms.backup.checks import Findings
from kukuri_sidecar.rooms.backup.contents import (
    DATABASE,
    ENROLLED,
    FILE_INDEX,
    GROUP_LOG,
    NO_IDENTITY,
    SETTINGS,
    Report,
    Unreadable,
    blaming,
    deep,
    names_in,
    size_if_known,
    stored_files,
)
from kukuri_sidecar.rooms.backup.databases import Content, snapshot
from kukuri_sidecar.rooms.backup.earlier import Comparison
from kukuri_sidecar.rooms.backup.encryption import MAGIC, PIECE_BYTES, encrypted, require_typable
from kukuri_sidecar.rooms.backup.keeping import Succession
from kukuri_sidecar.rooms.backup.scratch import remove_abandoned, temporary
from kukuri_sidecar.rooms.backup.summary import summary_of
from kukuri_sidecar.rooms.blobs.files import refuse_existing, typed_errors
from kukuri_sidecar.rooms.groups.log_file import without_later_sweeps

UNENCRYPTED = Note(
    "backup_unencrypted",
    "the backup holds private keys and is not encrypted: give a password, or keep the file secret",
)
IS_SEALED = "the profile is sealed, so its backup needs a password"
WOULD_LEAK = (
    "a backup holds private keys, so it needs a password: give one, or set `unencrypted` to write it in plain"
)
HAS_DAMAGE = Note(
    "profile_damaged",
    "the profile is damaged, and so is this backup: keep your earlier ones. Damaged files: {}, such as {!r}",
    "count",
    "name",
)
UNREADABLE = Note(
    "backup_lacks_unreadable",
    "files that the backup lacks, as they cannot be read: {}, such as {}. Keep your earlier backups",
    "count",
)
OUTSIDE = Note(
    "backup_lacks_outside",
    "files that the backup lacks, as they are served from their own paths: {}. Back those up too",
    "count",
)
NAMED_FILES = 10  # A warning names so many of them.


class Written(NamedTuple):
    """The size of a backup, and what its owner should know."""

    size: int
    warnings: list[Note]
    is_damaged: bool
    kept_as: str | None


def back_up(
    folder: Path,
    path: Path,
    password: str | None,
    report: Report,
    *,
    files: bool,
    overwrite: bool,
    unencrypted: bool = False,
    running_id: str | None = None,
    storage_key: bytes | None = None,
    check_secret: bool = True,
) -> Written:
    """Write the profile in ``folder`` to ``path``, which appears only when it is complete.

    ``running_id`` is the endpoint id of the profile's node, which the folder lacks if the host has the key.
    Without a password it raises InvalidParams, unless ``unencrypted`` is set and the profile is not sealed.
    """
    if password and check_secret:
        require_typable(password)
    with typed_errors("write"), ExitStack() as stack:
        folder, path = deep(folder), deep(path)
        _check_profile(folder)
        key = fitting_key(folder, storage_key)
        path = _followed(path) if overwrite else path
        _check_target(path, overwrite)
        if not password and (key or not unencrypted):
            reason = IS_SEALED if key else WOULD_LEAK
            raise InvalidParams(reason, path="password", reason=reason)
        password = password or None
        remove_abandoned(path.parent)
        remove_abandoned(folder)
        unfinished = stack.enter_context(temporary(path.parent))
        # What a password protects must never lie beside the backup in plain, not even for a moment.
        scratch = folder if password else path.parent
        reading = _Reading(folder, scratch, report, files, key)
        findings = Findings(folder, files, reading.step, key)
        summarise = partial(summary_of, folder, findings, running_id)
        summary = _write(unfinished, password, reading, findings.unreadable, summarise)
        if fitting_key(folder, storage_key) != key:
            raise StorageError("the profile has been sealed meanwhile: try again", operation="backup")
        comparison = Comparison(summary, findings, password, scratch, reading.step)
        succession = Succession(path, comparison.judge, overwrite=overwrite)
        _check_target(path, overwrite)
        report(reading.done, reading.done)
        succession.install(unfinished)
        warnings = [HAS_DAMAGE.of(len(findings.damaged), name) for name in findings.damaged[:1]]
        if lacking := [f"{name!r} ({reason})" for name, reason in sorted(findings.unreadable.items())]:
            warnings.append(UNREADABLE.of(len(lacking), shown=[len(lacking), lacking[:NAMED_FILES]]))
        warnings += succession.warnings + [UNENCRYPTED] * (not password)
        warnings += [NO_IDENTITY] * (not os.path.lexists(folder / IDENTITY_FILE))
        warnings += [OUTSIDE.of(findings.outside)] * bool(findings.outside)
        return Written(path.stat().st_size, warnings, bool(summary.damaged), succession.kept_as)


def _write(
    path: Path,
    password: str | None,
    reading: _Reading,
    unreadable: dict[str, str],
    summarise: Callable[[], Summary],
) -> Summary:
    """Begin anew if a further file proves unreadable, as the archive has already promised it."""
    while True:
        known, summary = len(unreadable), summarise()
        try:
            with closing(reading.members(unreadable)) as members:
                chunks = packed(members, summary)
                # No account of the next computer is on an access list that we make.
                write_private(
                    path, encrypted(chunks, password) if password else chunks, inherits=bool(password)
                )
        except Unreadable as exc:
            unreadable[exc.name] = exc.reason
        if len(unreadable) == known:
            return summary
        path.unlink()


def _check_profile(folder: Path) -> None:
    try:
        is_profile = folder.is_dir() and names_in(folder, SETTINGS)
    except OSError as exc:
        text = f"cannot read the profile's folder: {exc.strerror}. Back it up as the user who owns it"
        raise StorageError(text, operation="backup") from exc
    require_known_format(folder)  # A backup would leave out the files that this version does not know.
    if not is_profile:
        raise StorageError("there is no profile in this folder", operation="backup")


def _followed(path: Path) -> Path:
    if not path.is_symlink():
        return path
    with suppress(FileNotFoundError):
        path.stat()  # Unlike realpath, this fails for a loop, and for another user's link in /tmp.
    return deep(Path(os.path.realpath(path)))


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

    def __init__(
        self, folder: Path, scratch: Path, report: Report, has_files: bool, key: bytes | None
    ) -> None:
        self._storage_key = key
        self.done = 0
        self.step = partial(self._advance, 0)
        self._folder, self._scratch, self._report, self._has_files = folder, scratch, report, has_files
        self._logs = {name: size_if_known(folder / name) for name in names_in(folder, GROUP_LOG)}
        self._expected = sum(
            size_if_known(folder / name) for name in chain(self._databases(), self._stored({}))
        )

    def members(self, unreadable: dict[str, str]) -> Generator[Member, None, None]:
        """Yield all but the ``unreadable`` files. A further one raises Unreadable, also from its chunks."""
        for read, names in (
            (self._database, self._databases),
            (self._file, partial(self._stored, unreadable)),
            (self._small, partial(names_in, self._folder, SETTINGS)),
            (self._small, partial(names_in, self._folder, GROUP_LOG)),
            (self._enrolled, partial(names_in, self._folder, ENROLLED)),  # It must name every log.
        ):
            for name in names():
                if name not in unreadable:
                    # A file that is gone has been removed meanwhile, or its topic has been left.
                    with suppress(FileNotFoundError), blaming(name), read(name) as (size, chunks):
                        yield Member(name, size, self._counted(name, chunks))

    @contextmanager
    def _database(self, name: str) -> Iterator[Content]:
        try:
            with snapshot(self._folder / name, self._scratch, self.step) as content:
                yield content
        except FileNotFoundError as exc:
            if os.path.lexists(self._folder / name):
                raise Unreadable(name, exc) from exc
            raise

    @contextmanager
    def _enrolled(self, name: str) -> Iterator[Content]:
        with self._database(name) as (size, chunks):
            if self._storage_key:
                try:
                    table = converted(b"".join(chunks), self._storage_key, opened_key)
                except sqlite3.Error as exc:
                    raise Unreadable(name, OSError(0, str(exc))) from exc
                size, chunks = len(table), [table]
            yield size, chunks

    @contextmanager
    def _file(self, name: str) -> Iterator[Content]:
        with (self._folder / name).open("rb") as file:
            size = os.fstat(file.fileno()).st_size
            yield size, _chunks(file, size)

    @contextmanager
    def _small(self, name: str) -> Iterator[Content]:
        data = (self._folder / name).read_bytes()  # Windows cannot replace it while it is open.
        data = unseal(self._storage_key, name, data)
        if GROUP_LOG.fullmatch(name):
            data = without_later_sweeps(data, self._logs.get(name, 0))
        yield len(data), [data]

    def _stored(self, unreadable: dict[str, str]) -> Iterable[str]:
        return stored_files(self._folder, unreadable) if self._has_files else ()

    def _databases(self) -> list[str]:
        # The index comes first, as it can catch up with history and state but must not be ahead of them.
        names = names_in(self._folder, FILE_INDEX) * self._has_files + names_in(self._folder, DATABASE)
        # Rows move from an old or a spare file into the main one, so that is read after them.
        return sorted(names, key=lambda name: name.endswith(".sqlite2"))

    def _counted(self, name: str, chunks: Iterable[bytes]) -> Iterator[bytes]:
        rest = iter(chunks)
        while True:
            with blaming(name):
                if (chunk := next(rest, None)) is None:
                    return
            self._advance(len(chunk))
            yield chunk

    def _advance(self, size: int) -> None:
        self.done += size
        self._report(self.done, max(self._expected, self.done + 1))


def _chunks(file: BinaryIO, left: int) -> Iterator[bytes]:
    while left:
        if not (chunk := file.read(min(left, PIECE_BYTES))):
            raise StorageError("a stored file has changed meanwhile: try again", operation="backup")
        left -= len(chunk)
        yield chunk
