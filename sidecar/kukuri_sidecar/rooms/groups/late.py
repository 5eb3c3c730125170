"""Tells the host of data that arrives after its device has gone, and writes back what that has replaced."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

import anyio
import anyio.lowlevel

from kukuri_sidecar.events import GroupLateEvent
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.rooms.shared_state.host_calls import HostCall
from kukuri_sidecar.rooms.shared_state.replica import Replica
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.state import MAX_KEY_BYTES, MAX_KEYS_BYTES, may_write

GATHER_S = 0.5


class LateReports:
    """Gathers one event for each device and each neighbour that brings its data."""

    def __init__(self, topic: Topic) -> None:
        self._topic = topic
        self._counts: dict[tuple[str, str, str], Counter[str]] = {}

    def note(self, envelope: Envelope, peer: EndpointId, counts: Mapping[str, int]) -> None:
        """Listens to ``Topic.on_taken``."""
        # What the device itself has brought was taken before it went.
        if peer != envelope.author and envelope.person and self._topic.access.has_gone(envelope.author):
            if not self._counts:
                self._topic.context.timer_queue.set(self, anyio.current_time() + GATHER_S, self._tell)
            who = (envelope.author.hex(), envelope.person.hex(), peer.hex())
            self._counts.setdefault(who, Counter()).update(counts)

    def _tell(self, _: float) -> None:
        gathered, self._counts = self._counts, {}
        for who, one in gathered.items():
            counts = (one["messages"], one["retractions"], one["writes"], one["kept"], one["unkept"])
            self._topic.context.emit(GroupLateEvent(self._topic.topic_id.hex(), *who, *counts))


async def revert(state: Replica, whose: bytes) -> tuple[int, int]:
    """Write back what a device or person has replaced, and return (restored, skipped). Raises as a write."""
    restored = skipped = 0
    after: int | None = 0
    while after is not None:
        await anyio.lowlevel.checkpoint()
        written, left, after = await _revert_page(state, whose, after)
        restored, skipped = restored + written, skipped + left
    await state.settle()
    return restored, skipped


async def _revert_page(state: Replica, whose: bytes, after: int) -> tuple[int, int, int | None]:
    changes: dict[bytes, bytes | None] = {}
    numbers, count, rest = list[int](), 0, None

    def choose() -> None:
        nonlocal count, rest
        page, rest = state.replaced(whose, after, MAX_KEYS_BYTES // MAX_KEY_BYTES)
        count = len(page)
        for one in page:
            if not one.is_superseded and may_write(state.owner, one.entry.key):
                changes[one.entry.key] = one.entry.value
                numbers.append(one.number)

    # As one call, so that nothing is merged between reading the page and writing it back.
    call = state.enqueue(HostCall(changes, choose))
    await call.wait()
    call.result()
    state.forget(numbers)
    return len(numbers), count - len(numbers), rest
