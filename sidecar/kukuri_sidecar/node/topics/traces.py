"""What a node must know of topics that it has not left for good, even while they are not joined."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Annotated

from msgspec import Meta
from msgspec.structs import replace

from kukuri_sidecar.node.storage.entries import Entry
from kukuri_sidecar.node.storage.state_files import HexId
from kukuri_sidecar.proto.history.limits import MOST_STATE_BYTES, HistoryLimits
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.topic_names import tidy_name

# Beyond this, the least recently joined is dropped. One with a history file returns at the next start.
MAX_TRACES = 4_096


class Trace(Entry, frozen=True):
    """Keeps a later join from turning a private topic public or shrinking a history. It holds no secret."""

    topic_id: HexId
    is_private: bool
    name_hash: str | None = None
    history: HistoryLimits | None = None
    state_bytes: Annotated[int, Meta(ge=1, le=MOST_STATE_BYTES)] | None = None
    joined_at_ms: int | None = None
    is_by_key: bool = False  # The host has joined it with a key, so it is not known to have a password.


class Traces:
    """The traces of topics that are private or have had history or state."""

    def __init__(self, traces: Iterable[Trace] = ()) -> None:
        self._traces = {trace.topic_id: trace for trace in list(traces)[-MAX_TRACES:]}

    def __iter__(self) -> Iterator[Trace]:
        return iter(self._traces.values())

    def __len__(self) -> int:
        return len(self._traces)

    def of(self, topic_id: TopicId) -> Trace | None:
        """Return a topic's trace."""
        return self._traces.get(topic_id.hex())

    def note(
        self,
        topic_id: TopicId,
        name: str | None,
        history: HistoryLimits | None,
        *,
        is_private: bool,
        state_bytes: int | None = None,
        joined_at_ms: int | None = None,
    ) -> None:
        """Add or renew a trace. A public twin leaves none."""
        old = self.of(topic_id) or Trace(topic_id.hex(), is_private)
        if not (is_private or history or state_bytes) or old.is_private > is_private:
            return
        name_hash = _hash(name) if name and is_private else old.name_hash
        self._traces.pop(old.topic_id, None)
        self._traces[old.topic_id] = Trace(
            old.topic_id,
            is_private,
            name_hash,
            history or old.history,
            state_bytes or old.state_bytes,
            joined_at_ms or old.joined_at_ms,
            old.is_by_key,
        )
        if len(self._traces) > MAX_TRACES:
            del self._traces[next(iter(self._traces))]

    def note_secret(self, topic_id: TopicId, *, is_by_key: bool) -> None:
        """Note whether a private topic was joined with a key or with a password."""
        if trace := self.of(topic_id):
            self._traces[trace.topic_id] = replace(trace, is_by_key=is_by_key)

    def forget(self, topic_id: TopicId, *, is_private: bool) -> None:
        """Drop the trace of a topic that is left for good."""
        if (trace := self.of(topic_id)) and trace.is_private == is_private:
            del self._traces[trace.topic_id]

    def has_private(self, name: str) -> bool:
        """Return whether a private topic has this name, in any case or width."""
        return bool(self.private_named(name))

    def private_named(self, name: str) -> list[Trace]:
        """Return the private topics of this name, in any case or width, the last joined first."""
        named = [trace for trace in self if trace.name_hash]
        if not named:
            return []
        from kukuri_sidecar.wire.folded_names import (
            fold_name,  # Imported late, as Unicode's tables cost memory.
        )

        hashes = _hash(name), _hash(fold_name(name))
        return [trace for trace in reversed(named) if trace.name_hash in hashes]


def _hash(name: str) -> str:
    return content_hash(b"kukuri-sidecar/name/1" + tidy_name(name)[0].casefold().encode())[:8].hex()
