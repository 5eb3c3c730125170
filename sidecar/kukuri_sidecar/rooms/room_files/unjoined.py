"""Says whether leaving a topic that is not joined would lose files. Nobody can be asked."""

from __future__ import annotations

from typing import NamedTuple

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.rooms.blobs.records import Held
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.rooms.room_files.index import Index
from kukuri_sidecar.rooms.room_files.mentions import Mentions, Named
from kukuri_sidecar.rooms.room_files.scanner import Cursors
from kukuri_sidecar.rooms.room_files.stakes import Leave, is_at_stake, is_settled, is_with_adder
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.room_files import ENTRY, MESSAGE


class Stores(NamedTuple):
    """The highest arrival numbers of a topic's history and state, and the floor of its messages."""

    access: TopicAccess
    last_message: int
    last_write: int
    floor: bytes


async def has_last_copy(index: Index, store: Store, topic_id: TopicId, stores: Stores, now_ms: int) -> bool:
    """Return whether a file would be lost, or the index cannot tell."""
    topic, access = topic_id.hex(), stores.access
    held = {
        one: record
        for one, record in store.records(topic)
        if is_at_stake(record, topic, access, is_added=True)
    }
    if not held:
        return False
    mentions = Mentions(index, topic_id + access.name.encode())
    try:
        cursors, rows = await mentions.run(lambda: (mentions.cursors(), mentions.look(list(held))))
    except StorageError:
        return True
    return any(is_lost(held[one], rows.get(one), topic, stores, cursors, now_ms) for one in held)


def is_lost(
    held: Held, named: Named | None, topic: str, stores: Stores, cursors: Cursors, now_ms: int
) -> bool:
    """Unless the index's ``cursors`` have passed all that is stored, any own file may be named."""
    is_read = cursors[MESSAGE] >= stores.last_message and cursors[ENTRY] >= stores.last_write
    if is_read and not (named and (named.entry or max(named.messages) >= stores.floor)):
        return False
    was_followed = any(cursors.values())
    is_added = named.is_added if named else not was_followed
    is_safe = named is not None and (
        is_settled(named, stores.access, now_ms)
        or is_with_adder(named, held, topic, stores.access, Leave((), now_ms))
    )
    return not is_safe and is_at_stake(held, topic, stores.access, is_added=is_added)
