"""Finds out which of some stored messages one neighbour holds, from outlines of its store."""

from __future__ import annotations

from collections.abc import Iterable

from kukuri_sidecar.proto.history.store import Store
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.reconcile import Kind, Outline, Survey, fingerprint


class Holdings:
    """Each answer settles or divides a group of positions, so there are under two questions for each."""

    def __init__(self, store: Store, positions: Iterable[bytes], number: int) -> None:
        self._store, self._number = store, number
        self._todo = [sorted(positions)]

    def question(self, topic_id: TopicId) -> Survey | None:
        """Return the open question, or None at the end."""
        if not self._todo:
            return None
        return Survey(topic_id, self._number, Kind.MESSAGE, self._todo[-1][0], self._todo[-1][-1] + b"\0")

    def on_outline(self, outline: Outline) -> list[bytes] | None:
        """Return the positions that the neighbour holds if we still do; None if we have not asked."""
        if outline.number != self._number or not self._todo:
            return None
        self._number += 1
        asked, parts = self._todo.pop(), outline.parts[::-1]
        held = [one for one in asked if one in outline.positions]
        if not parts or parts[0].low < asked[0] or parts[-1].low > asked[-1]:
            return held
        bounds = [*(part.low for part in parts), asked[-1] + b"\0"]
        for part, end, ours in zip(parts, bounds[1:], self._store.sums(Kind.MESSAGE, bounds), strict=False):
            inside = [one for one in asked if part.low <= one < end] if part.entries else []
            if part.fingerprint == fingerprint(*ours):
                held += inside
            elif 0 < len(inside) < len(asked):
                self._todo.append(inside)
        return held
