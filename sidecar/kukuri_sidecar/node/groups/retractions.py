"""Brings a group's history into line with the retractions in its log."""

from __future__ import annotations

from collections.abc import Callable

from kukuri_sidecar.node.history.history import History
from kukuri_sidecar.node.history.steps import Background, Steps
from kukuri_sidecar.node.history.topic_history import TopicHistory
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.group_log import Retract
from kukuri_sidecar.wire.ids import MessageId


class Retractions:
    """Works in steps on the event loop. Calls ``done`` with the size of the log that the disk agrees with."""

    def __init__(
        self, topic: Topic, group: Group, access: GroupAccess, history: History, done: Callable[[int], None]
    ) -> None:
        self._topic, self._group, self._access = topic, group, access
        self._histories = history.open
        self._done = done
        self._applied: dict[Retract, bool] = {}  # Whether each counted when the history last followed it.
        self._work: Background | None = None

    def resume(self, size: int) -> None:
        """Take over from an earlier run that has followed so many records."""
        if size == len(self._group.log.entries):
            self._applied = {body: True for body, counts in self._verdicts().items() if counts}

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
        if not is_busy and self._group.is_in and self._history and self._verdicts() != self._applied:
            self._work = Background(self._history)
            self._work.start(self._follow(self._history), lambda _: self.start())
            self._work.step()

    def stop(self) -> None:
        """Leave the rest to the next run."""
        if self._work:
            self._work.stop()

    @property
    def _history(self) -> TopicHistory | None:
        return self._histories.get(self._topic.topic_id)

    def _verdicts(self) -> dict[Retract, bool]:
        verdicts: dict[Retract, bool] = {}
        roster = self._group.roster
        for entry in roster.log.entries:
            if isinstance(body := entry.record.body, Retract):
                verdicts[body] = verdicts.get(body, False) or entry in roster.counted
        return verdicts

    def _follow(self, history: TopicHistory) -> Steps[None]:
        size, verdicts, has_undone = len(self._group.log.entries), self._verdicts(), False
        own_id = self._topic.context.secret.endpoint_id
        # A kill can come between the saves of our record and of its retraction.
        signed = (one for one in self._group.log.entries if one.chain and one.chain[0].key == own_id)
        ours = {one.record.body for one in signed if isinstance(one.record.body, Retract)}
        for body, counts in verdicts.items():
            if self._applied.get(body) != counts:
                if counts:
                    history.replace(self._access.retraction(body), tells_host=True, is_ours=body in ours)
                else:
                    has_undone |= history.forget_retraction(self._access.retraction(body))
                yield 0
        while not history.store.is_saved:
            history.save()
            yield 0
        if has_undone:
            self._topic.refresh()
        self._applied |= verdicts
        self._done(size)
