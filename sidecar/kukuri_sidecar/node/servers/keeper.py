"""A keeper: a node that stays in topics and keeps their history for members who are away (docs/keeper.md)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import msgspec
from msgspec.structs import asdict, replace

from kukuri_sidecar.errors import DecodeError, InvalidConfig, SidecarError
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.node import Node
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.invitation import Invitation, decode_invitation, is_invitation
from kukuri_sidecar.node.topics.inviting import accept
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.wire.hashes import derive_topic_id
from kukuri_sidecar.wire.ids import TopicId

MEMBERS_INVITATION = (
    "this is a member's invitation, with which a keeper could read and write; make a keeper's one with "
    "`kukuri-sidecar chat --invitation-file FILE --invite keeper`, or `topic.invite` with role `keeper`"
)


@dataclass(frozen=True, slots=True)
class KeptTopic:
    """A topic to keep. ``label`` tells in an error where it was given, so that no secret is quoted."""

    label: str
    source: Invitation | JoinRequest


def invited(label: str, pasted: str) -> KeptTopic:
    """Return the topic of an invitation. Raises InvalidConfig unless it is one for a keeper."""
    try:
        invitation = decode_invitation(pasted)
        settings = accept(invitation, Config()).invited
    except DecodeError as exc:
        raise InvalidConfig(f"{label}: {exc.reason}") from None
    if invitation.access == "private":
        raise InvalidConfig(f"{label}: {MEMBERS_INVITATION}")
    if settings and settings.mode is not Mode.SIGNED:
        raise InvalidConfig(
            f"{label}: a topic in mode {settings.mode} cannot have history; its members must use mode signed"
        )
    return KeptTopic(label, invitation)


def named(name: str) -> KeptTopic:
    """Return the public topic of this name. Raises InvalidConfig."""
    if is_invitation(name):
        return invited("--topic", name)
    try:
        topic_id = derive_topic_id(name, "blake3")
    except DecodeError as exc:
        raise InvalidConfig(f"--topic: {exc.reason}") from None
    # A name does not tell whether all members sign, so the keeper forwards the others' messages too.
    return KeptTopic("--topic", JoinRequest(topic_id, name, (), Mode.SIGNED, None, allow_unsigned=True))


def overridden(limits: HistoryLimits, overrides: Mapping[str, int]) -> HistoryLimits:
    """Return ``limits`` with some fields replaced. Raises InvalidConfig, which names the option."""
    for field, value in overrides.items():
        try:
            limits = msgspec.convert(asdict(limits) | {field: value}, HistoryLimits)
        except msgspec.ValidationError as exc:
            expected = str(exc).partition(" - at ")[0].replace("Expected `int`", "expected a number")
            raise InvalidConfig(f"--{field.replace('_', '-')}: {expected}") from None
    return limits


async def keep(
    node: Node, topics: Sequence[KeptTopic], defaults: HistoryLimits, overrides: Mapping[str, int]
) -> list[TopicId]:
    """Join the topics with history, and return their ids. Raises InvalidConfig.

    They are not remembered, so the profile holds no secret of theirs and each start keeps what it is given.
    """
    if any(topic.access == "private" for topic in node.topics.list(None)):
        raise InvalidConfig("--data-dir: this profile holds a member's key; give the keeper its own folder")
    joined: dict[TopicId, None] = {}
    for topic in topics:
        source = topic.source
        request = accept(source, node.context.config) if isinstance(source, Invitation) else source
        limits = overridden((request.invited and request.invited.history) or defaults, overrides)
        try:
            await node.topics.join(replace(request, history=limits.as_named()))
        except SidecarError as exc:
            raise InvalidConfig(f"{topic.label}: {exc.message}") from None
        joined[request.topic_id] = None
    return list(joined)
