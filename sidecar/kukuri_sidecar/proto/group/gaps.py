"""Notices that records of one peer's log have not arrived, and decides when to ask for them again.

If a sender changes streams in the middle of a log, its end can overtake the rest.

- A record that we refuse is not missing, and neither is one that builds on it.
- We ask again only if we have more records than at the last time, so no peer keeps us asking for nothing.
- While we wait for the answer, which begins with a ``Hello``, the end of an earlier answer does not count.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.group.log import Log
from kukuri_sidecar.wire.group_log import MAX_NAMED, decode_any_record, record_id

MAX_REFUSED = 1_024  # Ours. After more refusals we cannot tell them from a gap, and see none.


class Gaps:
    """What one session knows of the records that the peer has and we do not."""

    def __init__(self, log: Log) -> None:
        self.awaits_answer = False
        self._log = log
        self._orphans: dict[bytes, None] = {}  # The newest records that came before their past.
        self._refused: set[bytes] = set()
        self._offered: set[bytes] = set()  # These wait for a trial, with all of their past.
        self._asked_at: tuple[int, int] | None = None

    def note_dropped(self, content: bytes) -> None:
        """Note a record that the log has not taken."""
        unknown = [one for one in decode_any_record(content).parents if one not in self._log.by_id]
        if unknown and self._refused.isdisjoint(unknown) and self._log.may_grow():
            self._note_orphan(record_id(content))
        elif len(self._refused) <= MAX_REFUSED:
            self._refused.add(record_id(content))

    def note_offered(self, content: bytes) -> None:
        """Note a record of a peer that we do not know yet."""
        with suppress(DecodeError):  # The trial judges that.
            if all(
                one in self._log.by_id or one in self._offered for one in decode_any_record(content).parents
            ):
                self._offered.add(record_id(content))
            else:
                self._note_orphan(record_id(content))

    def forget_offered(self) -> None:
        """Follow the session, which has taken or dropped the records that waited for a trial."""
        self._offered.clear()

    def is_new(self, content: bytes) -> bool:
        """Return whether this record has yet to arrive in its order."""
        return self._lacks(record_id(content))

    def missing(self, named: Iterable[bytes]) -> list[bytes]:
        """Return some records that we lack: of those that came too early, and those that the peer named."""
        if len(self._refused) > MAX_REFUSED:
            return []
        return [one for one in (*self._orphans, *named) if self._lacks(one)]

    def try_asking(self) -> bool:
        """Return whether to ask again, which the caller then must do."""
        progress = len(self._log.entries), len(self._offered)
        if progress == self._asked_at:
            return False
        self._asked_at, self.awaits_answer = progress, True
        return True

    def _lacks(self, name: bytes) -> bool:
        return name not in self._log.by_id and name not in self._refused and name not in self._offered

    def _note_orphan(self, name: bytes) -> None:
        self._orphans[name] = None
        if len(self._orphans) > MAX_NAMED:
            del self._orphans[next(iter(self._orphans))]
