"""The methods that list and withdraw a group's invitations."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Literal

from msgspec import Meta

from kukuri_sidecar.common_types import PAGE_LIMIT, Cursor, EndpointIdHex, Limit, PersonHex, Result
from kukuri_sidecar.errors import UnknownMember
from kukuri_sidecar.notes import Note
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.groups import (
    READ_ERRORS,
    WRITE_ERRORS,
    GroupChangeResult,
    GroupParams,
    IdText,
    admitted,
    changed,
)
from kukuri_sidecar.rpc.methods.values import literal, page_of, read_topic_id
from kukuri_sidecar.rpc.registry import rpc

if TYPE_CHECKING:
    from kukuri_sidecar.proto.group.group import Group
    from kukuri_sidecar.proto.group.log import Entry, Grant
    from kukuri_sidecar.rooms.groups.membership import Membership
    from kukuri_sidecar.wire.group_log import Invite

UNHEARD = Note("withdrawal_unheard", "no member is online: the others still honour it for now")


class GroupInvitation(Result):
    """An invitation or a link. Its string is not kept."""

    invitation_id: Annotated[str, Meta(description="Its id, for `group.withdraw`.")]
    role: Annotated[
        Literal["member", "keeper", "device"],
        Meta(description="Whether it is for a member, a keeper or a device."),
    ]
    person: Annotated[PersonHex, Meta(description="Who has made it.")]
    uses: Annotated[int, Meta(description="How many times it can be used.")]
    used_by: Annotated[list[EndpointIdHex], Meta(description="The devices that it has admitted.")]
    expires_at_ms: Annotated[int, Meta(description="Unix time in milliseconds at which it expires.")]
    state: Annotated[
        Literal["open", "used", "expired", "withdrawn"],
        Meta(description="Only an `open` invitation can be used."),
    ]
    heard: Annotated[
        bool,
        Meta(
            description="false: no other device or keeper is known to have heard of it, so this node should "
            "stay online. See `group.heard`."
        ),
    ]
    approval: Annotated[
        bool,
        Meta(
            description="true: it only lets people ask the admins. It never runs out, and `uses` and "
            "`expires_at_ms` have their largest values."
        ),
    ]
    made_at_ms: Annotated[
        int | None,
        Meta(description="Unix time in milliseconds at which this device made it; null on others."),
    ]
    seen_at_ms: Annotated[
        int | None,
        Meta(
            description="Unix time in milliseconds at which this device first had it, so it is at least that "
            "old. null: that was before version 0.11.0."
        ),
    ]
    withdrawal_unheard: Annotated[
        bool,
        Meta(
            description="true: it is withdrawn, but no other device or keeper is known to have heard of "
            "that. The other members still honour it, so this node should stay online."
        ),
    ]
    used_late_by: Annotated[
        list[EndpointIdHex],
        Meta(
            description="The devices that it has admitted although it was withdrawn, as the two members had "
            "not heard of each other's act. They are in doubt until an admin decides. Empty with `approval`."
        ),
    ]


class GroupInvitationsParams(GroupParams):
    """Params of `group.invitations`."""

    limit: Limit = PAGE_LIMIT
    cursor: Cursor = None


class GroupInvitationsResult(Result):
    """Result of `group.invitations`."""

    invitations: Annotated[list[GroupInvitation], Meta(description="One page, ordered by id.")]
    cursor: Cursor


class GroupWithdrawParams(GroupParams):
    """Params of `group.withdraw`."""

    invitation_id: Annotated[IdText, Meta(description="From `topic.invite` or `group.invitations`.")]


@rpc("group.invitations", errors=READ_ERRORS)
def group_invitations(call: Call, params: GroupInvitationsParams) -> GroupInvitationsResult:
    """List the invitations and links of a group, whoever has made them."""
    from kukuri_sidecar.proto.group.log import terms_of

    membership = call.server.node.groups.of(read_topic_id(params.topic_id, "topic_id"))
    group, doors = membership.group, membership.group.rulings.doors
    grants = {
        name: (one, terms)
        for name, one in group.log.grants.items()
        if (terms := terms_of(one)) and not _is_approval(one)
    }
    names, cursor = page_of([*(grants | doors)], lambda one: one, params.limit, params.cursor)
    page = [_personal(membership, *grants[one]) if one in grants else _door(membership, one) for one in names]
    return GroupInvitationsResult(page, cursor)


@rpc("group.withdraw", errors=WRITE_ERRORS)
async def group_withdraw(call: Call, params: GroupWithdrawParams) -> GroupChangeResult:
    """Withdraw an invitation or a link. People who are known to have used it already stay in the group.

    For an invitation that needs approval, this also drops all its open requests. Only an admin can do that.
    """
    from kukuri_sidecar.wire.rulings import Door

    membership = admitted(call, params)
    group = membership.group
    grant = group.log.grants.get(name := read_topic_id(params.invitation_id, "invitation_id"))
    if name in group.rulings.doors and grant is None:
        if name in group.rulings.open_doors:
            group.rule(name, Door(False))
    elif grant is None or grant.kind not in ("invitation", "link"):
        raise UnknownMember("the group has no invitation with this id: see group.invitations")
    elif not grant.is_ended:
        group.end([grant])
    await membership.commit()
    return changed(None if membership.topic.join.neighbors else UNHEARD)


def _personal(membership: Membership, grant: Grant, terms: Invite) -> GroupInvitation:
    group = membership.group
    state, (made_at_ms, seen_at_ms) = group.obstacle(grant), _dates_of(membership, grant.made[0])
    would_admit = state == "withdrawn" and group.wall_ms() <= terms.expires_ms
    late = (one for one in grant.below if not any(made.is_within(grant.chain) for made in one.made))
    return GroupInvitation(
        invitation_id=grant.id.hex(),
        role=terms.invited_as,
        person=grant.above[0].person.key.hex(),
        uses=terms.uses,
        used_by=[user.key.hex() for user in group.roster.users_of(grant)],
        expires_at_ms=terms.expires_ms,
        state=literal(state or "open"),
        heard=membership.is_heard(grant.id),
        approval=False,
        made_at_ms=made_at_ms,
        seen_at_ms=seen_at_ms,
        withdrawal_unheard=would_admit and _are_unheard(membership, grant.all_ends),
        used_late_by=sorted(one.key.hex() for one in late),
    )


def _door(membership: Membership, key: bytes) -> GroupInvitation:
    from kukuri_sidecar.wire.group_log import LAST_MS, MAX_USES
    from kukuri_sidecar.wire.rulings import Door

    group = membership.group
    entry, _ = group.rulings.doors[key]
    made_at_ms, seen_at_ms = _dates_of(membership, entry)
    closings = [
        one for one, door in group.log.rulings[Door][key] if isinstance(door, Door) and not door.is_on
    ]
    return GroupInvitation(
        invitation_id=key.hex(),
        role="member",
        person=entry.chain[0].person.key.hex(),
        uses=MAX_USES,
        used_by=sorted(one.hex() for one in _approved_at(group, key)),
        expires_at_ms=LAST_MS,
        state="open" if key in group.rulings.open_doors else "withdrawn",
        heard=membership.is_heard(entry.id),
        approval=True,
        made_at_ms=made_at_ms,
        seen_at_ms=seen_at_ms,
        withdrawal_unheard=key not in group.rulings.open_doors and _are_unheard(membership, closings),
        used_late_by=[],
    )


def _dates_of(membership: Membership, entry: Entry) -> tuple[int | None, int | None]:
    """Return when this device made a record, and when it first had it."""
    seen_at_ms = membership.sightings.at_ms.get(entry.id)
    return seen_at_ms if entry.chain[0].key == membership.group.device.endpoint_id else None, seen_at_ms


def _are_unheard(membership: Membership, ends: Sequence[Entry]) -> bool:
    """Return whether another device could admit, and none is known to hold one of these records."""
    group = membership.group
    has_others = any(key != group.device.endpoint_id for key in membership.people.devices)
    return bool(ends) and has_others and not any(membership.is_heard(one.id) for one in ends)


def _is_approval(grant: Grant) -> bool:
    """Return whether this is the invitation that an approval writes, which was never anybody's to pass on."""
    from kukuri_sidecar.proto.group.log import terms_of

    terms = terms_of(grant)
    return terms is not None and grant.kind == "invitation" and not terms.expires_ms


def _approved_at(group: Group, door: bytes) -> set[bytes]:
    """Return the devices that came by a door. No record names it, but their tickets derive from it."""
    from kukuri_sidecar.proto.group.asking import public_key, ticket_at
    from kukuri_sidecar.wire.group_log import Admit

    approvals = filter(_is_approval, group.log.grants.values())
    bodies = (
        made.record.body for via in approvals for one in group.roster.users_of(via) for made in one.made
    )
    requests = (one.request for one in bodies if isinstance(one, Admit))
    return {one.device for one in requests if one.key == public_key(ticket_at(door, one.nonce))}
