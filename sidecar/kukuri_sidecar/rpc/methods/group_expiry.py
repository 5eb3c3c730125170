"""The method with which admins let a group's messages expire."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from kukuri_sidecar.common_types import Discard
from kukuri_sidecar.errors import LastCopy, NotPermitted
from kukuri_sidecar.notes import Note
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.groups import WRITE_ERRORS, GroupChangeResult, GroupParams, admitted, changed
from kukuri_sidecar.rpc.registry import rpc
from kukuri_sidecar.wire.rulings import LEAST_HOURS, MOST_HOURS, Expiry

NOT_ERASING = Note(
    "not_erasing",
    "these devices or keepers run an older version, and erase nothing until they are updated: {}",
    "endpoint_ids",
)
MAY_NOT_ERASE = Note(
    "may_not_erase",
    "these devices or keepers have not shown their version, and erase nothing if it is an older one: {}",
    "endpoint_ids",
)


class GroupSetExpiryParams(GroupParams):
    """Params of `group.set_expiry`."""

    hours: Annotated[
        Annotated[int, Meta(ge=LEAST_HOURS, le=MOST_HOURS)] | None,
        Meta(description="How long a message lives, counted from its date; null: for ever."),
    ]
    discard: Discard = False


@rpc("group.set_expiry", errors=(*WRITE_ERRORS, LastCopy))
async def group_set_expiry(call: Call, params: GroupSetExpiryParams) -> GroupChangeResult:
    """Have each device and keeper erase every message and its files after `hours`. Only an admin can.

    A new or shorter period fails with `last_copy` and the reason `messages`, unless the group is known to
    have none. With `discard`, they stay for one more period, in which any admin can undo it. The notes name
    who does not erase yet. Repeating the call writes nothing.
    """
    from kukuri_sidecar.proto.history.expiry import agreed_ms, since_for

    membership, hours = admitted(call, params), params.hours
    group, history = membership.group, call.server.node.history.of(membership.topic.topic_id)
    if not group.is_admin:
        raise NotPermitted("only an admin can set the expiry: ask the owner for that role", needs="admin")
    if hours != (old.hours if (old := group.rulings.expiry) else None):
        is_alone = all(one.kind == "keeper" or one is group.own for one in group.log.devices)
        synced = history.catch_up.synced if membership.has_caught_up else None
        has_all = history.is_whole and (is_alone or bool(synced and synced.complete))
        now_ms = max(group.wall_ms(), agreed_ms(history.clocks_ms()) or 0)
        since_ms, loses = since_for(old, hours, now_ms, is_empty=has_all and not len(history.store))
        if loses and not params.discard:
            raise LastCopy(
                f"the messages that the group has would be erased too, in {hours} hours: pass `discard` if "
                "that is wanted",
                reasons=["messages"],
            )
        group.rule(group.log.group_id, Expiry(hours is not None, hours or MOST_HOURS, since_ms))
    await membership.commit()
    if hours is None:
        return changed()
    await membership.hear_versions()
    named = (NOT_ERASING, membership.versions.older()), (MAY_NOT_ERASE, membership.versions.unknown())
    return changed(*(note.of([one.hex() for one in peers]) for note, peers in named if peers))
