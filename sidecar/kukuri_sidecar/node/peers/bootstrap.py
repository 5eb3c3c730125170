"""Dials the configured bootstrap peers, which are our first contacts in a swarm."""

from __future__ import annotations

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext, Service
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.ticket import parse_peer


def bootstrap_peers(config: Config) -> tuple[PeerHint, ...]:
    """Return the configured bootstrap peers with their addresses."""
    return tuple(parse_peer(text) for text in config.bootstrap_peers)


class BootstrapDialer(Service):
    """Dials the bootstrap peers. The pool treats them like peers that the application requested."""

    def __init__(self, context: NodeContext, peers: PeerPool) -> None:
        self._context = context
        self._peers = peers
        self._dialled: tuple[PeerHint, ...] = ()

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Dial the configured peers."""
        self.configure(self._context.config)
        task_status.started()

    def configure(self, config: Config) -> None:
        """Dial the bootstrap peers that the new configuration has added."""
        before, self._dialled = self._dialled, bootstrap_peers(config)
        for hint in self._dialled:
            if hint not in before:
                self._peers.learn(hint, "bootstrap")
                self._peers.absences.end(hint.endpoint_id)
                self._peers.want(hint.endpoint_id, for_host=True)
