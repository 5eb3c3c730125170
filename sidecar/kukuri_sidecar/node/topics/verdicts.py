"""Our verdicts on recent messages, for the neighbours that ask whether we have taken theirs."""

from __future__ import annotations

from collections.abc import Iterable

from kukuri_sidecar.wire.delivery import Flaw, Verdicts
from kukuri_sidecar.wire.ids import TopicId

# A sender asks a round trip after its message. At the default rate we remember for four to eight seconds.
MAX_VERDICTS = 8_192


class RecentVerdicts:
    """Keeps two generations of verdicts, and drops the older one when the newer is full."""

    def __init__(self) -> None:
        self._new: dict[bytes, Flaw | None] = {}
        self._old: dict[bytes, Flaw | None] = {}

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (current usage, maximum) for each limit."""
        return {"verdicts": (len(self._new) + len(self._old), MAX_VERDICTS)}

    def note(self, topic_id: TopicId, message_id: bytes, flaw: Flaw | None) -> bool:
        """Remember a verdict; return whether the message is taken, which a refused copy does not undo."""
        key = topic_id + message_id
        if flaw and self._new.get(key, self._old.get(key, flaw)) is None:
            return True
        if 2 * len(self._new) >= MAX_VERDICTS:
            self._new, self._old = {}, self._new
        self._new[key] = flaw
        return flaw is None

    def answer(self, topic_id: TopicId, ids: Iterable[bytes]) -> Verdicts:
        """Return the verdicts that we have on these messages."""
        found = []
        for name in ids:
            key = topic_id + name
            if key in self._new or key in self._old:
                found.append((name, self._new.get(key, self._old.get(key))))
        return Verdicts(tuple(found))
