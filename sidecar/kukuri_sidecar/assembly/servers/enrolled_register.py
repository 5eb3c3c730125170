"""Says where each enrolled group stands, from the table and the marks together, and writes both. It blocks.

- The table notes the serial of each group's newest mark. A mark with a higher serial outranks the table,
  which is then older or lost. Otherwise the table counts, as 0.8.0 changes it without marking.
- A change is marked first. A ban, its end and a hand-over hold once either of the two has them.
- Only a ban leads to erasing. Enrolled data without a usable row is `unclaimed`, and gets no row from here.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Literal, NamedTuple, cast

from kukuri_sidecar.assembly.servers.enrolled_marks import Kind, Mark, Marks
from kukuri_sidecar.assembly.servers.enrolled_table import Change, EnrolledTable, Row, State
from kukuri_sidecar.assembly.servers.kept_rooms import is_stored
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.wire.enrolment import hash_key
from kukuri_sidecar.wire.ids import TopicId

Standing = State | Literal["unclaimed", "allowed", "own"]
Decision = Literal["deleting", "deleted", "allowed", "own"]
BANNED: tuple[State, ...] = ("deleting", "deleted")
# Key: what the operator has decided. Value: the state of the group's row, or None for no row.
_ROW_OF: dict[Standing, State | None] = {
    "deleting": "deleting",
    "deleted": "deleted",
    "allowed": None,
    "own": None,
}


class Entry(NamedTuple):
    """What the disk has of a group. ``seen`` is the table's serial, and the oldest mark comes first."""

    row: Row | None = None
    seen: int = 0
    marks: Sequence[Mark] = ()

    @property
    def standing(self) -> Standing:
        """The verdict. `allowed` is also that of an unknown group."""
        row, newest = self.row, self.marks[-1] if self.marks else None
        if newest is None or newest.serial <= self.seen:
            # Without a mark, 0.8.0 takes a row away for a hand-over, and otherwise only with the data.
            return row.state if row else "own" if newest and newest.kind in ("enrolled", "own") else "allowed"
        match newest.kind:
            case "enrolled":
                is_same = row and row.state == "kept" and mark_of(row).key_hash == newest.key_hash
                return "kept" if is_same else "unclaimed"
            case "deleted" if self.claim:  # An older copy has brought the data back.
                return "deleting"
            case "allowed" if self.claim:
                return row.state if row and row.state != "deleting" and row.access_key else "unclaimed"
            case kind:
                return kind

    @property
    def claim(self) -> Mark | None:
        """The newest quota and key under which the group was enrolled."""
        marks = [one for one in self.marks if one.kind == "enrolled"]
        if self.row and self.row.state != "deleted" and not (marks and marks[-1].serial > self.seen):
            return mark_of(self.row)
        return marks[-1] if marks else None

    @property
    def serial(self) -> int:
        """The highest serial so far."""
        return max(self.seen, self.marks[-1].serial if self.marks else 0)

    def replaced_by(self, kind: Kind) -> list[Mark]:
        """An enrolment can expire, and the end of a ban or a hand-over must still outrank a copy then."""
        return [one for one in self.marks if kind != "enrolled" or one.kind not in ("allowed", "own")]


def mark_of(row: Row, serial: int = 0) -> Mark:
    """Return the mark of an enrolled group."""
    return Mark(serial, "enrolled", row.quota_bytes, hash_key(row.group_id, row.access_key))


class Register:
    """Each method raises StorageError. Without a sealed profile's key, use only the first three."""

    def __init__(self, folder: Path, storage_key: bytes | None = None) -> None:
        self.table = EnrolledTable(folder, storage_key)
        self.is_behind = True  # The table or the marks may lack something, which ``settle`` writes.
        self._folder, self._marks = folder, Marks(folder)

    def read(self, groups: Collection[TopicId] | None = None) -> dict[TopicId, Entry]:
        """Return these groups or all, as far as they have a row or a mark. It writes nothing."""
        # A change reaches the marks first, so in this order a newer table never meets older marks.
        rows, seen = self.table.read_with_serials(groups)
        marks = self._marks.read(groups)
        return {
            one: Entry(rows.get(one), seen.get(one, 0), marks.get(one, ())) for one in sorted({*rows, *marks})
        }

    def bans(self) -> dict[TopicId, Standing]:
        """Return the groups that are `deleting` or `deleted`."""
        groups = {*self._marks.with_bans(), *(one.group_id for one in self.table.read(*BANNED))}
        standings = {one: entry.standing for one, entry in self.read(groups).items()} if groups else {}
        return {one: standing for one, standing in standings.items() if standing in BANNED}

    def decide(self, group_id: TopicId, decision: Decision) -> None:
        """Save what the operator has decided."""
        entry = self._entry(group_id)
        mark = Mark(_next_serial(entry), decision)
        steps = [partial(self._marks.change, [(group_id, mark, entry.marks)])]
        if entry.row or decision != "deleting":  # The table has that state only in a row with a key.
            steps.append(partial(self.table.move, group_id, _ROW_OF[decision], mark.serial))
        failures = [*filter(None, map(self._attempt, steps))]
        if len(failures) == len(steps):
            raise failures[-1]

    def enrol(self, row: Row) -> None:
        """Save a group that is waiting or kept, unless the operator has just deleted it."""
        entry = self._entry(row.group_id)
        if entry.standing in BANNED:
            raise StorageError("the group is being deleted", operation="write")
        mark = mark_of(row, _next_serial(entry))
        self._attempt(partial(self._marks.change, [(row.group_id, mark, entry.replaced_by("enrolled"))]))
        self.table.add(row, mark.serial)

    def forget(self, group_id: TopicId) -> None:
        """Remove the enrolment of a group whose data is gone. A ban that has come meanwhile stays."""
        entry = self._entry(group_id)
        if entry.standing in BANNED:
            self.decide(group_id, "deleted")
            return
        enrolled = [one for one in entry.marks if one.kind == "enrolled"]
        self._marks.change([(group_id, None, enrolled)])
        self.table.move(
            group_id, None, max((one.serial for one in entry.marks if one not in enrolled), default=0)
        )

    def settle(self, quotas: Mapping[TopicId, int]) -> None:
        """Write each verdict where it is missing, so that either of the two may be lost from now on."""
        changes, marks = list[Change](), list[tuple[TopicId, Mark | None, Sequence[Mark]]]()
        for group_id, entry in self.read().items():
            standing, row, claim = entry.standing, entry.row, entry.claim
            if standing in ("unclaimed", "own") and claim and not is_stored(self._folder, group_id):
                self.forget(group_id)
            elif standing == "unclaimed" and claim:
                self._set_aside(group_id, entry, claim)
            elif row or standing != "deleting":
                if standing in ("waiting", "kept") and claim:
                    state: State | None = "kept" if standing == "kept" else "waiting"
                    mark = claim._replace(quota_bytes=quotas.get(group_id, claim.quota_bytes))
                else:
                    state, mark = _ROW_OF[standing], Mark(0, cast(Kind, standing))
                is_marked = entry.marks and entry.marks[-1][1:] == mark[1:]
                mark = mark._replace(serial=entry.serial + (not is_marked))
                if mark.serial != entry.seen:
                    changes.append(Change(group_id, state, mark.serial, mark.quota_bytes or None))
                if mark not in entry.marks:
                    marks.append((group_id, mark, entry.replaced_by(mark.kind)))
        # These marks only repeat the table, and ahead of it they would outrank what 0.8.0 changes next.
        self.table.change(changes)
        self._marks.change(marks)
        self.is_behind = False

    def _set_aside(self, group_id: TopicId, entry: Entry, claim: Mark) -> None:
        """Drop an outranked row, for which 0.8.0 would erase the data."""
        if entry.marks[-1] != claim:
            self._marks.change(
                [(group_id, claim._replace(serial=entry.serial + 1), entry.replaced_by("enrolled"))]
            )
        if entry.row:
            self.table.move(group_id, None)

    def _entry(self, group_id: TopicId) -> Entry:
        return self.read([group_id]).get(group_id, Entry())

    def _attempt(self, step: Callable[[], None]) -> StorageError | None:
        try:
            step()
        except StorageError as exc:
            self.is_behind = True
            return exc
        return None


def _next_serial(entry: Entry) -> int:
    """It follows the time, so that it also grows across an expiry, which leaves no serial."""
    return max(entry.serial + 1, time.time_ns() // 1_000_000)
