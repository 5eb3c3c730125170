"""Answers a question to a history, in steps between which the event loop runs."""

from __future__ import annotations

from collections.abc import Awaitable, Generator, Iterator, Mapping
from typing import NamedTuple, TypeVar, cast

import anyio

from kukuri_sidecar.errors import StorageError, UnknownMessage, UnknownTopic
from kukuri_sidecar.node.history.ledger import HEARD
from kukuri_sidecar.node.history.matching import Content, Filter
from kukuri_sidecar.node.history.opening import content_of, id_of, is_ours
from kukuri_sidecar.node.history.topic_history import TopicHistory
from kukuri_sidecar.proto.history.store import END, Row
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.reconcile import Kind

STEP_ROWS = 512  # Opening so many takes about 5 ms.
SEARCHED_ROWS = 2_000  # A step compares the ids of so many rows.
WAIT_S = 0.002

_T = TypeVar("_T")
Steps = Generator[float, None, _T]
"""Work that yields the seconds for which it wants to pause."""


class Found(NamedTuple):
    """A message that matches."""

    row: Row
    envelope: Envelope
    content: Content


class Page(NamedTuple):
    """Messages, newest first, and the positions beyond which there are more."""

    messages: list[Found]
    before: bytes | None
    after: bytes | None


class Query:
    """One question. It covers all that was stored when it was made, or raises StorageError."""

    def __init__(self, history: TopicHistory, wanted: Filter, *, allows_holes: bool = False) -> None:
        self._history, self._store, self._access = history, history.store, history.topic.access
        self._wanted, self._allows_holes = wanted, allows_holes
        self._last = history.store.last

    def page(self, pivot: bytes, limit: int, max_bytes: int, *, older: bool, newer: bool) -> Steps[Page]:
        """Take messages in turns from below ``pivot`` and from there on, as far as each side is wanted."""
        yield from self._trimmed()
        start, share = self._store.start(), limit // (older + newer) + 2
        sides = (
            self._matches(start, pivot, share if older else 1, ascending=False),
            self._matches(max(start, pivot), END, share if newer else 1, ascending=True),
        )
        heads = [(yield from _next(sides[0])), (yield from _next(sides[1]))]
        taken: tuple[list[Found], list[Found]] = ([], [])
        side = 1
        for _ in range(limit):
            side = 1 - side if (older, newer)[1 - side] and heads[1 - side] else side
            head = heads[side] if (older, newer)[side] else None
            if head is None or (max_bytes := max_bytes - len(head.row.content)) < 0:
                break
            taken[side].append(head)
            heads[side] = yield from _next(sides[side])
        found = taken[1][::-1] + taken[0]
        before = (found[-1].row.position if found else pivot) if heads[0] else None
        after = (found[0].row.position if found else beside(pivot, -1)) if heads[1] else None
        if self._store.last != self._last:  # A message may have been retracted since we read it.
            found = [
                one for one in found if self._store.kind_of(one.row.position[TIME_BYTES:]) == Kind.MESSAGE
            ]
            self._require_whole()
        return Page(found, before, after)

    def around(self, name: bytes, limit: int, max_bytes: int) -> Steps[Page]:
        """Return the page that has a message in its middle. Raises UnknownMessage."""
        row = yield from self.find(name)
        return (yield from self.page(beside(row.position, 1), limit, max_bytes, older=True, newer=True))

    def count(self, read: Mapping[bytes, int], *, others_only: bool) -> Steps[int]:
        """Count the messages that are later than their author's time in ``read``."""
        yield from self._trimmed()
        device = self._history.topic.context.secret.endpoint_id
        person, count = self._access.person_of(device), 0
        for one in self._matches(self._store.start(), END, STEP_ROWS, ascending=False):
            if not isinstance(one, Found):
                yield one
            elif not (others_only and is_ours(one.envelope, device, person)):
                count += one.envelope.ts_ms > read.get(one.envelope.author, -1)
        return count

    def find(self, name: bytes) -> Steps[Row]:
        """Return the row of a message, or else that of its retraction. Raises UnknownMessage."""
        claim = None
        for at, rows in enumerate(self._may_have_id(name)):
            self._require_whole()
            for row in rows:
                if id_of(self._access, row) != name:
                    continue
                if row.kind == Kind.MESSAGE or not row.flags & HEARD:
                    return row
                # Anybody can name any id in a retraction of a message that we never had.
                claim = min(claim or row, row)
            if at:
                yield 0
        if claim is None:
            raise UnknownMessage("the history of this node has no message with this id")
        return claim

    def _may_have_id(self, name: bytes) -> Iterator[list[Row]]:
        store, before = self._store, self._store.last + 1
        yield list(store.unsaved.values())
        while before:
            rows, before = store.search(name, before, SEARCHED_ROWS)
            yield rows
        after, last = self._last, store.last
        while rows := store.arrived(after, last, STEP_ROWS):  # It may have been retracted meanwhile.
            after = rows[-1].arrival
            yield rows

    def _matches(self, low: bytes, high: bytes, size: int, *, ascending: bool) -> Iterator[Found | float]:
        """Yield the messages of a range, and pauses. The first step reads ``size`` rows."""
        steps = 0
        while low < high:
            if (steps := steps + 1) > 2:
                yield 0
            rows, edge = self._step(low, high, size, ascending=ascending)
            self._require_whole()
            yield from filter(None, map(self._match, rows))
            low, high = (edge, high) if ascending else (low, edge)
            size = min(STEP_ROWS, 2 * size)

    def _step(self, low: bytes, high: bytes, size: int, *, ascending: bool) -> tuple[list[Row], bytes]:
        """Return rows that may match, and the bound of the rest of the range."""
        rows = self._store.rows(Kind.MESSAGE, low, high, size, ascending=ascending)
        if not rows:
            return rows, high if ascending else low
        return rows, rows[-1].position + b"\0" * ascending

    def _match(self, row: Row) -> Found | None:
        if (envelope := parse_envelope(row.content)) is None:
            return None
        content = content_of(self._access, envelope, with_private=bool(self._wanted.with_person))
        return Found(row, envelope, content) if content and self._wanted.matches(content) else None

    def _trimmed(self) -> Steps[None]:
        """Wait for the commit that evicts what is over the limits."""
        store = self._store
        for _ in range(1 + store.database.is_committing if store.is_over_limits else 0):
            totals = store.totals
            store.commit()
            while store.database.is_committing and store.totals is totals:
                yield WAIT_S

    def _require_whole(self) -> None:
        if self._history.is_closed:
            raise UnknownTopic("this topic has been left")
        if not (self._history.is_whole or self._allows_holes):
            raise StorageError(
                "the history cannot be read just now, or is being repaired: ask again in a few seconds",
                operation="read",
            )


def run(steps: Steps[_T], turn: anyio.Lock) -> _T | Awaitable[_T]:
    """Return the result at once if it takes only one step."""
    try:
        next(steps)
    except StopIteration as end:
        return cast("_T", end.value)
    return finish(steps, turn)


async def finish(steps: Steps[_T], turn: anyio.Lock) -> _T:
    """Take the steps. Of all work that shares ``turn``, one step runs in each pass of the event loop."""
    while True:
        async with turn:
            try:
                pause_s = next(steps)
            except StopIteration as end:
                return cast("_T", end.value)
        if pause_s:
            await anyio.sleep(pause_s)


def beside(position: bytes, by: int) -> bytes:
    """Return the next position above or below."""
    return min(max(0, int.from_bytes(position) + by), (1 << 8 * len(position)) - 1).to_bytes(len(position))


def _next(matches: Iterator[Found | float]) -> Steps[Found | None]:
    for one in matches:
        if isinstance(one, Found):
            return one
        yield one
    return None
