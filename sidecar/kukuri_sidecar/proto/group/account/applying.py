"""Lets one device of an account ask for a group's approval, so that the others follow as the same person.

A device with an invitation that needs approval either ``asks``, or ``defers`` and sends nothing.

Invariants:

1. A device begins to defer only at a join of its host, and never while its own request is open.
2. It defers to a device that is in the group, that asks, or that defers and has a lower id. So devices that
   have each other's entries never wait in a circle.
3. Once there is no such device, it asks.
"""

from __future__ import annotations

from kukuri_sidecar.notes import Note
from kukuri_sidecar.proto.group.account.driver import Plan
from kukuri_sidecar.proto.group.account.survey import Survey, has_removed
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.account import ASKS, DEFERS, decode_label, encode_name

OTHER_ASKS = Note(
    "other_device_asks",
    "this device sends no request, and follows the account's device {} once that is approved and online: "
    "if it stays away, remove it from the account, or join with `ask_anyway`, which can make you two persons",
    "endpoint_id",
    "name",
)


def should_defer(survey: Survey, room: bytes) -> bool:
    """Return whether a join by an invitation that needs approval should send no request."""
    group = survey.groups.get(room)
    if group and group.defers:
        return True
    if not survey.is_member or (group and (group.own or _asks(group))):
        return False
    return _may_follow(survey, room) and bool(_others(survey, room, ASKS))


def awaited(survey: Survey, room: bytes) -> bytes | None:
    """Return the device that this one waits for, if it defers."""
    group = survey.groups.get(room)
    if not (group and group.defers and survey.is_member and _may_follow(survey, room)):
        return None
    earlier = [one for one in _others(survey, room, DEFERS) if one < survey.own_id]
    return next(iter([*inside(survey, room), *_others(survey, room, ASKS), *earlier]), None)


def inside(survey: Survey, room: bytes) -> list[bytes]:
    """Return the other devices that say that they are in a group."""
    return [one for one in sorted(survey.present - {survey.own_id}) if survey.state_of(room, one) == "in"]


def note(survey: Survey, room: bytes) -> Note | None:
    """Name the device that this one waits for."""
    if (device := awaited(survey, room)) is None:
        return None
    name = decode_label(survey.ledger.labels.get(device, b""))[0]
    return OTHER_ASKS.of(device.hex(), name or "", shown=[repr(name) if name else device.hex()[:10]])


def find_due(survey: Survey, plan: Plan) -> None:
    """Add to the plan the groups in which this device has nobody left to wait for."""
    plan.asks = [room for room, one in survey.groups.items() if one.keys.defers and not awaited(survey, room)]


def entries(survey: Survey, plan: Plan) -> dict[bytes, bytes | None]:
    """Return our entries, with None for those that may be outdated."""
    states: dict[bytes, bytes | None] = dict.fromkeys(survey.applying)
    for room, group in survey.groups.items():
        if group.defers:
            states[room] = ASKS if room in plan.asks else DEFERS
        elif _asks(group) and room not in survey.ledger.local:
            states[room] = ASKS
    return {encode_name("applying", room): state for room, state in states.items()}


def _asks(group: Group) -> bool:
    """An approved device counts until it has the group's secret, as it reports the group only then."""
    return group.standing == "waiting" and bool(group.own_application() or (group.own and group.keys.door))


def _may_follow(survey: Survey, room: bytes) -> bool:
    group = survey.groups.get(room)
    return room not in survey.ledger.local and not (group and has_removed(group, survey.own_id))


def _others(survey: Survey, room: bytes, state: bytes) -> list[bytes]:
    """A held device may be lost, so nobody waits for its request."""
    states = survey.applying.get(room, {})
    active = (one for one in states if one != survey.own_id and survey.devices.get(one) == "active")
    return sorted(one for one in active if states[one] == state)
