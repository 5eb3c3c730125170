"""The person's settings: the home's keys under ``app/``, which the host sees as the state of a topic."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from msgspec.structs import replace

from kukuri_sidecar.errors import InvalidParams, LimitReached
from kukuri_sidecar.events import StateChangedEvent
from kukuri_sidecar.rooms.shared_state import host_calls
from kukuri_sidecar.rooms.shared_state.host_calls import Changes, HostCall
from kukuri_sidecar.rooms.shared_state.replica import Replica
from kukuri_sidecar.rooms.shared_state.store import Entry
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.state import MAX_KEY_BYTES

PREFIX = b"app/"
NAME_KEY = PREFIX + b".kukuri/name"  # The clients write it into each group too.
STORE_BYTES = 1 << 20  # of keys and values
_PAGE_ENTRIES = 1_000


def entries_under(state: Replica, prefix: bytes) -> Iterator[Entry]:
    """Yield all entries whose keys begin with ``prefix``. Raises StorageError."""
    low, has_more = prefix, True
    while has_more:
        page, has_more = state.entries(low, prefix + b"\xff", _PAGE_ENTRIES, reverse=False)
        yield from page
        low = page[-1].key + b"\0" if page else low


class Store:
    """Has what the methods `state.*` use of a ``Replica``. Its id is no topic's, so all others refuse it."""

    def __init__(self, state: Replica, require_writer: Callable[[], None]) -> None:
        self.topic_id = TopicId(content_hash(b"kukuri-sidecar/account/store/1" + state.topic.topic_id))
        self.store, self.read, self.first_catch_up = state.store, state.read, state.first_catch_up
        self._state, self._require_writer = state, require_writer
        self._sizes: dict[bytes, int] | None = None  # The first write counts them.

    @property
    def is_full(self) -> bool:
        """Whether the home lacks writes because of its size."""
        return self._state.is_full

    def entries(
        self, low: bytes, high: bytes, limit: int, *, reverse: bool, with_hidden: bool = False
    ) -> tuple[list[Entry], bool]:
        """Return entries of a range of keys, and whether more follow. Raises StorageError."""
        page, has_more = self._state.entries(
            PREFIX + low, PREFIX + high, limit, reverse=reverse, with_hidden=with_hidden
        )
        return [one._replace(key=one.key.removeprefix(PREFIX)) for one in page], has_more

    def has_write_of(self, key: bytes) -> bool:
        """Return whether a write or a deletion of the key has arrived."""
        return self._state.has_write_of(PREFIX + key)

    def has_settings(self) -> bool:
        """Return whether there may be any besides the name. Raises StorageError."""
        state = self._state
        return not state.is_whole or any(one.key != NAME_KEY for one in entries_under(state, PREFIX))

    def write(self, changes: Changes) -> HostCall:
        """Commit and push a write, after the calls that wait. Raises why it cannot even wait."""
        state, prefixed = self._state, {PREFIX + key: value for key, value in changes.items()}
        if max(map(len, prefixed)) > MAX_KEY_BYTES:
            reason = f"a key of the settings has at most {MAX_KEY_BYTES - len(PREFIX)} bytes"
            raise InvalidParams(f"key: {reason}", path="key", reason=reason)
        self._require_writer()
        state.topic.access.require_writer()
        host_calls.check(state.topic, state.owner, prefixed)
        return state.enqueue(HostCall(prefixed, partial(self._require_room, prefixed)))

    def changed(self, event: StateChangedEvent) -> StateChangedEvent:
        """Return the host's part of an event of the home. Even an empty one counts, for its version."""
        ours = [one for one in event.entries if one.key.encode().startswith(PREFIX)]
        if not event.entries:  # The state has changed in unknown ways.
            self._sizes = None
        if self._sizes is not None:
            self._sizes |= _sizes_of({one.key.encode(): one.value_b64 for one in ours})
        entries = [replace(one, key=one.key[len(PREFIX) :]) for one in ours]
        return StateChangedEvent(self.topic_id.hex(), event.version, entries)

    def _require_room(self, changes: Changes) -> None:
        if self._sizes is None:
            self._sizes = {key: _size(key, value) for key, value, _ in entries_under(self._state, PREFIX)}
        growth = sum(size - self._sizes.get(key, 0) for key, size in _sizes_of(changes).items())
        if growth > 0 and sum(self._sizes.values()) + growth > STORE_BYTES:
            text = "the account's settings are full: delete entries"
            raise LimitReached(text, limit="state_bytes", max=STORE_BYTES, retry_at_ms=None)


def _sizes_of(changes: Changes) -> dict[bytes, int]:
    return {key: _size(key, value) for key, value in changes.items()}


def _size(key: bytes, value: bytes | None) -> int:
    return 0 if value is None else len(key) - len(PREFIX) + len(value)
