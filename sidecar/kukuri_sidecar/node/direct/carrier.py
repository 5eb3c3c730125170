"""The base of the services that send messages to one peer. It imports the implementation on first use."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Sequence
from typing import TYPE_CHECKING

import anyio
from anyio.abc import TaskGroup, TaskStatus

from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.node.service import NodeContext, Service
from kukuri_sidecar.wire.gossip_messages import SkippedFrame
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.node.direct.messenger import Messenger
    from kukuri_sidecar.wire.direct import DirectMessage, DirectStatus


class Carrier(Service, StreamHandler, ABC):
    """Carries messages on the streams that begin with ``header``: in order, at most once, with receipts."""

    _tasks: TaskGroup

    def __init__(self, context: NodeContext, peers: PeerPool, header: TopicId) -> None:
        self.context = context
        self.peers = peers
        self.header = header
        self._messenger: Messenger | None = None
        peers.links.serve(header, self)

    @property
    @abstractmethod
    def max_payload_bytes(self) -> int:
        """The size of the largest message that we send or take."""

    @abstractmethod
    def deliver(
        self, peer: EndpointId, message: DirectMessage, done: Callable[[bool | DirectStatus], None]
    ) -> DirectStatus | None:
        """Take a message and return its receipt's status; or None, and give ``done`` it or a bool later."""

    @property
    def messenger(self) -> Messenger:
        """The object that sends and receives the messages. It is created on first use, to save memory."""
        if self._messenger is None:
            from kukuri_sidecar.node.direct.messenger import Messenger

            self._messenger = Messenger(self)
        return self._messenger

    def start_task(self, task: Callable[[], Coroutine[None, None, None]]) -> None:
        """Run a dial."""
        self._tasks.start_soon(task)

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Keep a task group open for dialling the recipients, until cancelled."""
        async with anyio.create_task_group() as self._tasks:
            task_status.started()
            await anyio.sleep_forever()

    def configure(self, config: Config) -> None:
        """Apply a changed rate limit."""
        if self._messenger:
            self._messenger.configure(config)

    def frames(self, link: Link, header: TopicId, bodies: Sequence[bytes | SkippedFrame]) -> None:
        """Handle the frames of a peer's stream, and keep the connection for more."""
        self.peers.leases.release(link.peer, self)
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
