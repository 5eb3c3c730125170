"""Works out which writes must leave a state together with those that no longer count.

A write of several keys loses a value when that is replaced. If the replacement goes, no member would take
the rest of that write from us. So it goes too, and we sign its remaining keys anew.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from kukuri_sidecar.node.shared_state.store import StateStore
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.state import (
    IS_OWNED,
    TAG_BYTES,
    Item,
    Write,
    new_item,
    open_item,
    parse_write,
    seal_items,
)

STEP_ROWS = 1_024


def bereft(store: StateStore, dropped: Sequence[int]) -> list[int]:
    """Return the arrival numbers of the other writes that have lost a key to these, or to each other."""
    losers: dict[bytes, list[int]] = {}
    after = 0
    while rows := store.arrived(after, STEP_ROWS):
        for after, write in rows:
            for item in write.items if len(write.items) > 1 else ():
                if not item.body:
                    losers.setdefault(item.slot, []).append(after)
    found, todo = dict.fromkeys(dropped, False), list(dropped)
    while todo:
        for _, item in _held(store, todo.pop()):
            fresh = [arrival for arrival in losers.get(item.slot, ()) if arrival not in found]
            found |= dict.fromkeys(fresh, True)
            todo += fresh
    return [arrival for arrival, is_other in found.items() if is_other]


def copy_of(
    store: StateStore, arrival: int, access: TopicAccess, secret: SecretKey, random_bits: Callable[[int], int]
) -> Write | None:
    """Return our own write of the keys that a write still holds, as far as we may write them."""
    items, stamp, person = [], 0, access.person_of(secret.endpoint_id)
    for write, item in _held(store, arrival):
        if not item.head[0] & IS_OWNED or write.envelope.person == person:
            opened, stamp = open_item(access, write.envelope, item), write.envelope.ts_ms
            deletion = Item(bytes([item.head[0] & IS_OWNED]) + item.head[1 : 1 + TAG_BYTES], b"", b"")
            items.append(new_item(access, secret.endpoint_id, *opened, random_bits) if opened else deletion)
    return parse_write(seal_items(access, secret, items, stamp, random_bits)) if items else None


def _held(store: StateStore, arrival: int) -> Iterator[tuple[Write, Item]]:
    for found, write in store.arrived(arrival - 1, 1):
        for item in write.items if found == arrival else ():
            if store.position_of(item.slot) == write.position:
                yield write, item
