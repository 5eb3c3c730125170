"""Decides which devices a private message is sealed for, and whose conversation an opened one belongs to."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from kukuri_sidecar.errors import DecodeError, UnknownMember
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.access import PrivateMessage
from kukuri_sidecar.wire.group_keys import MAX_DEVICES
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import is_valid_endpoint_id
from kukuri_sidecar.wire.private_message import box, decode_boxed, encode_boxed


def devices_of(group: Group, person: bytes) -> list[EndpointId]:
    """Return the active devices of a person, this one first. Raises UnknownMember if there is none."""
    grants = (one for one in group.roster.active.values() if one.kind == "device")
    devices = (EndpointId(one.key) for one in grants if one.person.key == person)
    if usable := sorted(filter(is_valid_endpoint_id, devices), key=group.device.endpoint_id.__ne__):
        return usable[:MAX_DEVICES]
    if any(doubt.person == person for doubt in group.in_doubt()):
        raise UnknownMember("this person's devices are in doubt: ask an admin to confirm them")
    if any(one.kind == "person" for one in group.log.by_key.get(person, ())):
        raise UnknownMember("this person has no device in the group any more: see group.members")
    raise UnknownMember("no person of this group has this id: pass a `person` of group.members, not a device")


def seal_for(
    group: Group, person: bytes, payload: bytes, binding: bytes, random_bits: Callable[[int], int]
) -> bytes:
    """Return the inner layer of our message to a person. Raises UnknownMember."""
    active = group.roster.active
    own = active[group.device.endpoint_id].person.key
    ours = devices_of(group, own)
    others = Counter(one.person.key for one in active.values() if one.kind == "device")
    del others[own]
    # The number of boxes is the same for every receiver, or it would show who that is.
    places = len(ours) + min(MAX_DEVICES, max(others.values(), default=0))
    devices = dict.fromkeys([*ours, *devices_of(group, person)])
    return encode_boxed(box(person, payload, devices, random_bits, places=places, binding=binding))


def open_from(group: Group, author: bytes, inner: bytes, binding: bytes) -> PrivateMessage | None:
    """Open the inner layer of a message by the person ``author``, if we are one of its two people."""
    try:
        boxed = decode_boxed(inner)
    except DecodeError:
        return None
    for device in (group.device, *group.keyring.former):
        if opened := boxed.open(device, binding):
            receiver, payload = opened
            grants = group.log.devices_with(device.endpoint_id)
            ours = [one.person.key for one in grants if one.kind == "device"]
            # A sender can add a box for anybody, which must not put the message into their conversations.
            if receiver in ours or author in ours:
                return PrivateMessage(payload, receiver, author if receiver in ours else receiver)
    return None
