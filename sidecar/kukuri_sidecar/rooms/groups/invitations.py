"""What this device knows about a group's invitations besides their records, which have no date."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kukuri_sidecar.proto.group.log import Entry
from kukuri_sidecar.rooms.groups.log_file import SEEN
from kukuri_sidecar.wire.group_log import Admit, Confirm, End, Invite, Share
from kukuri_sidecar.wire.rulings import Door, ruling_of

_ID_BYTES, _TIME_BYTES = 32, 6


class Sightings:
    """When this device first had each invitation. The log's quotas bound their number."""

    def __init__(self, wall_ms: Callable[[], int]) -> None:
        self.at_ms: dict[bytes, int] = {}  # By the id of the record.
        self._wall_ms = wall_ms

    def load(self, saved: Iterable[bytes]) -> None:
        """Take the entries that ``note`` has returned in earlier runs, without their first byte."""
        self.at_ms |= {one[:_ID_BYTES]: int.from_bytes(one[_ID_BYTES:][:_TIME_BYTES]) for one in saved}

    def note(self, fresh: Iterable[Entry]) -> list[bytes]:
        """Date the invitations among new records, and return the entries for the log's file."""
        return [
            SEEN + one.id + self.at_ms.setdefault(one.id, self._wall_ms()).to_bytes(_TIME_BYTES)
            for one in fresh
            if _is_invitation(one)
        ]


def may_change_invitations(entry: Entry) -> bool:
    """Return whether a record makes, uses or ends an invitation, or decides whether such a record counts."""
    return isinstance(entry.record.body, Invite | Admit | Confirm | End) or _door_of(entry) is not None


def _is_invitation(entry: Entry) -> bool:
    if isinstance(body := entry.record.body, Invite):
        return bool(body.expires_ms)  # That of an approval is never listed.
    door = _door_of(entry)
    return door is not None and door.is_on


def _door_of(entry: Entry) -> Door | None:
    ruling = ruling_of(body) if isinstance(body := entry.record.body, Share) else None
    return ruling if isinstance(ruling, Door) else None
