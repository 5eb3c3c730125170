"""Finds a room's pins in the blob store and in the index, with what has become of their references."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from kukuri_sidecar.proto.pins import Cause, Facts, Fate, PinKind, fate_of
from kukuri_sidecar.rooms.blobs.records import Pin
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.rooms.room_files.constants import SPARES_TRASH
from kukuri_sidecar.rooms.room_files.index import Index
from kukuri_sidecar.rooms.room_files.mentions import Ending, Retracted
from kukuri_sidecar.rooms.room_files.references import References
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash
from kukuri_sidecar.wire.room_files import name_of

_TIMED = (PinKind.HOSTS, PinKind.SPARE)
_RETRACTIONS = {
    Retracted.BY_UNKNOWN: Cause.RETRACTED_BY_ADMIN,
    Retracted.BY_OTHER: Cause.RETRACTED_BY_ADMIN,
    Retracted.BY_US: Cause.RETRACTED_BY_US,
    Retracted.BY_AUTHOR: Cause.RETRACTED_BY_AUTHOR,
}


class Candidate(NamedTuple):
    """A pin that may have to change. ``name`` is a hash, or for a pin of the index its name there."""

    name: bytes
    facts: Facts
    is_draft: bool = False

    @property
    def hash(self) -> BlobHash:
        """The file's hash, unless it is sealed."""
        return BlobHash(self.name[:ID_BYTES])

    @property
    def listed_as(self) -> list[bytes]:
        """The names that the index may have for it."""
        is_hash = len(self.name) == ID_BYTES
        return [name_of(self.hash, is_collection=one) for one in (False, True)] if is_hash else [self.name]


def facts_of(pin: Pin, ending: Ending | None, is_overdue: bool | None) -> Facts:
    """``ending`` is None while the room names the file, and ``is_overdue`` without a time in the trash."""
    facts = Facts(pin.kind, None, is_trashed=pin.is_trashed, is_overdue=pin.is_trashed and bool(is_overdue))
    is_hosts = pin.kind in PinKind.HOSTS
    if ending is None or (ending.retracted is None and pin.kind is not PinKind.SPARE):
        return facts
    if ending.has_lapsed:
        return facts._replace(cause=Cause.LAPSED)
    retracted = ending.retracted or Retracted.NO
    if is_hosts and is_overdue is not None and not (retracted or ending.has_expired):
        retracted = Retracted.BY_UNKNOWN  # Releases up to 0.11.0 forgot the cause in the trash.
    # Such a record does not say who has added the file, or the index not who has retracted it.
    may_be_added = is_hosts and (ending.is_added or retracted is Retracted.BY_UNKNOWN)
    return facts._replace(
        kind=PinKind.ADDED if may_be_added else pin.kind,
        cause=_RETRACTIONS.get(retracted, Cause.EXPIRED if ending.has_expired else Cause.REPLACED),
        has_expired_message=ending.has_expired,
    )


def trash_of(room: References, kind: PinKind) -> bytes:
    """Return the key under which the index has the times of such pins in a room's trash."""
    return room.topic.topic_id + SPARES_TRASH if kind is PinKind.SPARE else room.mentions.room


def pinned(store: Store, topic: str) -> list[BlobHash]:
    """Return all files that have a pin in a topic, whole or not."""
    whole = [one for one, _ in store.records(topic)]
    return [*whole, *(one for one, pin in store.partial_pins() if pin.topic == topic)]


async def tidy_trash(index: Index, store: Store, room: References) -> None:
    """Have a time for just the pins in a room's trash. One that was lost begins anew."""
    topic = room.topic.topic_id.hex()
    trashed = store.trashed(topic, PinKind.HOSTS | PinKind.SPARE)

    def tidy() -> None:
        for kind in _TIMED:
            key, hashes = trash_of(room, kind), {one for one, pin in trashed if pin.kind in kind}
            timed = index.trash.look(key).keys()
            for name in sorted(timed - hashes):
                index.trash.take(key, name)
            for name in sorted(hashes - timed):
                index.trash.put(key, name)

    await index.run(tidy)


async def in_store(
    index: Index, store: Store, room: References, hashes: Collection[BlobHash]
) -> list[Candidate]:
    """Return the room's pins of these files. Raises StorageError."""
    topic = room.topic.topic_id.hex()
    partials = {(one, pin) for one, pin in store.partial_pins() if pin.topic == topic}
    pins = {one: list(_pins_of(store, one, topic, partials)) for one in hashes}
    if not (pins := {one: some for one, some in pins.items() if some}):
        return []
    has_trash = any(pin.is_trashed for some in pins.values() for pin, _ in some)

    def read() -> tuple[Mapping[BlobHash, Ending], dict[PinKind, dict[bytes, bool]]]:
        times = {kind: index.trash.look(trash_of(room, kind)) if has_trash else {} for kind in _TIMED}
        return room.mentions.causes(list(pins)), times

    endings, times = await room.mentions.run(read)
    found = []
    for one, some in pins.items():
        ending = endings.get(one)
        for pin, is_partial in some:
            time = next((times[kind].get(one) for kind in _TIMED if pin.kind in kind), None)
            facts = facts_of(pin, ending, time)._replace(
                is_private=store.is_encrypted(one), is_partial=is_partial
            )
            if pin.kind is not PinKind.MIRRORED or (room.listing and _is_missed_by_index(facts)):
                found.append(Candidate(one, facts, bool(ending and ending.is_draft)))
    return found


def overdue_in_index(trash: Mapping[bytes, bool], kind: PinKind) -> list[Candidate]:
    """Return the pins of a keeper or a mirror whose time in the index's trash is up, which can be no time."""
    facts = Facts(kind, Cause.REPLACED, is_trashed=True, is_overdue=True)
    return [Candidate(name, facts) for name, is_overdue in trash.items() if is_overdue]


def _is_missed_by_index(mirrored: Facts) -> bool:
    """The index notices neither an expiry, nor the end of a hidden or received reference."""
    return fate_of(mirrored) is Fate.DELETE if mirrored.is_trashed else mirrored.cause is Cause.EXPIRED


def _pins_of(
    store: Store, blob_hash: BlobHash, topic: str, partials: Collection[tuple[BlobHash, Pin]]
) -> Iterator[tuple[Pin, bool]]:
    """A partial file beside a whole one shares its fate."""
    whole = [pin for pin in store.pins_of(blob_hash) if pin.topic == topic]
    yield from ((pin, False) for pin in whole)
    for kind, kinds in ((PinKind.FETCHED, PinKind.HOSTS), (PinKind.SPARE, PinKind.SPARE)):
        if (blob_hash, Pin(topic, kind)) in partials and not any(pin.kind in kinds for pin in whole):
            yield Pin(topic, kind), True
