"""Reads the log of a group that is not joined, so that leaving it can warn as it does for a joined one."""

from __future__ import annotations

from msgspec import Struct

from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.receipts import Receipts
from kukuri_sidecar.rooms.groups.conversations import Conversations
from kukuri_sidecar.rooms.groups.log_file import LogFile
from kukuri_sidecar.rooms.groups.log_saver import read_log
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.private_topic import KEY_BYTES, TopicKeys


class Unjoined(Struct):
    """A group of an earlier run. It has no neighbour, so it cannot tell its members of a leave."""

    group: Group
    conversations: Conversations
    has_last_copy: bool  # See ``Membership``.
    has_said_farewell: bool = False


async def read_unjoined(service: Groups, topic_id: TopicId, saved: TopicKeys | None) -> Unjoined | None:
    """Return the group if the profile has its log. This changes no file and sends nothing."""
    context, disk = service.context, service.history.disk
    if disk.profile is None:
        return None
    # The log can be read even if the saved keys are lost.
    keys = saved if isinstance(saved, GroupKeys) else GroupKeys(topic_id + bytes(KEY_BYTES), is_keeper=False)
    group = Group(keys, context.secret, context.rng, context.wall_ms)
    group.keyring.former = service.former_keys
    file = LogFile(disk.profile, log_name(topic_id), repairs=False)
    extras = await disk.writer.call(read_log, group, file, ())
    if not group.log.entries:
        return None
    conversations = Conversations(None, group, GroupAccess(group), service.topics, None, disk.writer)
    conversations.notes = extras.notes
    receipts = Receipts(group)
    receipts.load(extras.receipts)
    return Unjoined(group, conversations, receipts.awaits_one() and len(group.roster.active) > 1)
