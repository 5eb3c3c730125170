"""What a history holds once it has edits, reactions or read marks."""

from __future__ import annotations

from functools import cached_property

import anyio

from kukuri_sidecar.node.history.read_marks import ReadMarks
from kukuri_sidecar.node.history.retraction import sweep
from kukuri_sidecar.node.history.steps import Background
from kukuri_sidecar.node.history.topic_history import TopicHistory


class Timeline:
    """``TopicHistory.timeline`` makes it on first use."""

    def __init__(self, history: TopicHistory) -> None:
        self.turn = anyio.Lock()  # An edit or a reaction depends on those before it.
        self.emojis: dict[int, str] = {}  # By what stands for them in the index.
        self._history = history
        self._sweeping = Background(history.topic.context.timer_queue)

    @cached_property
    def marks(self) -> ReadMarks:
        """What the user has read."""
        return ReadMarks(self._history)

    def sweep(self) -> None:
        """Retract the edits of ours whose targets are retracted."""
        self._sweeping.start(sweep(self._history))

    def close(self) -> None:
        """Stop the timers."""
        self._sweeping.close()
        if "marks" in vars(self):
            self.marks.sharing.sending.close()
