"""Turns the arguments of ``chat`` into what it joins: a name, a key, a group or an invitation."""

from __future__ import annotations

import argparse
import secrets
from dataclasses import dataclass, field

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.terminal.decoding import UnusableInput, checked_text
from kukuri_sidecar.terminal.host import Json
from kukuri_sidecar.terminal.secret_files import read_invitation_lines, read_password

KEEPERS_INVITATION = (
    "this is a keeper's invitation, which can neither read nor write: ask for a member's one, "
    "or give this one to `kukuri-sidecar serve keeper`"
)
NO_PROFILE = "a group's keys live in a profile: add --data-dir DIR, and give the same folder each time"


@dataclass(frozen=True, slots=True)
class ChatTopic:
    """How to join."""

    params: Json = field(repr=False)
    has_history: bool
    is_group: bool = False  # If True, ``params`` are for ``ChatGroup.open``.
    has_key: bool = False  # If True, ``params`` hold the key of a private topic that is no group.


def choose_topic(arguments: argparse.Namespace) -> ChatTopic:
    """Read the secret, if any, from its file or the terminal. Raises UnusableInput."""
    topic = _choose(arguments)
    # A passing profile would use up the invitation, or make a group that ends with the chat.
    if topic.is_group and arguments.data_dir is None:
        raise UnusableInput(NO_PROFILE)
    if topic.has_key and arguments.data_dir is not None:
        topic.params["remember"] = True
    if arguments.hours is not None and (topic.is_group or arguments.forever):
        raise UnusableInput("--hours goes neither with --forever nor with a group, which keeps all messages")
    if arguments.discard:
        if arguments.hours is None:
            raise UnusableInput("--discard goes with --hours")
        topic.params["discard"] = True
    if arguments.access == "public" and topic.is_group:
        raise UnusableInput("--access public does not go with a group, which is private")
    if arguments.access and not topic.is_group:
        topic.params["access"] = arguments.access
    if arguments.greeting is not None:
        if not (topic.is_group and "invitation" in topic.params):
            raise UnusableInput("--greeting goes with an invitation to a group")
        topic.params["greeting"] = checked_text(arguments.greeting, "--greeting")
    if arguments.same_device:
        if not (topic.is_group and "invitation" in topic.params):
            raise UnusableInput("--same-device goes with an invitation to a group")
        topic.params["same_device"] = True
    return topic


def _choose(arguments: argparse.Namespace) -> ChatTopic:
    # Without a history of its own, a member would fetch nothing from the keeper that it invites.
    # A limit that is not named never goes down, so a run without --forever deletes nothing.
    history: Json | None = {} if arguments.history or arguments.invite == "keeper" else None
    if arguments.forever:
        history = {"forever": True}
    elif arguments.hours is not None:
        history = {"hours": arguments.hours}
    has_lock = arguments.private or arguments.ask_password or arguments.password_file is not None
    if arguments.pasted_invitation:
        if has_lock or arguments.invitation_file is not None:
            raise UnusableInput("TOPIC is an invitation, which needs no key, password or other invitation")
        topic = _invited(arguments.pasted_invitation, "the invitation", history)
        if arguments.group and not topic.is_group:
            raise UnusableInput("--group: this invitation is to a topic that is no group")
        return topic
    if arguments.invitation_file is not None:
        lines = read_invitation_lines(arguments.invitation_file, "--invitation-file")
        return _invited("".join(lines.values()), "--invitation-file", history)
    if arguments.topic is None:
        raise UnusableInput("give TOPIC, which is a name or an invitation, or --invitation-file")
    if arguments.group:
        return ChatTopic({"name": arguments.topic}, has_history=True, is_group=True)
    params: Json = {"topic": arguments.topic, "mode": "signed", "history": history}
    if arguments.private:
        params["key_hex"] = secrets.token_hex(32)
    elif has_lock:
        params["password"] = read_password(arguments.password_file)
        params["check_secret"] = arguments.check_secret
    else:
        params["allow_unsigned"] = True  # Rust peers and plain topics do not sign.
    return ChatTopic(params, history is not None, has_key=arguments.private)


def _invited(pasted: str, label: str, history: Json | None) -> ChatTopic:
    # Imported late, because it loads libsodium and much of the node.
    from kukuri_sidecar.node.topics.invitation import Invitation, decode_invitation, encode_invitation

    try:
        invitation = decode_invitation(pasted)
    except DecodeError as exc:
        raise UnusableInput(f"{label}: {exc.reason}") from None
    if invitation.access == "keeper":
        raise UnusableInput(KEEPERS_INVITATION)
    params = {"invitation": encode_invitation(invitation)}
    if not isinstance(invitation, Invitation):
        return ChatTopic(params, has_history=True, is_group=True)
    has_key = invitation.keys is not None
    if invitation.history and not history:
        return ChatTopic(params, has_history=True, has_key=has_key)
    return ChatTopic({**params, "history": history}, history is not None, has_key=has_key)
