"""The methods of a person's account."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, convert, field

from kukuri_sidecar.common_types import (
    MAX_PEER_TEXT_CHARS,
    Discard,
    DryRun,
    EndpointIdHex,
    EndpointIdText,
    LossReasons,
    Params,
    PeerText,
    PersonHex,
    Result,
    TopicIdHex,
    TopicIdText,
)
from kukuri_sidecar.errors import (
    OUTSIDE_GROUP,
    DeviceKeyShared,
    InvalidPeer,
    InvitationExpired,
    LastCopy,
    MemberAbsent,
    ModeMismatch,
    MoveIncomplete,
    NotPermitted,
    Removed,
    StorageError,
    UnknownMember,
    UnknownTopic,
)
from kukuri_sidecar.events import AccountStanding, Unlocked
from kukuri_sidecar.notes import Note, Notes, NoteText, noted
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.values import (
    invalid,
    read_endpoint_id,
    read_peer,
    read_topic_id,
    require_profile,
)
from kukuri_sidecar.rpc.registry import rpc

_ERRORS = (ModeMismatch, NotPermitted, *OUTSIDE_GROUP, StorageError)
_UNSAVED = Note("account_not_remembered", "the account is not remembered, as this node has no profile")

SecretText = Annotated[str, Meta(max_length=MAX_PEER_TEXT_CHARS)]
DeviceName = Annotated[str, Meta(max_length=64)] | None
PrivateMessages = Annotated[
    bool, Meta(description="true: this device hands its earlier private conversations to the other devices.")
]


class AccountCreateParams(Params):
    """Params of `account.create`."""

    private_messages: PrivateMessages = True
    name: Annotated[DeviceName, Meta(description="A name for this device.")] = None


class AccountCreateResult(Result):
    """Result of `account.create`."""

    recovery: Annotated[str, Meta(description="The recovery secret. No device stores it: the user must.")]
    note: NoteText
    notes: Notes


class AccountUnlockParams(Params):
    """Params of `account.unlock`."""

    recovery: Annotated[SecretText, Meta(description="The recovery secret, as it was copied or typed.")]


class AccountLinkParams(Params):
    """Params of `account.link`."""

    role: Annotated[Literal["device", "keeper"], Meta(description="Whom the link is for.")] = "device"
    name: Annotated[DeviceName, Meta(description="A name for the new device, which it cannot change.")] = None


class AccountLinkResult(Result):
    """Result of `account.link`."""

    link: Annotated[
        str, Meta(description="A device passes it to `account.join`; a keeper takes it as an invitation.")
    ]


class AccountJoinParams(Params):
    """Params of `account.join`."""

    secret: Annotated[SecretText, Meta(description="A link, or the recovery secret, which also unlocks.")]
    bootstrap: Annotated[
        list[PeerText], Meta(max_length=64, description="The keeper or other devices, as in `topic.join`.")
    ] = field(default_factory=list)
    private_messages: PrivateMessages = True
    name: Annotated[
        DeviceName, Meta(description="A name for this device. With a link, only the link's name counts.")
    ] = None
    same_device: Annotated[
        bool,
        Meta(
            description="true: join although this device was restored with a key that a group has removed. "
            "That group then still needs `account.add`. false: fail with `device_key_shared`."
        ),
    ] = False


class AccountFetchParams(Params):
    """Params of `account.fetch`."""

    endpoint_id: EndpointIdText


class AccountRestOfFolder(Result):
    """A folder with the files that could still be read."""

    name: Annotated[str, Meta(description="The name of the folder.")]
    size: Annotated[int, Meta(description="The bytes of all its files.")]
    hash: Annotated[str, Meta(description="The hash of the new folder.")]
    ticket: Annotated[str, Meta(description="The ticket for `blob.get`.")]
    files: Annotated[int, Meta(description="How many files it has.")]


class AccountUnreadableFile(Result):
    """A file that the other device held, but that was changed or deleted on its disk."""

    topic_id: TopicIdHex
    ticket: Annotated[str, Meta(description="The ticket of the file, or of its folder.")]
    name: Annotated[
        str | None,
        Meta(description="Its path in the folder, or the `name` beside its `ticket` in a JSON payload."),
    ]
    rest: Annotated[
        AccountRestOfFolder | None,
        Meta(description="A folder with the other files, which this device holds."),
    ]


class AccountFetchResult(Result):
    """Result of `account.fetch`."""

    fetched: Annotated[
        list[TopicIdHex],
        Meta(description="Groups that were fetched whole. The other device may leave these."),
    ]
    incomplete: Annotated[list[TopicIdHex], Meta(description="Groups of which something may be missing.")]
    note: Annotated[str | None, Meta(description="Why something is missing, in English; null: nothing is.")]
    notes: Notes
    unreadable: Annotated[
        list[AccountUnreadableFile],
        Meta(description="What keeps a group `incomplete` that lacks nothing else. The user may give it up."),
    ]


class AccountRemoveParams(Params):
    """Params of `account.remove`."""

    endpoint_id: EndpointIdText
    dry_run: DryRun = False


class AccountRemoveResult(Result):
    """Result of `account.remove`."""

    exposed: Annotated[
        list[TopicIdHex], Meta(description="Groups whose person's key the device stored, so a thief has it.")
    ]
    incomplete: Annotated[
        list[TopicIdHex],
        Meta(description="Groups of which it may hold more than this device; all, if it is offline."),
    ]
    pending: Annotated[
        list[TopicIdHex],
        Meta(description="Groups in which nobody else has heard of it yet, or which this device is not in."),
    ]
    unknown: Annotated[list[EndpointIdHex], Meta(description="The person's devices outside the account.")]
    note: Annotated[str | None, Meta(description="The warnings of `group.remove`, from the first call only.")]
    notes: Notes


class AccountAddParams(Params):
    """Params of `account.add`. Give `topic_id` or `endpoint_id`."""

    topic_id: Annotated[TopicIdText | None, Meta(description="A `local` or `offered` group.")] = None
    endpoint_id: Annotated[EndpointIdText | None, Meta(description="A `held` device.")] = None
    same_device: Annotated[
        bool,
        Meta(
            description="true: enter although this device was restored with a key that the group has "
            "removed, which lets the old computer in too. false: fail with `device_key_shared`."
        ),
    ] = False


class AccountForgetParams(Params):
    """Params of `account.forget`."""

    topic_id: Annotated[TopicIdText, Meta(description="An `offered` or `waiting` group that is not joined.")]


class AccountFinishMoveParams(Params):
    """Params of `account.finish_move`."""

    endpoint_id: Annotated[EndpointIdText, Meta(description="The new device.")]
    without: Annotated[
        list[TopicIdText],
        Meta(description="The `incomplete` rooms that the user has agreed to leave behind on this device."),
    ] = field(default_factory=list)
    remove_blobs: Annotated[
        bool, Meta(description="Also remove the files of the moved groups, as `blob.clear` does.")
    ] = False
    dry_run: Annotated[
        bool, Meta(description="true: the new device fetches as usual, but this one leaves nothing.")
    ] = False


class AccountFinishMoveResult(Result):
    """Result of `account.finish_move`."""

    moved: Annotated[
        list[TopicIdHex],
        Meta(description="The groups that the new device has whole, and this one leaves or would."),
    ]
    incomplete: Annotated[
        list[TopicIdHex],
        Meta(description="The rooms of which the new device may lack something. They stay on this one."),
    ]
    note: Annotated[
        str | None, Meta(description="Why rooms are `incomplete`, and the warnings of the leaves.")
    ]
    notes: Notes


class AccountLeaveParams(Params):
    """Params of `account.leave`."""

    discard: Discard = False
    dry_run: DryRun = False


class AccountLeaveResult(Result):
    """Result of `account.leave`."""

    note: Annotated[
        str | None,
        Meta(description="Names the groups whose person's key is not stored here, and the links that end."),
    ]
    notes: Notes
    reasons: LossReasons


class AccountDevice(Result):
    """One device of the account."""

    endpoint_id: EndpointIdHex
    standing: Annotated[
        Literal["active", "held", "left", "removed"],
        Meta(description="A `held` device may be stolen, and gets no groups: release or remove it."),
    ]
    name: Annotated[str | None, Meta(description="The name that it was given when it came.")]
    linked_ms: Annotated[int | None, Meta(description="When it came, in Unix ms; null: not known.")]


class AccountRoom(Result):
    """One group of the account or of this device."""

    topic_id: TopicIdHex
    name: Annotated[str | None, Meta(description="The name that the group was created with.")]
    person: Annotated[PersonHex | None, Meta(description="Who the user is in it; null: not known yet.")]
    left_by: Annotated[list[EndpointIdHex], Meta(description="The devices that have left it.")]
    recoverable: Annotated[bool, Meta(description="true: the recovery secret opens its person's key.")]
    status: Annotated[
        Literal["in", "waiting", "offered", "local"],
        Meta(
            description="`in`: this device is in it. `waiting`: it is on its way in. `offered`: "
            "`account.add` enters it. `local`: it stays on this device until `account.add` shares it."
        ),
    ]
    note: NoteText
    notes: Notes


class AccountResult(Result):
    """The account, by what this device knows."""

    standing: AccountStanding
    unlocked: Unlocked
    devices: Annotated[list[AccountDevice], Meta(description="The devices, this one too.")]
    keepers: Annotated[list[EndpointIdHex], Meta(description="The keepers of the account itself.")]
    rooms: Annotated[list[AccountRoom], Meta(description="The groups.")]
    store: Annotated[
        TopicIdHex | None,
        Meta(description="The `topic_id` of the person's settings, for `state.*` only; null: not in yet."),
    ]
    note: NoteText
    notes: Notes


@rpc("account.create", errors=(ModeMismatch, StorageError))
async def account_create(call: Call, params: AccountCreateParams) -> AccountCreateResult:
    """Make an account, share this device's groups with it, and unlock it for ten minutes.

    If this device has an account already, or has no profile and is not `ephemeral`, the error is
    `mode_mismatch`.
    """
    node = call.server.node
    require_profile(node, "an account")
    recovery = await node.accounts.create(private_messages=params.private_messages, name=params.name or "")
    return AccountCreateResult(recovery, *noted([None if node.autosave else _UNSAVED]))


@rpc("account.get")
def account_get(call: Call) -> AccountResult:
    """List the account's devices and groups. `account.changed` events report the changes."""
    return _shown(call)


@rpc("account.unlock", errors=(ModeMismatch, Removed, StorageError))
async def account_unlock(call: Call, params: AccountUnlockParams) -> AccountResult:
    """Let this device link, remove and release devices for ten minutes, or until the process ends.

    Without an account, the error of this and the following methods is `mode_mismatch`.
    """
    await call.server.node.accounts.require().unlock(params.recovery)
    return _shown(call)


@rpc("account.lock", errors=(ModeMismatch, StorageError))
async def account_lock(call: Call) -> AccountResult:
    """Forget the secret now, and withdraw the unused links for devices."""
    await call.server.node.accounts.require().lock()
    return _shown(call)


@rpc("account.link", errors=_ERRORS)
async def account_link(call: Call, params: AccountLinkParams) -> AccountLinkResult:
    """Make a link for one device or keeper. A device's link works while this one is unlocked and online."""
    return AccountLinkResult(await call.server.node.accounts.require().link(params.role, params.name or ""))


@rpc("account.join", errors=(ModeMismatch, InvalidPeer, InvitationExpired, StorageError, DeviceKeyShared))
async def account_join(call: Call, params: AccountJoinParams) -> AccountResult:
    """Make this device one of an account. The call waits for the disk, but not for the network.

    Ask the user first: the account's owner gets the keys of all groups that this device joins afterwards.
    """
    bootstrap = tuple(read_peer(text, at) for at, text in enumerate(params.bootstrap))
    call.server.node.peers.note_named(*bootstrap)
    await call.server.node.accounts.join(
        params.secret,
        bootstrap,
        private_messages=params.private_messages,
        name=params.name or "",
        same_device=params.same_device,
    )
    return _shown(call)


@rpc("account.fetch", errors=(ModeMismatch, *OUTSIDE_GROUP, StorageError, UnknownMember), waits=True)
async def account_fetch(call: Call, params: AccountFetchParams) -> AccountFetchResult:
    """Fetch another device's sealed keys, messages, state and private messages, and its files that they name.

    Call it on the computer that stays, before the other is retired. It needs no unlock and removes nothing.
    It reports `account.fetching`, and runs for as long as data arrives. A repeated call resumes.
    """
    account, device = call.server.node.accounts.require(), read_endpoint_id(params.endpoint_id)
    outcome = await account.fetch(device, call.request_id)
    fetched, incomplete = ([one.hex() for one in ids] for ids in (outcome.fetched, outcome.incomplete))
    unreadable = [
        AccountUnreadableFile(topic_id, ticket, name, AccountRestOfFolder(*rest) if rest else None)
        for topic_id, ticket, name, rest in outcome.unreadable
    ]
    return AccountFetchResult(fetched, incomplete, *noted(outcome.notes), unreadable)


@rpc("account.remove", errors=(*_ERRORS, UnknownMember), waits=True)
async def account_remove(call: Call, params: AccountRemoveParams) -> AccountRemoveResult:
    """Remove a device from the account and all its groups, for good. This device must be unlocked.

    The call waits a few seconds at most for others to hear of it. Repeat it to see what is still `pending`.
    """
    account, device = call.server.node.accounts.require(), read_endpoint_id(params.endpoint_id)
    removal, notes = account.rehearse_removal(device) if params.dry_run else await account.remove(device)
    partial = await account.completeness.incomplete(device, dry_run=params.dry_run)
    lists = removal.exposed, partial, removal.pending, removal.unknown
    exposed, incomplete, pending, unknown = ([one.hex() for one in ids] for ids in lists)
    return AccountRemoveResult(exposed, incomplete, pending, unknown, *noted(notes))


@rpc("account.add", errors=(*_ERRORS, UnknownTopic, UnknownMember, DeviceKeyShared))
async def account_add(call: Call, params: AccountAddParams) -> AccountResult:
    """Share a `local` group, enter an `offered` one, or, while unlocked, release a `held` device."""
    accounts = call.server.node.accounts
    if params.topic_id and not params.endpoint_id:
        account, room = accounts.require(), read_topic_id(params.topic_id, "topic_id")
        await account.add_room(room, same_device=params.same_device)
    elif params.endpoint_id and not params.topic_id:
        await accounts.require().release(read_endpoint_id(params.endpoint_id))
    else:
        raise invalid("topic_id", "exactly one of topic_id and endpoint_id is expected")
    return _shown(call)


@rpc("account.forget", errors=(ModeMismatch, StorageError, UnknownTopic))
async def account_forget(call: Call, params: AccountForgetParams) -> AccountResult:
    """Stop listing a group that this device is not in. Its key stays, so `account.add` still enters it.

    If this device has the group, the error is `mode_mismatch`.
    """
    await call.server.node.accounts.require().forget_room(read_topic_id(params.topic_id, "topic_id"))
    return _shown(call)


@rpc(
    "account.finish_move",
    errors=(
        ModeMismatch,
        *OUTSIDE_GROUP,
        LastCopy,
        MemberAbsent,
        MoveIncomplete,
        StorageError,
        UnknownMember,
        UnknownTopic,
    ),
    waits=True,
)
async def account_finish_move(call: Call, params: AccountFinishMoveParams) -> AccountFinishMoveResult:
    """Erase the groups that a new device holds whole, and leave the account. It needs no unlock.

    Call it on the old computer, after `account.fetch` on the new one, which must be online and fetches what
    has come since. No other room is erased: unless `without` names it, the call fails with `move_incomplete`.
    """
    from kukuri_sidecar.rooms.leaving.moving import Move

    node, device = call.server.node, read_endpoint_id(params.endpoint_id)
    without = {read_topic_id(one, f"without[{at}]") for at, one in enumerate(params.without)}
    move = Move(node.leaving, node.groups, node.accounts.require(), device, remove_blobs=params.remove_blobs)
    moved, incomplete, notes = await move.finish(without, dry_run=params.dry_run)
    return AccountFinishMoveResult(
        [one.hex() for one in moved], [one.hex() for one in incomplete], *noted(notes)
    )


@rpc("account.leave", errors=(ModeMismatch, LastCopy, StorageError), waits=True)
async def account_leave(call: Call, params: AccountLeaveParams) -> AccountLeaveResult:
    """Take this device out of the account. It keeps its groups and, if unlocked, stores their keys.

    If only this device holds the person's key of a group that it is not in, the call fails with `last_copy`
    and the reason `last_admin`, unless you pass `discard`.
    """
    notes, reasons = await call.server.node.leaving.leave_account(
        discard=params.discard, dry_run=params.dry_run
    )
    return AccountLeaveResult(*noted(notes), reasons)


def _shown(call: Call) -> AccountResult:
    if account := call.server.node.accounts.current:
        return convert(account.describe(), AccountResult)
    return AccountResult(None, False, [], [], [], None, None, [])
