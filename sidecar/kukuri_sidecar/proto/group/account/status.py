"""Says where an account stands, and what keeps its work from finishing."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, NamedTuple

from kukuri_sidecar.notes import Note
from kukuri_sidecar.proto.group.account import applying, removing
from kukuri_sidecar.proto.group.account.home import DeviceStanding
from kukuri_sidecar.proto.group.account.survey import Survey, has_removed
from kukuri_sidecar.proto.group.group import PERSON_LEFT, Group
from kukuri_sidecar.wire.account import MAX_KEYS

RECOVERING = Note(
    "account_unreached",
    "no keeper or other device of the account has been reached yet: without one, restore a backup",
)
KEYS_KEPT = Note(
    "account_unreached_keys_kept",
    "no keeper or other device of the account has been reached yet: if none is left, call account.leave "
    "while unlocked, which stores the keys of this device's groups, and create a new account",
)
OUTSIDE = Note(
    "not_in_account",
    "this device is not in the account yet: keep the linking device online and unlocked, or unlock here",
)
REMOVED = Note(
    "removed_from_account", "this device was removed from the account: it can return only as a new device"
)
UNREADABLE = Note(
    "account_unreadable",
    "part of the account cannot be read yet: unlock it, or bring another of its devices online",
)
UNFINISHED = Note("removal_unfinished", "the removal of a device is not finished: unlock the account")
UNHEARD = Note(
    "device_removal_unheard",
    "no member has heard that a device was removed: stay online, and resume the group if it is paused",
)
HELD = Note(
    "device_held", "this device is held, and gets no links: unlock the account, and release the device"
)
SPLIT = Note(
    "persons_differ",
    "the account's devices were let in separately, and are different persons here: while a member is online, "
    "leave the group on the devices of one person, which erases their private messages, and call "
    "account.add there",
)
STRANGER = Note(
    "removed_device_stays", "a removed device is still here as another person: ask an admin to remove it"
)
SHUT_OUT = Note(
    "removed_from_group",
    "the group has removed this device: it needs a link or an invitation that is made by hand",
)
INVITED_AGAIN = Note(
    "invited_again", "the group has removed this device, but invited you again: unlock, and call account.add"
)
NO_LINK = Note(
    "awaits_link",
    "no usable link has come: bring a device with the group's key online, or unlock the account",
)
NO_KEY = Note(
    "account_lacks_key",
    "the account lacks this group's key: bring a device that has it online, or ask for a new invitation",
)
KEY_REFUSED = Note(
    "person_key_refused", "the person has left this group or was removed from it: ask for a new invitation"
)
NO_MEMBER = Note(
    "awaits_member_or_unlock",
    "no member has let this device in yet: one must be online, and if one is, unlock the account",
)
NOBODY = Note(
    "awaits_member",
    "no member has let this device in yet: one must be online, and a group without any needs a backup",
)
AWAITS_APPROVAL = Note(
    "awaits_approval", "an admin must approve this device's request: the account's other devices then follow"
)
DECLINED = Note(
    "join_declined", "an admin has declined or removed this device: ask for a personal invitation"
)
UNREACHED = Note(
    "removal_unreached",
    "a removed device may still be in this group: unlock the account and enter the group to remove it",
)
BORROWED = Note(
    "person_key_borrowed", "the person's key stays on this device until it has caught up with a member"
)
UNCOPIED = Note(
    "too_many_keys", f"the group's key is not kept here, as its device has shared more than {MAX_KEYS} keys"
)
HAS_LEFT = Note("person_left", PERSON_LEFT)
REFUSED = Note("not_let_in", "{}", "standing")
UNJOINED = Note("join_failed", "{}")

RoomStatus = Literal["in", "waiting", "offered", "local"]


class Room(NamedTuple):
    """One group in ``account.get``."""

    topic_id: bytes
    name: str | None
    person: bytes | None
    left_by: list[bytes]
    recoverable: bool
    status: RoomStatus
    note: Note | None


class Status(NamedTuple):
    """The result of ``account.get``."""

    standing: DeviceStanding | Literal["waiting"]
    devices: dict[bytes, DeviceStanding]
    rooms: list[Room]
    note: Note | None


def status(survey: Survey, obstacles: Mapping[bytes, str]) -> Status:
    """Describe the account. ``obstacles`` says why the node could not join some groups."""
    standing = survey.devices.get(survey.own_id)
    rooms = [_room(survey, room, obstacles.get(room)) for room in survey.rooms]
    if standing != "removed" and (survey.ledger.is_recovering or not survey.is_member):
        standing = None
    return Status(standing or "waiting", survey.devices, rooms, _account_note(survey))


def _account_note(survey: Survey) -> Note | None:
    home, ledger = survey.home, survey.ledger
    if survey.own_id in ledger.removed:
        return REMOVED
    if not survey.is_member:
        return _refused(home) if home.refusal else OUTSIDE
    if ledger.is_recovering:
        keyless = (room for room, one in survey.groups.items() if not one.stored_key)
        return KEYS_KEPT if any(map(survey.keys.get, keyless)) else RECOVERING
    if not ledger.removed.isdisjoint(home.roster.active):
        return UNFINISHED
    if survey.paper is None and any(
        home.log.owner in home.log.by_id[one].chain for one in home.keyring.lacking()
    ):
        return UNREADABLE
    return HELD if survey.devices[survey.own_id] == "held" else None


def _room(survey: Survey, room: bytes, obstacle: str | None) -> Room:
    group, report = survey.groups.get(room), survey.best_report(room)
    person = group.own.person.key if group and group.own else report.person
    name = (survey.driver.directions(room) if group else report.directions).name
    left_by = sorted(one for one in survey.present if survey.state_of(room, one) == "left")
    is_recoverable = any(one.value.startswith(person) for one in survey.keys.get(room, ()))
    state: RoomStatus = "offered"
    if survey.is_local(room):
        state = "local"
    elif group and group.is_in:
        state = "in"
    elif survey.own_id in survey.ledger.removed:
        state = "offered"
    elif survey.is_wanted(room) or (group and group.standing == "waiting" and survey.own_id not in left_by):
        state = "waiting"
    note = _room_note(survey, room)
    if not note and state == "waiting":
        note = UNJOINED.of(shown=[obstacle]) if obstacle else _wait_note(survey, room)
    return Room(room, name, person or None, left_by, is_recoverable, state, note)


def _refused(group: Group) -> Note:
    return REFUSED.of(group.standing, shown=[group.standing_error()])


def _room_note(survey: Survey, room: bytes) -> Note | None:
    if group := survey.groups.get(room):
        if has_removed(group, survey.own_id) and not group.lent_request:
            return INVITED_AGAIN if survey.is_member and survey.later_keys(room) else SHUT_OUT
        if group.standing == "declined":
            return DECLINED
        if not applying.inside(survey, room) and (note := applying.note(survey, room)):
            return note
        if group.standing == "waiting" and group.own_application():
            return AWAITS_APPROVAL
        if survey.is_member and removing.targets(survey, group):
            return UNFINISHED
        if survey.is_split(room):
            return SPLIT
        grants = map(group.roster.active.get, survey.ledger.removed - {survey.own_id})
        if group.own and any(one and one.kind == "device" for one in grants):
            return STRANGER
        if group.has_person_left and group.standing != "waiting":
            return HAS_LEFT
        if removing.is_unheard(survey, room, group):
            return UNHEARD
        if group.own and room in survey.ledger.borrowed:
            return BORROWED
    if survey.is_member and not (group and group.own) and not survey.is_wanted(room):
        inside = {one for one in survey.devices if survey.state_of(room, one) == "in"}
        due = [one for one in inside & survey.ledger.removed if not removing.is_cleared(survey, room, one)]
        if due and not inside & survey.present:
            return UNREACHED
    return UNCOPIED if room in survey.uncopied else None


def _wait_note(survey: Survey, room: bytes) -> Note:
    group = survey.groups.get(room)
    if group and group.standing == "waiting" and not group.defers:
        return NOBODY if survey.paper else NO_MEMBER
    if group and group.standing in ("full", "in_doubt"):
        return _refused(group)
    if group and group.standing == "withdrawn" and (group.lent_request or group.keys.restores):
        return KEY_REFUSED
    if survey.devices.get(survey.own_id) == "held":
        return HELD
    if len({survey.reports[room][one].person for one in applying.inside(survey, room)}) > 1:
        return SPLIT  # Neither person links a further device.
    return NO_LINK if room in survey.keys else NO_KEY
