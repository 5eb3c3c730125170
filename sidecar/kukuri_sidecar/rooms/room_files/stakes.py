"""Says which files count for ``unsent``, which a leave would lose, and who may hear of each."""

from __future__ import annotations

from collections.abc import Sequence

from kukuri_sidecar.rooms.blobs.records import EVERYBODY, Held
from kukuri_sidecar.rooms.room_files.mentions import Named
from kukuri_sidecar.rooms.room_files.tracker import Tracker
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.ids import BlobHash, EndpointId
from kukuri_sidecar.wire.private_files import locks_in
from kukuri_sidecar.wire.reconcile import Kind
from kukuri_sidecar.wire.room_files import name_of


def is_owed(held: Held, topic: str, *, is_written: bool) -> bool:
    """Return whether a named file counts for ``unsent``. ``is_written`` if this device has named it."""
    return topic in held.added_in or (is_written and bool(held.added_in) and EVERYBODY in held.audiences)


def is_at_stake(held: Held, topic: str, access: TopicAccess, *, is_added: bool) -> bool:
    """Return whether a leave must see to a named file. ``is_added`` also covers those of earlier releases."""
    is_own = topic in held.added_in or (is_added and topic in held.topics)
    return is_own or (topic in held.spare_in and access.is_admitted)


def is_settled(named: Named, access: TopicAccess, now_ms: int) -> bool:
    """Return whether a leave can rely on a file's receipts without asking. A removed device cannot ask."""
    if not access.is_admitted:
        return bool(named.member or named.keeper)
    return bool(named.member and named.member.is_recent(now_ms) and not access.has_gone(named.member.holder))


def parties_of(room: Tracker, blob_hash: BlobHash, positions: Sequence[bytes]) -> frozenset[bytes] | None:
    """Return the persons between whom these messages have passed a file; None if it is for all members."""
    access, persons = room.topic.access, set[bytes]()
    if not (access.has_persons and room.history and positions):
        return None
    for position in positions:
        for row in room.history.store.rows(Kind.MESSAGE, position, position + b"\0", 1):
            if (envelope := parse_envelope(row.content)) is None:
                continue
            if (payload := access.open(envelope)) is None:
                opened = access.open_private(envelope)
                persons.update((opened.to_person, opened.other_person) if opened else ())
            elif lock := locks_in(payload).get(name_of(blob_hash, is_collection=False)):
                persons.update((lock.person, access.person_of(envelope.author) or lock.person))
            else:
                return None
    return frozenset((*persons, *access.own_persons))


def is_party(access: TopicAccess, parties: frozenset[bytes] | None, device: EndpointId) -> bool:
    """Return whether a device may hear of a file."""
    return parties is None or not parties.isdisjoint(access.persons_of(device))


def has_lost_receiver(access: TopicAccess, parties: frozenset[bytes] | None) -> bool:
    """Return whether the other people of a private file have all gone from the group."""
    others = (parties or frozenset()).difference(access.own_persons)
    devices = (EndpointId(device) for one in others for device in access.devices_of(one))
    return bool(others) and all(access.has_gone(one) or not is_party(access, others, one) for one in devices)
