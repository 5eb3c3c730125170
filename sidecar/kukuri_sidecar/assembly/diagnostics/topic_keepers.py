"""Finds the keepers of a topic that are full or away. One that is merely no neighbour is neither."""

from __future__ import annotations

import anyio

from kukuri_sidecar.assembly.diagnostics.probes import DIAL_TIMEOUT_S, MAX_HOSTS
from kukuri_sidecar.errors import Cancelled, LimitReached, Offline, PeerBlocked, Refused, SidecarError
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.wire.ids import EndpointId

_OUR_CAUSES = (Cancelled, LimitReached, Offline, PeerBlocked)


class KeeperCheck:
    """Judges each keeper by the dial of ``probe``, or else by the pool's last one."""

    def __init__(self, peers: PeerPool, topic: Topic) -> None:
        self._peers, self._topic = peers, topic
        self._errors: dict[EndpointId, SidecarError] = {}

    async def probe(self, deadline: float) -> None:
        """Dial the keepers, as a topic that has neighbours may not have tried for hours."""

        async def dial(keeper: EndpointId) -> None:
            try:
                await self._peers.dial(keeper, DIAL_TIMEOUT_S)
            except SidecarError as exc:
                self._errors[keeper] = exc.to_keep()

        with anyio.CancelScope(deadline=deadline):
            async with anyio.create_task_group() as tasks:
                for keeper in self._apart()[:MAX_HOSTS]:
                    tasks.start_soon(dial, keeper)

    def full(self) -> list[EndpointId]:
        """Return those that have refused the connection, or have taken it only to turn us away."""
        shares, now = self._peers.shares, anyio.current_time()
        return [
            one
            for one in self._apart()
            if (isinstance(error, Refused) if (error := self._error(one)) else shares.is_left_alone(one, now))
        ]

    def unreachable(self) -> list[EndpointId]:
        """Return those whose dial has failed in another way."""
        return [one for one in self._apart() if not isinstance(self._error(one), Refused | None)]

    def _apart(self) -> list[EndpointId]:
        topic = self._topic
        return [
            one for one in topic.join.candidates if topic.is_keeper(one) and one not in topic.join.neighbors
        ]

    def _error(self, keeper: EndpointId) -> SidecarError | None:
        error = self._errors.get(keeper) or self._peers.last_error(keeper)
        return None if self._peers.connection(keeper) or isinstance(error, _OUR_CAUSES) else error
