"""The sentences of a topic's findings. Programs can rely on the codes, whose meaning never changes."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from kukuri_sidecar.wire.ids import BlobHash, EndpointId

COMPARE = "Compare the fingerprint with a member: if the two differ, the name or the password differs."
_ASK_ADMIN = "Ask an admin for a new invitation."
_BY_ITSELF = "Nothing: keep the app running."

TEXTS = {  # code: (message, remedy)
    "working_offline": ("This device is switched to working offline.", "Switch it back online."),
    "paused": ("This room is paused on this device.", "Join it again."),
    "removed": ("This device is no longer in the group.", _ASK_ADMIN),
    "in_doubt": ("This device is out of the group until an admin confirms it.", "Ask an admin to do so."),
    "invitation_expired": ("The invitation has expired.", _ASK_ADMIN),
    "invitation_used": ("The invitation has been used up.", _ASK_ADMIN),
    "invitation_withdrawn": ("The invitation was withdrawn.", _ASK_ADMIN),
    "group_full": ("The group has as many devices as it can have.", "Ask an admin to remove one."),
    "awaiting_admission": (
        "No member has let this device into the group yet. Only one who has heard of the invitation can.",
        "Keep the app running while the person who invited you is online.",
    ),
    "request_unsent": (
        "No member or keeper has taken this device's request to join.",
        "Keep the app running until one is online.",
    ),
    "awaiting_approval": (
        "A member or keeper holds this device's request to join, and no admin's decision has arrived.",
        "Wait for an admin. This device keeps asking, and joining again asks at once.",
    ),
    "other_device_asks": (
        "This device has sent no request to join, as it follows another device of the account.",
        "Keep both online until an admin has approved that one. If it stays away, remove it from the "
        "account, or join with `ask_anyway`, which can make you two persons.",
    ),
    "persons_differ": (
        "The account's devices were let into this group separately, and are different persons in it. "
        "A private message reaches only one of these persons.",
        "While a member is online, leave the group on the devices of one person, and call `account.add` "
        "there. Leaving erases their private messages, and not all may come back: first copy what you need.",
    ),
    "requests_full": (
        "The members and keepers that were asked have no room for this device's request to join.",
        "Keep the app running, as it asks again. An admin can make room, or send a personal invitation.",
    ),
    "join_declined": (
        "An admin has declined or removed this device.",
        "Ask an admin for a personal invitation. Unless it was removed, it can also ask by a new link.",
    ),
    "invitation_unknown": (
        "Somebody asks to get in by an invitation that this device has not heard of.",
        "Keep the app running, and ask the person who made the invitation to come online.",
    ),
    "password_left_out": (
        "This room is public, but this device has also joined a private room of the same name.",
        "Join with the password or the invitation.",
    ),
    "no_way_to_meet": (
        "No way of finding members by name is in use, and no member's address is known.",
        "Join by an invitation, or set `rendezvous.pkarr` to true. Unless `relay.mode` is `only`, "
        "also check `enable_dht` and `dht.bootstrap_nodes`.",
    ),
    "peer_blocked": (
        "A known member is blocked on this device, or banned for a while.",
        "See `peer.list` for the reason, and unblock it if that was a mistake.",
    ),
    "peer_other_protocol": ("A known member speaks another protocol.", "Update both programs."),
    "peer_wrong_identity": (
        "Another device answers at the address of a known member.",
        "Ask for a new invitation or ticket.",
    ),
    "peer_refused": (
        "A known member refuses the connection.",
        "Ask its owner whether it is full or has blocked this device.",
    ),
    "max_peers_reached": ("This device has as many connections as it may have.", "Raise `max_peers`."),
    "keeper_full": (
        "A keeper of this room is full or cannot write to its disk, "
        "so new messages may reach only the members who are online.",
        "Ask its operator to raise its limits or check its disk, or add another keeper.",
    ),
    "no_keeper": (
        "This group has no keeper, so messages pass only between members who are online together.",
        "Nothing, if that is intended. Otherwise an admin can enrol the group.",
    ),
    "keeper_refused": (
        "A device in `keepers` answers, but has not taken this group, or no longer has it.",
        "Ask its operator whether it runs with `--enrol`, has space, and has not deleted the group. "
        "If it has lost its data, the members offer it the group again by themselves.",
    ),
    "keeper_unreachable": (
        "A keeper of this room does not answer, so new messages may reach only the members who are online.",
        "Ask its operator whether it is running. If it is gone for good, remove it and add another.",
    ),
    "peer_not_in_room": (
        "A device that should be a member answers, but is not in this room, so it introduces nobody.",
        "Have it join the room, or name a member instead. If it has joined, compare the two fingerprints: if "
        "they differ, the name or the password differs.",
    ),
    "shared_address": (
        "An address announced for this room has the same public IP address as this device, and does not "
        "answer: it is a member behind the same router, which has no hairpin, or this device before a "
        "restart.",
        "On both devices, turn on one of these: local discovery (`enable_local`), `rendezvous.pkarr`, "
        "a relay (`relay.urls`), or the scheme `tracker`.",
    ),
    "members_unreachable": (
        "Members are known or have been here lately, but none of them answers.",
        "Ask one to open the app. If it is open, a firewall is in the way: check `relay.urls` on both sides.",
    ),
    "knocking": (
        "This device has left its addresses for absent members in the DHT, sealed for each of them.",
        "Keep the app running. A member who is online answers within five minutes, unless its version is "
        "before 0.12.0. Without a relay on both sides, some routers still keep the two apart.",
    ),
    "box_spoiled": (
        "Somebody has frozen or overwritten {whose} box in the DHT, so meeting may need a relay.",
        "Use a network in which a relay of `relay.urls` answers, or join by a new invitation while both are "
        "online. The box recovers two hours after its last write.",
    ),
    "mtu_too_small": (
        "Small packets reach a peer, but full-size ones do not: the MTU is too small, or QUIC is filtered.",
        "Raise the MTU of the VPN or router to at least 1,280 bytes, or add a relay if there is none.",
    ),
    "listing_delayed": (
        "The pkarr relay takes only a few writes a minute, and this device is not listed there yet.",
        "Wait, or join by an invitation.",
    ),
    "searching": ("The search for members has only just begun.", "Wait ten seconds."),
    "alone": ("Nobody else was found in this {kind}.", f"{COMPARE} If they agree, stay online together."),
    "neighbors_silent": (
        "The members that were connected have stopped answering.",
        "Check the network on both sides. The room reconnects by itself.",
    ),
    "storage_failing": ("This device cannot use its stored {what}.", "{remedy}."),
    "state_full": (
        "The shared state has reached `state.max_bytes`, so this device lacks entries of others.",
        "Raise that limit, or delete large entries.",
    ),
    "update_needed": (
        "The group's log has a change that this version of the sidecar cannot read, so this device misses it "
        "and the later ones, even removals.",
        "Update the app on this device.",
    ),
    "log_incomplete": (
        "This device lacks some of the group's changes of members and keys, so it may list removed devices "
        "or be unable to read new messages.",
        "Keep the app running while another member is online. On a slow line this can take minutes.",
    ),
    "syncing": ("This device is still fetching the {what}.", _BY_ITSELF),
    "sync_stalled": (
        "A member has not handed over all of the {what}.",
        "Keep the app running, as it tries again. If this stays, diagnose the room on that member's device.",
    ),
    "not_saved": (
        "The connected members and keepers were asked for over a minute, and have not saved this device's "
        "changes to the {what}.",
        "Keep this device's data. Ask their owners to check for a full disk or lower limits, or have another "
        "member come online.",
    ),
    "no_profile": (
        "This device's changes stay unsent, as the connected members run without a profile, and lose their "
        "copies when they end.",
        "Have a member with a profile or a keeper come online, or give those members a data folder.",
    ),
    "files_unsent": ("Some shared files are only on this device, as {cause}.", "{remedy}"),
    "unsent": ("{count} of this device's messages cannot leave until a member is connected.", _BY_ITSELF),
    "sending": (
        "Messages wait on this device, as the connection or a member is slower than they are sent.",
        "Keep the app running, or send less. Check `bandwidth` if you have set it.",
    ),
    "listeners_without_address": (
        "Signals do not reach some members that listen, as this device knows no address of theirs.",
        "Use a relay or a discovery source on all devices, or pass their tickets to `peer.connect`. "
        "Messages still arrive, through other members.",
    ),
    "listeners_unreachable": (
        "Signals do not reach some members that listen, as the connections to them have failed.",
        "Check `relay.urls` and `max_peers` on both sides. Messages still arrive, through other members.",
    ),
    "too_many_listeners": (
        "{count} members listen for signals, and a device sends to {most} at most.",
        "Use `topic.publish` with `keep: false` in a room of this size.",
    ),
    "messages_rejected": (
        "This device has just rejected a message, with the reason `{reason}`.",
        "Use the same `mode` and `max_message_bytes` on every device, and set their clocks.",
    ),
    "not_erasing": (
        "The group's messages expire, but these devices or keepers run an older version, and erase nothing.",
        "Update the app or the keeper there. Each then erases one period later.",
    ),
    "version_differs": (
        "A member runs version {theirs} of the sidecar, and this device runs {ours}.",
        "They work together, but update the older one if data is missing.",
    ),
}


class Finding(Struct, frozen=True):
    """One reason why members do not meet or data does not pass. Its texts hold no ids, names or secrets."""

    code: str
    message: str
    remedy: str
    peers: tuple[EndpointId, ...] = ()
    files: tuple[BlobHash, ...] = ()


ALONE_IN_GROUP = Finding(
    "alone",
    "Nobody else was found in this group.",
    "Compare the fingerprint with a member: if the two differ, you are in two groups, and one of you needs "
    "an invitation. If they agree, stay online together.",
)


def not_in_group(peers: Iterable[EndpointId]) -> Finding:
    """Return ``peer_not_in_room`` for a group, which has no password to get wrong."""
    return Finding(
        "peer_not_in_room",
        "A device answers, but has left or paused this group, or one of you has not heard of the other.",
        "Ask its owner to open the group. If it is new, the person who invited it should come online.",
        tuple(peers),
    )


def outside_room(peers: Iterable[EndpointId]) -> Finding:
    """Return ``peer_not_in_room`` for peers of the configuration, which nobody has called members."""
    return Finding(
        "peer_not_in_room",
        "A peer in `bootstrap_peers` answers, but is not in this room, and such a peer introduces nobody.",
        "Have that peer join the room, name a member instead, or turn on a search by name, such as the DHT.",
        tuple(peers),
    )


SILENT_ADDRESS = Finding(
    "members_unreachable",
    "An address is announced for this room, but no member answers there. It may be a stranger's.",
    "If a member has the app open, a firewall is in the way: check `relay.urls` on both sides.",
)


def finding(code: str, peers: Iterable[EndpointId] = (), **values: object) -> Finding:
    """Return a finding with the texts of its code."""
    message, remedy = TEXTS[code]
    return Finding(code, message.format(**values), remedy.format(**values), tuple(peers))
