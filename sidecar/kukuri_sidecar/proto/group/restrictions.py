"""What the rulings forbid this device to write.

Only the writer's own sidecar checks this, just before it signs. A receiver could judge only by the author's
date, which would hide honest messages and stop no liar. What was signed before a ruling came is still sent.
Signals have no date, so their receivers check too.
"""

from __future__ import annotations

from typing import Literal

from kukuri_sidecar.errors import NotPermitted
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.access import WriteKind
from kukuri_sidecar.wire.private_message import Heir

Restriction = Literal["read_only", "admins_only"]

_READ_ONLY = "an admin has made you read-only in this group: you can write only privately to an admin"
_ADMINS_ONLY = "only admins can post in this group: you can react, and write privately"


def restriction_of(group: Group) -> Restriction | None:
    """Return the ruling that binds this device."""
    return None if (own := group.own) is None else restriction_on(group, own.person.key)


def restriction_on(group: Group, person: bytes) -> Restriction | None:
    """Return the ruling that binds a person; read-only is the stricter one."""
    if group.rulings.is_read_only(person):
        return "read_only"
    return "admins_only" if group.rulings.admins_only and not group.roster.is_admin(person) else None


def require_allowed(group: Group, kind: WriteKind, receiver: bytes | None) -> None:
    """Raise NotPermitted if a ruling forbids the write. ``receiver`` is the person of a private one."""
    restriction = restriction_of(group)
    if restriction == "read_only" and not (kind == "private" and _is_admin_or_self(group, receiver)):
        raise NotPermitted(_READ_ONLY, needs="admin", ruling=restriction)
    if restriction == "admins_only" and kind in ("post", "shared_key"):
        raise NotPermitted(_ADMINS_ONLY, needs="admin", ruling=restriction)


def _is_admin_or_self(group: Group, receiver: bytes | None) -> bool:
    if receiver is None or group.own is None:
        return False
    return isinstance(receiver, Heir) or receiver == group.own.person.key or group.roster.is_admin(receiver)
