"""Says whether the removal of a keeper may lose files. It asks nobody, and in doubt the answer is yes."""

from __future__ import annotations

import os

import anyio

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.rooms.groups.membership import Membership
from kukuri_sidecar.rooms.history.steps import PAUSE_S
from kukuri_sidecar.rooms.room_files.constants import INDEX_FILE
from kukuri_sidecar.rooms.room_files.room import ACCESS
from kukuri_sidecar.rooms.room_files.scanner import Scanner
from kukuri_sidecar.rooms.room_files.service import RoomFiles
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.ids import EndpointId, TopicId

LOOK_S = 2.0  # Ours: a removal waits no longer for a long history to be read.


async def may_hold_files(files: RoomFiles, membership: Membership, keeper: EndpointId) -> bool:
    """Return False if the keeper stores no files, or if the group names none."""
    topic, own_id = membership.topic, files.peers.own_id
    look = _Look(topic)
    look.attach()
    if keeper in topic.join.neighbors and look.has_caught_up:
        if not await _was_asked(files, topic.topic_id):
            return False
    elif any(one.kind == "device" and one.key != own_id for one in membership.group.log.devices):
        return True  # Another device may have left it messages that we have not seen.
    with anyio.move_on_after(LOOK_S):
        for copy in look.copies.values():
            await copy.settle()
        while look.is_behind:
            if any(one.tickets for one in look.read()) or look.has_private:
                return True
            await anyio.sleep(PAUSE_S)
        return not look.is_sound
    return True


async def _was_asked(files: RoomFiles, topic_id: TopicId) -> bool:
    """A keeper of files asks each neighbour for references. With a full disk it stops, so any run counts."""
    if files.active and topic_id in files.active.open:
        return True
    if files.profile is None:
        return False
    has_index = await anyio.to_thread.run_sync(os.path.lexists, files.profile.path / INDEX_FILE)
    if not has_index:
        return False
    try:
        return bool(await files.rooms.index.run(files.rooms.index.cursor, topic_id, ACCESS))
    except StorageError:
        return True


class _Look(Scanner):
    """Also notes the private messages of others, as only their senders tell a keeper of their files."""

    has_private = False

    @property
    def has_caught_up(self) -> bool:
        return all(map(self._has_caught_up, self.copies.values()))

    def _payload(self, envelope: Envelope) -> bytes:
        payload = super()._payload(envelope)
        self.has_private |= not payload and self.topic.access.is_private(envelope)
        return payload
