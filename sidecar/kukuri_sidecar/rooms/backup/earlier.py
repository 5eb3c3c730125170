"""Decides whether an earlier backup may hold something that the profile has lost."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from kukuri_sidecar.errors import BackupDamaged, BackupTooNew, DiskFull, WrongPassword
from kukuri_sidecar.node.storage.identity import IDENTITY_FILE
from kukuri_sidecar.node.storage.profile import write_private
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.rooms.backup.amounts import MARK_CHARS, Amount, Tally
from kukuri_sidecar.rooms.backup.archive import SMALL_BYTES, Member, Summary, unpacked
from kukuri_sidecar.rooms.backup.checks import Findings, endpoint_in
from kukuri_sidecar.rooms.backup.contents import DATABASE, INDEX_NAME
from kukuri_sidecar.rooms.backup.databases import open_copy
from kukuri_sidecar.rooms.backup.encryption import MAGIC, decrypted
from kukuri_sidecar.rooms.backup.scratch import temporary
from kukuri_sidecar.rooms.backup.summary import blames_index, judge_index_again, summary
from kukuri_sidecar.rooms.blobs.files import require_space

# Ours: a state of a few short values halves in everyday use. Its loss still shows in the number of keys.
NOTICED_VALUE_BYTES = 1_024


class Verdict(NamedTuple):
    """What is to become of an earlier backup."""

    reason: str | None = None  # Why it must be kept.
    is_foreign: bool = False  # It may be another device's, and only that one can compare with it.
    is_own: bool = False  # It is known to be of this identity.


class Comparison:
    """Compares earlier backups with the new one. ``scratch`` may take their databases in plain."""

    def __init__(
        self,
        now: Summary,
        findings: Findings,
        password: str | None,
        scratch: Path,
        on_step: Callable[[], None],
    ) -> None:
        self._now, self._has_files = now, findings.has_files
        self._wanted = {*now.topics, *(topic[:MARK_CHARS] for topic in findings.remembered)}
        self._password, self._scratch, self._on_step = password, scratch, on_step

    def judge(self, path: Path) -> Verdict:
        """Compare with the backup at ``path``. Damage that it shares does not count."""
        now = self._now
        try:
            before = self._read(path)
        except WrongPassword:
            return Verdict("it is encrypted differently", is_foreign=True)
        except (BackupDamaged, BackupTooNew):
            return Verdict("it is damaged or of a newer version")
        except (OSError, DiskFull, sqlite3.Error):
            return Verdict("it cannot be read, or there is no room to unpack it for a comparison")
        if not self._is_other(before):
            is_own = bool(now.endpoint_id or (now.host_id and before.host_id))
            return Verdict(self._loss(before), is_own=is_own)
        if now.endpoint_id is None and before.endpoint_id and now.damaged:  # The key itself may be damaged.
            return Verdict("the profile is damaged")
        return Verdict("it is of another identity", is_foreign=True)

    def _is_other(self, before: Summary) -> bool:
        now = self._now
        if now.endpoint_id or before.endpoint_id:
            return now.endpoint_id != before.endpoint_id
        if now.host_id and before.host_id:
            return now.host_id != before.host_id
        # Where the host has the key and no node runs, only the topics tell one profile from another.
        return bool(before.topics) and before.topics.keys().isdisjoint(now.topics)

    def _loss(self, before: Summary) -> str | None:
        now = self._now
        if not set(now.damaged) <= set(before.damaged):
            return "the profile is damaged"
        if not set(now.repairs) <= set(before.repairs):
            return "the profile has been repaired, and may have lost data"
        if not set(before.lists) <= set(now.lists) or any(
            kinds & ~now.topics.get(topic, 0)
            for topic, kinds in before.topics.items()
            if topic in self._wanted
        ):
            return "it has files that the profile lacks"
        had, has = before.amounts or {}, now.amounts or {}
        if not self._has_files and any(one.files for one in had.values()):
            return "it has the stored files, and the new one was made without them"
        # A topic that was left for good has taken its data along.
        had = {
            topic: one for topic, one in had.items() if topic in self._wanted or topic not in before.topics
        }
        for topic, one in had.items():
            if _is_halved(one.keys, has.get(topic, Amount()).keys):
                return "half or more of a topic's state is gone"
            if _is_halved(one.messages, has.get(topic, Amount()).messages):
                return "half or more of a history that was to be kept forever is gone"
        # These two also shrink in everyday use, so among many topics some would halve every day.
        had_bytes, has_bytes = (sum(one.value_bytes for one in side.values()) for side in (had, has))
        if _is_halved(had_bytes, has_bytes) and had_bytes >= NOTICED_VALUE_BYTES:
            return "half or more of the state has been deleted"
        if _is_halved(*(sum(one.files for one in side.values()) for side in (had, has))):
            return "half or more of the stored files are gone"
        return None

    def _read(self, path: Path) -> Summary:
        with path.open("rb") as file:
            is_encrypted = file.read(len(MAGIC)) == MAGIC
            file.seek(0)
            found, members = unpacked(decrypted(file, self._password if is_encrypted else None))
            if found and not found.may_be_cut and (found.amounts is not None or self._is_other(found)):
                return found
            return self._measured(found, members)

    def _measured(self, found: Summary | None, members: Iterator[Member]) -> Summary:
        """Count what a backup has not recorded: 0.4.0 wrote no amounts, and 0.3.0 no summary at all."""
        identity, names, tally = b"", [], Tally()
        for name, size, content in members:
            chunks = self._stepped(iter(content))
            if "/" in name:
                tally.add_stored(name, partial(b"".join, chunks))
            elif size:
                names.append(name)
            if name == IDENTITY_FILE and size <= SMALL_BYTES:
                identity = b"".join(chunks)
            elif DATABASE.fullmatch(name) or (name == INDEX_NAME and found and blames_index(found)):
                require_space(self._scratch, 2 * size)  # The node needs room too.
                with temporary(self._scratch) as copy:
                    write_private(copy, (), "copy")  # Its content needs no flush.
                    with copy.open("r+b") as file:
                        file.writelines(chunks)
                    if name == INDEX_NAME and found:
                        judge_index_again(found, copy)
                    else:
                        _count(name, copy, tally)
            for _ in chunks:
                pass
        seen = summary(endpoint_in(identity), names)
        found = found or seen
        found.topics, found.amounts = seen.topics | found.topics, tally.amounts()
        return found

    def _stepped(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        for chunk in chunks:
            self._on_step()
            yield chunk


def _count(name: str, copy: Path, tally: Tally) -> None:
    with open_copy(copy) as sql:
        if sql:
            tally.add_database(name, sql)


def _is_halved(before: int, now: int) -> bool:
    return before > 0 and 2 * now <= before
