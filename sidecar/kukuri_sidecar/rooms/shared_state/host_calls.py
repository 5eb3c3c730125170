"""The host's reads and writes of a state while they wait for their turn, and the rules for a write."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import anyio

from kukuri_sidecar.errors import MessageTooLarge, NotOwner, NotPermitted, SidecarError
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.rooms.shared_state.merge import Opened
from kukuri_sidecar.rooms.shared_state.store import ENTRY_BYTES, StateStore
from kukuri_sidecar.wire.state import (
    MAX_KEYS_BYTES,
    MAX_VALUES_BYTES,
    fault_of,
    may_write,
    next_stamp,
    own_prefix,
    parse_write,
    seal_write,
    slot_of,
)

AHEAD_MS = 60_000  # A stamp that is further ahead of our clock stems from a wrong date.

Changes = Mapping[bytes, bytes | None]


class Written(NamedTuple):
    """A committed write of ours."""

    version: int
    stamp: int
    note: str | None


class HostCall:
    """``read`` runs once all earlier calls are committed. ``changes`` come next, and it may fill them."""

    def __init__(self, changes: Changes, read: Callable[[], None] | None = None) -> None:
        self.changes, self.read = changes, read
        self.size_bytes = sum(len(key) + len(value or b"") + ENTRY_BYTES for key, value in changes.items())
        self.note: str | None = None
        self._outcome: Written | SidecarError | None = None
        self._ended: anyio.Event | None = None

    @property
    def has_ended(self) -> bool:
        """Whether ``result`` may be called."""
        return self._outcome is not None

    def end(self, outcome: Written | SidecarError) -> None:
        """Set the result."""
        self._outcome = outcome
        if self._ended:
            self._ended.set()

    async def wait(self) -> None:
        """Wait for the end."""
        if self._outcome is None:
            self._ended = self._ended or anyio.Event()
            await self._ended.wait()

    def result(self) -> Written:
        """Return the result, or raise the error."""
        if not isinstance(self._outcome, Written):
            raise self._outcome or RuntimeError("the call has not ended")
        return self._outcome


def refusal(topic: Topic, changes: Changes) -> NotPermitted | None:
    """Return why a group's ruling forbids a write. The sidecar's own keys, as for read marks, are free."""
    if topic.access.is_restricted and (keys := [key for key in changes if not fault_of(key)]):
        is_personal = all(key.startswith(b"~") for key in keys)
        try:
            topic.access.require_allowed("personal_key" if is_personal else "shared_key")
        except NotPermitted as error:
            return error.to_keep()
    return None


def check(topic: Topic, owner: bytes, changes: Changes) -> None:
    """Raise NotPermitted, NotOwner or MessageTooLarge unless ``owner`` may make this write."""
    if error := refusal(topic, changes):
        raise error
    if not all(may_write(owner, key) for key in changes):
        prefix = own_prefix(owner).decode()
        raise NotOwner(
            f"keys that begin with ~ are personal: this node can write only those that begin with {prefix}",
            prefix=prefix,
        )
    sizes = [len(value or b"") for value in changes.values()]
    for what, size, limit in (
        ("a value has", max(sizes), min(topic.max_payload_bytes, MAX_VALUES_BYTES)),
        ("the values have", sum(sizes), MAX_VALUES_BYTES),
        ("the keys have", sum(map(len, changes)), MAX_KEYS_BYTES),
    ):
        if size > limit:
            raise MessageTooLarge(f"{what} {size} bytes, but at most {limit} fit", size=size, limit=limit)


def seal(topic: Topic, owner: bytes, store: StateStore, calls: Sequence[HostCall]) -> list[Opened]:
    """Return a write for each call, which wins over the store's and the earlier calls' values of its keys."""
    context, access, now_ms = topic.context, topic.access, topic.context.wall_ms()
    slots = {key: slot_of(access, owner, key) for call in calls for key in call.changes}
    stored = store.stamps_of(slots.values())
    stamps = {key: stored.get(slot, 0) for key, slot in slots.items()}
    writes = []
    for call in calls:
        latest = max(call.changes, key=stamps.__getitem__)
        stamp = next_stamp(now_ms, stamps[latest])
        if stamp > now_ms + AHEAD_MS and len(call.changes) > 1:
            call.note = (
                f"the key {latest.decode()!r} has a stamp {(stamp - now_ms) // 1000} s ahead of this "
                "clock, and now so have all keys of this batch. They win over changes that others make "
                "unaware of it, so write that key on its own"
            )
        stamps |= dict.fromkeys(call.changes, stamp)
        content = seal_write(access, context.secret, call.changes, stamp, context.rng.getrandbits)
        # A key that no host could write is the sidecar's own, and stays hidden.
        values = [None if one is None or fault_of(key) else (key, one) for key, one in call.changes.items()]
        writes.append(Opened(parse_write(content), content, values))
    return writes
