"""The connections to providers, which all downloads share."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Hashable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from copy import copy
from math import inf
from typing import cast
from weakref import WeakValueDictionary

import anyio

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.rooms.blobs.constants import ALPN
from kukuri_sidecar.rooms.blobs.streams import Channel, StreamBroken
from kukuri_sidecar.wire.ids import EndpointId

PARALLEL_DIALS = 64  # to providers without a connection; a neighbour never waits for them
REDIAL_S = 1.0
QUESTIONS_PER_PEER = 6  # With our downloads, this stays below what a sidecar serves to one peer.


class Line:
    """The downloads that ask one provider for a size."""

    def __init__(self) -> None:
        self.slots = anyio.Semaphore(QUESTIONS_PER_PEER)
        self.moved_at = -inf  # when the provider has last answered one of them


class _Attempt:
    def __init__(self) -> None:
        self.done = anyio.Event()
        self.has_ended = False  # False if it was cancelled
        self.error: SidecarError | None = None


class Channels:
    """Dials a provider once for all downloads that need it, so an absent one costs them one time-out."""

    def __init__(self, peers: PeerPool) -> None:
        self.peers = peers
        self._attempts: dict[Hashable, _Attempt] = {}
        self._dials = anyio.Semaphore(PARALLEL_DIALS)
        self._lines: WeakValueDictionary[EndpointId, Line] = WeakValueDictionary()
        self._users: Counter[EndpointId] = Counter()

    async def open(self, peer: EndpointId) -> Channel:
        """Return an open channel. Raises the errors of a dial, or StreamBroken if the peer closes at once."""
        opened: list[Channel] = []

        async def dial() -> None:
            connection = await self.peers.open(peer, ALPN, Channel)
            if connection.is_closed:
                raise StreamBroken(None)
            opened.append(cast("Channel", connection.user))

        while not opened:  # Whoever has waited for another's dial finds its connection in the next round.
            await self.share(peer, ALPN, dial)
        if opened[0].connection.is_closed:
            raise StreamBroken(None)
        return opened[0]

    async def is_at_hand(self, peer: EndpointId) -> bool:
        """Return whether a provider is still connected, or again after a quick dial."""
        if (peer, ALPN) not in self._attempts:
            wait_s = patience_s(REDIAL_S, self.peers.links.rtt_s(peer), 3)
            with anyio.move_on_after(wait_s), suppress(SidecarError, StreamBroken):
                await self.open(peer)
        return self.peers.has_open(peer, ALPN)

    async def share(self, peer: EndpointId, purpose: Hashable, dial: Callable[[], Awaitable[None]]) -> None:
        """Run ``dial``, or end as the running one for the same peer and purpose does."""
        key = peer, purpose
        while running := self._attempts.get(key):
            await running.done.wait()
            if running.error:
                raise copy(running.error)
            if running.has_ended:
                return
        attempt = self._attempts[key] = _Attempt()
        try:
            await self._until_no_news(peer, dial)
            attempt.has_ended = True
        except SidecarError as exc:
            attempt.error = copy(exc)
            raise
        finally:
            del self._attempts[key]
            attempt.done.set()

    def line(self, peer: EndpointId) -> Line:
        """Return a provider's line, which lasts while somebody refers to it."""
        return self._lines.get(peer) or self._lines.setdefault(peer, Line())

    @contextmanager
    def using(self, peer: EndpointId) -> Iterator[None]:
        """Keep the connection to a provider meanwhile."""
        user = object()
        self._users[peer] += 1
        self.peers.leases.hold(peer, user, ALPN)
        try:
            yield
        finally:
            self.peers.leases.release(peer, user, ALPN)
            self._users -= Counter([peer])

    def is_shared(self, peer: EndpointId) -> bool:
        """Return whether more than one download is ``using`` a provider."""
        return self._users[peer] > 1

    async def _until_no_news(self, peer: EndpointId, dial: Callable[[], Awaitable[None]]) -> None:
        """Dial once more if a later call, or the peer itself, has brought another address meanwhile."""
        async with nullcontext() if self._is_connected(peer) else self._dials:
            known = self._ways_to(peer)
            try:
                await dial()
            except SidecarError:
                if self._ways_to(peer) <= known:
                    raise
                await dial()

    def _ways_to(self, peer: EndpointId) -> set[object]:
        book = self.peers.book
        return {*book.hosts(peer), *book.relays(peer), *filter(None, [self.peers.connection(peer)])}

    def _is_connected(self, peer: EndpointId) -> bool:
        return self.peers.connection(peer) is not None or self.peers.has_open(peer, ALPN)
