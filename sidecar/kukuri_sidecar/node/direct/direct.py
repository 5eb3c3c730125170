"""The service for direct messages. To save memory, it imports the implementation on first use."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import anyio
from anyio.abc import TaskGroup, TaskStatus

from kukuri_sidecar.common_types import Role
from kukuri_sidecar.events import HandOver
from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.direct.header import DIRECT_STREAM
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.node.service import Fill, NodeContext, Service
from kukuri_sidecar.proto.direct.limits import MAX_IDLE_INBOXES, MAX_QUEUED, MAX_QUEUED_BYTES
from kukuri_sidecar.wire.gossip_messages import SkippedFrame
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.node.direct.messenger import Messenger


class DirectMessages(Service, StreamHandler):
    """Sends and receives direct messages.

    The ``hand_over`` callback delivers a received message to the application. The default callback refuses
    every message.
    """

    _tasks: TaskGroup

    def __init__(self, context: NodeContext, peers: PeerPool) -> None:
        self.roles_of: Callable[[EndpointId], dict[str, Role]] = lambda _peer: {}
        self.hand_over: HandOver = lambda _event, _done: False
        self._context = context
        self._peers = peers
        self._messenger: Messenger | None = None
        peers.links.serve(DIRECT_STREAM, self)

    @property
    def messenger(self) -> Messenger:
        """The object that sends and receives direct messages. It is created on first use, to save memory."""
        if self._messenger is None:
            from kukuri_sidecar.node.direct.messenger import Messenger

            self._messenger = Messenger(
                self._context,
                self._peers,
                # The lambdas bind late, because ``hand_over`` and ``_tasks`` may not be set yet.
                lambda event, done: self.hand_over(event, done),
                lambda task: self._tasks.start_soon(task),
                lambda peer: self.roles_of(peer),
            )
        return self._messenger

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Keep a task group open for dialling the recipients of direct messages, until cancelled."""
        async with anyio.create_task_group() as self._tasks:
            task_status.started()
            await anyio.sleep_forever()

    def configure(self, config: Config) -> None:
        """Apply changed size and rate limits."""
        if self._messenger:
            self._messenger.configure(config)

    def fill(self) -> Fill:
        """Report how full the inboxes for direct messages are, as {limit name: (used, maximum)}."""
        inboxes = self._messenger.receiver.inboxes if self._messenger else None
        return {
            "direct_messages": (inboxes.queued if inboxes else 0, MAX_QUEUED),
            "direct_bytes": (inboxes.queued_bytes if inboxes else 0, MAX_QUEUED_BYTES),
            "direct_past_senders": (len(inboxes.idle) if inboxes else 0, MAX_IDLE_INBOXES),
        }

    def observable(self) -> Sequence[str]:
        """Return text that tells the user what direct messages reveal, or [] if the feature is unused."""
        line = (
            "a direct message is read only by its receiver, who sees the sender's endpoint id; "
            "the sender learns whether the receiving application listens"
        )
        return [line] if self._messenger else []

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size above which a received frame is discarded."""
        return self.messenger.max_frame_bytes

    def frames(self, link: Link, header: TopicId, bodies: Sequence[bytes | SkippedFrame]) -> None:
        """Handle the frames of a peer's direct message stream, and keep the connection for more."""
        self._peers.leases.release(link.peer, self)
        for body in bodies:
            self.messenger.receive(link, body)

    def skipped(self, link: Link, header: TopicId, frames: Sequence[SkippedFrame]) -> None:
        """Refuse oversize messages."""
        self.frames(link, header, frames)

    def linked(self, link: Link) -> None:
        """Go on sending to the peer."""
        if self._messenger:
            self._messenger.link_changed(link, None)

    def unlinked(self, link: Link, reason: ConnectionLost, *, was_written: bool) -> None:
        """Redial the peer or fail its pending messages."""
        if self._messenger:
            self._messenger.link_changed(link, reason)
