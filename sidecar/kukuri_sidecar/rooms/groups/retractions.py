"""Brings a group's history into line with the retractions in its log."""

from __future__ import annotations

from collections.abc import Callable

from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.roster import Roster
from kukuri_sidecar.rooms.history.history import history_of
from kukuri_sidecar.rooms.history.steps import Background, Steps
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.group_log import Retract
from kukuri_sidecar.wire.ids import MessageId


class Retractions:
    """Works in steps on the event loop. Calls ``done`` with the size of the log that the disk agrees with."""

    def __init__(self, topic: Topic, group: Group, access: GroupAccess, done: Callable[[int], None]) -> None:
        self._topic, self._group, self._access = topic, group, access
        self._done = done
        self._applied: dict[Retract, bool] = {}  # Whether each counted when the history last followed it.
        self._work: Background | None = None
        self._roster: Roster | None = None  # It stays the same object while the log gains only retractions.
        self._read = 0  # So many records are judged by it.
        self._verdicts: dict[Retract, bool] = {}
        self._unsettled: dict[Retract, None] = {}  # Those whose verdict may not be the applied one.
        self._ours: set[Retract] = set()

    def resume(self, size: int) -> None:
        """Take over from an earlier run that has followed so many records."""
        if size == len(self._group.log.entries):
            self._applied = {body: True for body, counts in self._due().items() if counts}

    def retract(self, envelope: Envelope, name: MessageId) -> None:
        """Take back another device's message. Raises NotPermitted, and why this device is not in."""
        if (grant := self._access.grant_of(envelope)) and self._history:
            body = Retract(grant.id, envelope.ts_ms, envelope.session, envelope.seq, bytes(name))
            self._group.retract(body)
            self._applied[body] = True
            self._history.replace(self._access.retraction(body), tells_host=False)

    def start(self) -> None:
        """Begin, if the log has something new for us. A device that is out keeps what it has."""
        is_busy = self._work and self._work.is_busy
        if not is_busy and self._group.is_in and self._history and self._due():
            self._work = Background(self._history)
            self._work.start(self._follow(self._history), lambda _: self.start())
            self._work.step()

    def stop(self) -> None:
        """Leave the rest to the next run."""
        if self._work:
            self._work.stop()

    @property
    def _history(self) -> TopicHistory | None:
        return history_of(self._topic)

    def _due(self) -> dict[Retract, bool]:
        """Return the verdicts that the history has not followed."""
        if (roster := self._group.roster) is not self._roster:
            self._roster, self._read, self._verdicts = roster, 0, {}
        verdicts, own_id = self._verdicts, self._topic.context.secret.endpoint_id
        for entry in roster.log.entries[self._read :]:
            if isinstance(body := entry.record.body, Retract):
                verdicts[body] = verdicts.get(body, False) or entry in roster.counted
                self._unsettled[body] = None
                if entry.chain and entry.chain[0].key == own_id:
                    self._ours.add(body)
        self._read = len(roster.log.entries)
        self._unsettled = {one: None for one in self._unsettled if self._applied.get(one) != verdicts[one]}
        return {one: verdicts[one] for one in self._unsettled}

    def _follow(self, history: TopicHistory) -> Steps[None]:
        size, verdicts, has_undone = len(self._group.log.entries), self._due(), False
        for body, counts in verdicts.items():
            if self._applied.get(body) != counts:
                retraction = self._access.retraction(body)
                if counts:
                    # A kill can come between the saves of our record and of its retraction.
                    history.replace(retraction, tells_host=True, is_ours=body in self._ours)
                else:
                    has_undone |= history.forget_retraction(retraction)
                yield 0
        while not history.store.is_saved:
            history.save()
            yield 0
        if has_undone:
            self._topic.refresh()
        self._applied |= verdicts
        self._done(size)
