"""Adds the ruling that hides a person's messages to a removal, or says why it could not."""

from __future__ import annotations

from kukuri_sidecar.errors import InvalidParams, LimitReached, NotPermitted
from kukuri_sidecar.notes import Note
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import Grant
from kukuri_sidecar.wire.rulings import Hide

NOT_HIDDEN = Note("not_hidden", "the person is removed, but the messages are not hidden, as {}", "person")
UNKNOWN = Note("nothing_to_hide", "nothing is hidden, as the group has taken no message from this device")
NO_PERSON = "only the messages of a whole person can be hidden: name no keeper, and leave out device_only"


def check(group: Group, name: bytes, *, device_only: bool) -> None:
    """Raise InvalidParams or NotPermitted, before anybody is removed."""
    persons = [one.person for one in group.log.by_key.get(name, ())]
    if device_only or any(one.kind == "keeper" for one in persons):
        raise InvalidParams(f"hide_messages: {NO_PERSON}", path="hide_messages", reason=NO_PERSON)
    if not group.is_admin:
        raise NotPermitted("only an admin can hide messages: ask the owner for that role", needs="admin")
    if group.own and persons and group.find(name)[0].person.key == group.own.person.key:
        raise NotPermitted("nobody can hide their own messages: retract them instead", needs="nobody")


def hide(group: Group, person: Grant) -> Note | None:
    """Hide a person whose removal is in the log; return a note if that fails."""
    reason = "the removal is not final: repeat the call once an admin has decided on those in doubt"
    if person.key not in group.rulings.hidden and group.roster.is_out_for_good(person):
        try:
            group.rule(person.key, Hide(True))
        except LimitReached as error:
            reason = error.message
    return None if person.key in group.rulings.hidden else NOT_HIDDEN.of(person.key.hex(), shown=[reason])
