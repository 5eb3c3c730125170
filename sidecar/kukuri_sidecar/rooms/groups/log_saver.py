"""Keeps a group's log on the disk.

Invariants:

- The first ``saved`` records are on the disk itself, and only those may be sent to a peer. Otherwise a kill
  would leave others with records of this device that it does not know.
- At most one write of records is under way, so they reach the file in the log's order.
- A released saver begins no write.

It is *idle*, *saving* from ``save`` until the storage thread reports, or *pausing* after a failed write.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from typing import NamedTuple

import anyio

from kukuri_sidecar.errors import DecodeError, SidecarError, StorageError
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.node.storage.writer import Writer
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import Entry, Log
from kukuri_sidecar.proto.group.receipts import NOBODY, Receipts
from kukuri_sidecar.rooms.groups.invitations import Sightings
from kukuri_sidecar.rooms.groups.log_file import NOTE, RECEIPT, SEEN, SWEPT, VERSION, LogFile
from kukuri_sidecar.wire.group_log import encode_record

PAUSE_S = 2.5  # After a failed write, ``save`` does nothing for this long.


class LogSaver:
    """Calls ``ended`` after each write of records. Without a ``file``, records count as saved at once."""

    def __init__(
        self, log: Log, file: LogFile | None, writer: Writer, sightings: Sightings, ended: Callable[[], None]
    ) -> None:
        self.saved = len(log.entries)
        self.is_saving = False
        self.trouble: Trouble | None = None  # Why the last write has failed.
        self._log, self._file, self._writer, self._ended = log, file, writer, ended
        self._sightings = sightings
        self._paused_until, self._is_released = -inf, False
        self._write_ended = Bell()
        # The host's latest change, and the latest of which the disk knows that it awaits a receipt.
        self._change: Entry | None = None
        self._saved_change: Entry | None = None

    @property
    def has_all(self) -> bool:
        """Whether the disk has all records."""
        return self.saved == len(self._log.entries)

    def resume(self, host_change: Entry | None) -> None:
        """Take the host's latest change that the file has."""
        self._change = self._saved_change = host_change

    def save(self, now: float, host_change: Entry | None = None) -> None:
        """If the saver is idle, begin to write the new records, and which of them awaits a receipt."""
        entries, self._change = self._log.entries, host_change
        is_due = not self.has_all or host_change is not self._saved_change
        if self._file is None:
            self._sightings.note(entries[self.saved :])
            self.saved = len(entries)
        elif is_due and not (self.is_saving or self._is_released) and now >= self._paused_until:
            fresh, self.is_saving = [encode_record(entry.record) for entry in entries[self.saved :]], True
            fresh += self._sightings.note(entries[self.saved :])
            if host_change and host_change is not self._saved_change:
                fresh.append(RECEIPT + NOBODY + host_change.id)
            appended = partial(self._appended, len(entries), host_change)
            self._writer.submit(partial(self._file.append, fresh), appended)

    def end_pause(self) -> None:
        """Let the next ``save`` try a failing disk again."""
        self._paused_until = -inf

    async def wait(self, *, may_cancel: bool) -> None:
        """Wait until the records that there are now are on the disk, or that has failed."""
        size = len(self._log.entries)
        while self.is_saving and (self.saved < size or self._change is not self._saved_change):
            await (self._write_ended.next() if may_cancel else self._writer.drained())

    def save_receipts(self, receipts: Sequence[tuple[bytes, Entry]]) -> None:
        """Note that these devices hold these records."""
        if receipts and self._file and not self._is_released:
            contents = [RECEIPT + peer + entry.id for peer, entry in receipts]
            self._writer.submit(partial(self._file.append, contents))

    def save_versions(self, versions: Sequence[bytes]) -> None:
        """Note the versions that devices have shown."""
        if versions and self._file and not self._is_released:
            self._writer.submit(partial(self._file.append, [VERSION + one for one in versions]))

    def save_sweep(self, size: int) -> None:
        """Note that the history has followed the first ``size`` records, if the file ends with them."""
        if self._log.unknown_signers:  # The file may have retractions that only a later version reads.
            return
        if self._file and size == self.saved and not self.is_saving:
            self._writer.submit(partial(self._file.append, [SWEPT]))

    def release(self) -> None:
        """Write nothing further."""
        self._is_released = True

    def _appended(self, size: int, change: Entry | None, trouble: Trouble | Exception | None) -> None:
        if isinstance(trouble, Exception):
            raise trouble
        self.is_saving, self.trouble = False, trouble
        self._write_ended.ring()
        if trouble:
            self._paused_until = anyio.current_time() + PAUSE_S
        else:
            self.saved, self._saved_change = size, change
        if not self._is_released:
            self._ended()


class SavedAccess(GroupAccess):
    """Nobody can read what is sealed under an epoch that is not on our disk, as that is not sent."""

    def __init__(self, group: Group, saver: LogSaver, receipts: Receipts) -> None:
        super().__init__(group)
        self._saver, self._receipts = saver, receipts

    def awaits_receipt(self) -> bool:
        """Return whether the host has made a change that nobody else is known to hold."""
        return self._receipts.awaits_one()

    def awaits_disk(self) -> bool:
        """Return whether the epoch to write under is on its way to the disk."""
        group, saver = self._group, self._saver
        with suppress(SidecarError):  # ``require_writer`` raises it.
            return (
                group.can_write and group.log.by_id[group.epoch()].index >= saver.saved and not saver.trouble
            )
        return False

    def require_writer(self) -> None:
        """Also raise StorageError while the log cannot be saved."""
        super().require_writer()
        if trouble := self._saver.trouble:
            raise StorageError(f"the group's log is not saved, as {trouble}", operation="write")


class Extras(NamedTuple):
    """What a log's file holds besides the records."""

    swept: int  # The history has followed so many records.
    notes: list[bytes]
    receipts: list[bytes]
    sightings: list[bytes]
    versions: list[bytes]


def read_log(group: Group, file: LogFile | None, founded: Sequence[bytes]) -> Extras:
    """Fill the log from its file, or without one from ``founded``. It blocks."""
    swept, notes, receipts, sightings, versions = 0, [], [], [], []
    for content in file.read() if file else founded:
        if content == SWEPT:
            swept = len(group.log.entries)
        elif content.startswith(RECEIPT):
            receipts.append(content[len(RECEIPT) :])
        elif content.startswith(SEEN):
            sightings.append(content[len(SEEN) :])
        elif content.startswith(VERSION):
            versions.append(content[len(VERSION) :])
        elif content.startswith(NOTE):
            notes.append(content[len(NOTE) :])
        else:
            with suppress(DecodeError):
                group.log.add(content, is_trusted=True)
    _ = group.roster
    return Extras(swept, notes, receipts, sightings, versions)
