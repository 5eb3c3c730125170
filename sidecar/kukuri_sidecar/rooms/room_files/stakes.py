"""Says which files count for ``unsent``, which a leave would lose, and who may hear of each."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

from kukuri_sidecar.proto.file_handover import File, counts_as_holder
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs.records import EVERYBODY, NO_TOPIC, Held
from kukuri_sidecar.rooms.room_files.mentions import Named
from kukuri_sidecar.rooms.room_files.references import References
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.ids import BlobHash, EndpointId
from kukuri_sidecar.wire.private_files import locks_in
from kukuri_sidecar.wire.reconcile import Kind
from kukuri_sidecar.wire.room_files import name_of


class Stake(NamedTuple):
    """Why a file is handed over: it counts for ``unsent``, or a leave waits for it."""

    is_owed: bool
    is_for_leave: bool


class Leave(NamedTuple):
    """A leave at one moment, with the devices and persons that are ``going`` together with us."""

    going: Collection[bytes]
    now_ms: int
    connected: Collection[EndpointId] = ()  # The members that can be asked.


class Naming(NamedTuple):
    """The position of the newest message or value that names a file, and who may hear of it."""

    position: bytes
    parties: frozenset[bytes] | None


def is_ours(held: Held, topic: str) -> bool:
    """Return whether we hold a file for a topic, or have added it for everybody."""
    return held.has(topic) or is_owed(held, NO_TOPIC, is_written=True)


def is_owed(held: Held, topic: str, *, is_written: bool) -> bool:
    """Return whether a named file counts for ``unsent``. ``is_written`` if this device has named it."""
    is_public = EVERYBODY in held.audiences and held.has(None, PinKind.ADDED)
    return held.has(topic, PinKind.ADDED) or (is_written and is_public)


def is_at_stake(held: Held, topic: str, access: TopicAccess, *, is_added: bool) -> bool:
    """Return whether a leave must see to a named file. ``is_added`` also covers those of earlier releases."""
    is_own = held.has(topic, PinKind.HOSTS if is_added else PinKind.ADDED)
    return is_own or (held.has(topic, PinKind.SPARE) and access.is_admitted)


def is_settled(named: Named, access: TopicAccess, now_ms: int) -> bool:
    """Return whether a leave can rely on a file's receipts without asking. A removed device cannot ask."""
    if not access.is_admitted:
        return bool(named.member or named.keeper)
    return bool(named.member and named.member.is_recent(now_ms) and not access.has_gone(named.member.holder))


def is_going(access: TopicAccess, going: Collection[bytes], device: EndpointId) -> bool:
    """Return whether a device, or its person, is among those ``going``."""
    return device in going or access.person_of(device) in going


def is_with_adder(named: Named, held: Held, topic: str, access: TopicAccess, leave: Leave) -> bool:
    """Return whether a leave can rely on another device that has added a file. Two adders never do so."""
    if held.has(topic, PinKind.HOSTS if named.is_added else PinKind.ADDED):
        return False
    return access.has_persons and any(
        counts_as_holder(
            is_in_group=not (access.has_gone(one.device) or is_going(access, leave.going, one.device)),
            is_connected=one.device in leave.connected,
            is_void=one.is_void,
            receipt_age_ms=leave.now_ms - one.at_ms,
        )
        for one in named.adders
    )


def stake_in(named: Named, held: Held, topic: str, access: TopicAccess, leave: Leave | None) -> Stake | None:
    """Return None for a file that needs no work."""
    is_for_leave = False
    if leave and is_at_stake(held, topic, access, is_added=named.is_added):
        loses_holder = named.member is not None and is_going(access, leave.going, named.member.holder)
        lacks_receipt = loses_holder or not is_settled(named, access, leave.now_ms)
        is_for_leave = lacks_receipt and not is_with_adder(named, held, topic, access, leave)
    stake = Stake(is_owed(held, topic, is_written=named.is_written), is_for_leave)
    return stake if is_for_leave or (stake.is_owed and not named.member) else None


def file_of(
    named: Named, naming: Naming, stake: Stake, access: TopicAccess, now_ms: int, *, is_encrypted: bool
) -> File | None:
    """Return what the core is to offer, or None for a private file that has lost its receiver."""
    parties = frozenset(access.own_persons) if naming.parties is None and is_encrypted else naming.parties
    if has_lost_receiver(access, parties):
        return None
    return File(
        named.hash,
        naming.position,
        stake.is_owed,
        stake.is_for_leave,
        may_expire=named.entry is None,
        member=named.member.holder if named.member else None,
        keeper=named.keeper.holder if named.keeper else None,
        is_recent=not (stake.is_for_leave and named.keeper) or named.keeper.is_recent(now_ms),
        parties=parties,
    )


def naming_of(room: References, named: Named) -> Naming | None:
    """Read the messages that name a file. Return None if all have expired, and no value names it."""
    messages = [one for one in named.messages if not room.has_dropped(one)]
    if named.entry:
        return Naming(max((*messages, named.entry)), None)
    if not messages or room.history is None:
        return None
    store = room.history.store
    contents = (row.content for one in messages for row in store.rows(Kind.MESSAGE, one, one + b"\0", 1))
    return Naming(max(messages), parties_of(room.topic.access, named.hash, contents))


def parties_of(
    access: TopicAccess, blob_hash: BlobHash, messages: Iterable[bytes]
) -> frozenset[bytes] | None:
    """Return the persons between whom these messages have passed a file; None if it is for all members."""
    if not access.has_persons:
        return None
    persons = set(access.own_persons)
    for envelope in filter(None, map(parse_envelope, messages)):
        if (payload := access.open(envelope)) is None:
            opened = access.open_private(envelope)
            persons.update((opened.to_person, opened.other_person) if opened else ())
        elif lock := locks_in(payload).get(name_of(blob_hash, is_collection=False)):
            persons.update((lock.person, access.person_of(envelope.author) or lock.person))
        else:
            return None
    return frozenset(persons)


def is_party(access: TopicAccess, parties: frozenset[bytes] | None, device: EndpointId) -> bool:
    """Return whether a device may hear of a file."""
    return parties is None or not parties.isdisjoint(access.persons_of(device))


def has_lost_receiver(access: TopicAccess, parties: frozenset[bytes] | None) -> bool:
    """Return whether the other people of a private file have all gone from the group."""
    others = (parties or frozenset()).difference(access.own_persons)
    devices = (EndpointId(device) for one in others for device in access.devices_of(one))
    return bool(others) and all(access.has_gone(one) or not is_party(access, others, one) for one in devices)
