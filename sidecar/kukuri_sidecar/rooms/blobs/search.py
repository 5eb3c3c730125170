"""Finds a provider that proves a blob's size, and keeps what each provider has done so far."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from math import inf

import anyio

from kukuri_sidecar.errors import (
    BlobCorrupt,
    DecodeError,
    DialTimeout,
    DnsFailure,
    HandshakeFailed,
    LimitReached,
    NoAddresses,
    Offline,
    Refused,
    RelayUnavailable,
    SidecarError,
    SourceChanged,
    TransferStalled,
    UdpBlocked,
    UnknownBlob,
)
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.proto.patience import EXCHANGE_ROUND_TRIPS, patience_s
from kukuri_sidecar.rooms.blobs.channels import Channels, Line
from kukuri_sidecar.rooms.blobs.failures import failure_of
from kukuri_sidecar.rooms.blobs.providers import MAX_PROVIDERS, Providers
from kukuri_sidecar.rooms.blobs.streams import Channel, Stream, StreamBroken
from kukuri_sidecar.rooms.blobs.wanted import Wanted
from kukuri_sidecar.wire.bao import LAST_CHUNK, MAX_PROOF_BYTES, proven_size
from kukuri_sidecar.wire.blob_request import BUSY, CHANGED, Get, Run, encode_get
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.private_topic import TopicKeys

HEAD_START_S = 0.25  # A provider has this long before the next one is asked too.
PARALLEL_QUESTIONS = 8  # A connected provider is asked even beyond this number.
CHECK_S = 5.0  # A provider is left after this long without data, or with little if another may be faster.
RETRY_S = 0.5
SLOW_RTT_S = 2.5  # At least this is the round trip of a peer that is online and lets a dial time out.
CLOSES = 2  # A provider that closes this many connections without ever answering refuses us.
FIRST_ROUND_S, LAST_ROUND_S = 1.0, 300.0  # With `wait`, the pause between rounds doubles in this range.

_NOBODY_THERE = (DialTimeout, DnsFailure, NoAddresses, Offline, RelayUnavailable, UdpBlocked)

Found = tuple[EndpointId, int]


class Search:
    """The providers of one ``blob.get``. Without ``wait`` it ends when none is left, or at ``deadline``."""

    def __init__(
        self, channels: Channels, providers: Providers, wanted: Wanted, keys: TopicKeys | None
    ) -> None:
        self.providers = providers
        # The providers that are left, with their last rate; inf until they have had their turn.
        self.rates = dict.fromkeys(providers.next_round(), inf)
        self._timeout_s = wanted.timeout_s
        self.deadline = anyio.current_time() + wanted.timeout_s
        self.has_found = False  # True from when a provider is found until the next is looked for.
        self._channels = channels
        self._wanted = wanted
        self._keys = keys
        self._failures: dict[EndpointId, SidecarError] = {}
        self._liars: set[EndpointId] = set()
        self._answered: set[EndpointId] = set()
        self._slow: set[EndpointId] = set()  # Their dial has timed out while they seemed online.
        self._closes: Counter[EndpointId] = Counter()
        self._to_ask: dict[EndpointId, None] = {}  # the next one last
        self._asking: dict[EndpointId, tuple[anyio.CancelScope, Line]] = {}
        self._changed = Bell()
        self._next_at = -inf
        self._pause_s = FIRST_ROUND_S

    def close(self) -> None:
        """Stop waiting for absent providers."""
        for peer in self.providers.awaited:
            self._channels.peers.waiters.remove(peer, self.member_came)

    def renew(self) -> None:
        """Count the time without progress from now."""
        self.deadline = anyio.current_time() + self._timeout_s

    def check_s(self, stream: Stream) -> float:
        """Return how long a provider may be silent, and stretch the search's own limit to match."""
        connection = stream.connection
        # A connection that only receives measures seldom, so that of gossip may know better.
        rtt_s = max(connection.rtt_s or 0.0, self._channels.peers.links.rtt_s(connection.peer))
        self._stretch(rtt_s)
        return patience_s(CHECK_S, rtt_s, EXCHANGE_ROUND_TRIPS)

    def _stretch(self, rtt_s: float) -> None:
        """Progress counts in groups of 16 KiB, which take many round trips on a line that others fill."""
        timeout_s = patience_s(self._timeout_s, rtt_s, 3 * EXCHANGE_ROUND_TRIPS)
        self.deadline, self._timeout_s = self.deadline + timeout_s - self._timeout_s, timeout_s

    def excuse(self, since: float) -> None:
        """Do not count the time ``since`` then, in which the call has waited for this node."""
        self.deadline += anyio.current_time() - since

    def member_came(self, peer: EndpointId | None) -> None:
        """Ask a member or an awaited provider that has shown up next. None: the topic itself has changed."""
        is_welcome = peer and peer not in self._liars and self.providers.is_possible(peer)
        if peer and is_welcome and (peer in self.rates or len(self.rates) < 2 * MAX_PROVIDERS):
            if self._wanted.wait and peer not in self.rates:
                self.renew()
            self.rates.setdefault(peer, inf)
            if peer in self._asking and peer not in self._answered:
                self._asking[peer][0].cancel()  # It may be dialled at an old address.
            self._to_ask.pop(peer, None)
            self._to_ask[peer], self._next_at = None, -inf
        self._changed.ring()

    async def find(self) -> Found | None:
        """Return the first provider that proves the size, and that size; None if the search has ended."""
        self.has_found = False
        while self.rates and anyio.current_time() < self.deadline:
            if found := await self._ask_around():
                self.has_found = True
                return found
            if self.rates:
                await self._pause(RETRY_S)
        return None

    async def next_round(self) -> None:
        """Wait until a member comes, or it is time to ask all again."""
        self.rates.clear()
        self._to_ask.clear()
        due = anyio.current_time() + self._pause_s
        while not self.rates and anyio.current_time() < due:
            await self._pause(due - anyio.current_time())
        if not self.rates:
            self._pause_s = min(2 * self._pause_s, LAST_ROUND_S)
            self.rates = {peer: inf for peer in self.providers.next_round() if peer not in self._liars}
        self._failures.clear()
        self._answered.clear()
        self._slow.clear()
        self._closes.clear()
        self.renew()

    def failure(self) -> SidecarError:
        """Return why the search has ended."""
        return failure_of(self._failures, is_late=bool(self.rates), has_topic=bool(self._wanted.topic_id))

    @contextmanager
    def request(
        self, channel: Channel, edges: tuple[int, ...], children: tuple[Run, ...] = ()
    ) -> Iterator[Stream]:
        """Send a request to a provider that was vetted, while ``using`` it."""
        connection, blob_hash = channel.connection, self._wanted.hash
        proof = self._keys and self._keys.blob_proof(
            blob_hash, connection.binding, self._channels.peers.own_id
        )
        stream = channel.request(encode_get(Get(blob_hash, edges, proof or b"", children)))
        try:
            yield stream
        except (TimeoutError, DecodeError, StreamBroken) as exc:
            # The connection may be dead, and one to a peer without the blob takes a place in vain.
            is_needed = isinstance(exc, StreamBroken) and (
                exc.code == BUSY or self._channels.is_shared(connection.peer)
            )
            if len(channel.streams) == 1 and not is_needed:
                connection.close(0, "not needed")
            raise
        finally:
            stream.close()

    @contextmanager
    def blaming(self, peer: EndpointId) -> Iterator[None]:
        """Note a failure of the provider, which is tried again if that may help."""
        try:
            yield
        except DecodeError:
            self.drop_liar(peer)
        except TimeoutError:
            self._postpone(peer, TransferStalled("the provider sends too little or nothing"))
        except StreamBroken as exc:
            if exc.code is None:
                self._lose(peer)
            elif exc.code == BUSY:
                self._postpone(peer, Refused("the provider is busy", code=BUSY, reason="busy"))
            elif exc.code == CHANGED:
                self._drop(peer, SourceChanged("the provider's file has changed: it must add it again"))
            else:
                self._drop(peer, UnknownBlob(""))  # The text depends on what the others do.
        except HandshakeFailed:
            self._drop(peer, UnknownBlob("the provider does not speak iroh-blobs"))
        except SidecarError as exc:
            if isinstance(exc, DialTimeout | UdpBlocked) and self.providers.is_online(peer):
                self._slow.add(peer)
                self._stretch(SLOW_RTT_S)
                self._postpone(peer, TransferStalled("the provider is online, but has not answered in time"))
            elif self._is_untried(peer) and not isinstance(exc, LimitReached):
                self._drop(peer, exc.to_keep())
            else:  # It has answered before, and may be restarting.
                self._postpone(peer, self._failures.get(peer) or exc.to_keep())

    def drop_liar(self, peer: EndpointId) -> None:
        """Never ask a provider again."""
        self._liars.add(peer)
        self._drop(peer, BlobCorrupt("a provider has sent false data"))

    def _is_untried(self, peer: EndpointId) -> bool:
        return self.rates.get(peer) == inf or (peer in self._slow and peer not in self._answered)

    async def _ask_around(self) -> Found | None:
        self._stretch(self._channels.peers.links.rtt_s(*self.rates))
        untried = [peer for peer, rate in self.rates.items() if rate == inf]
        order = untried or sorted(self.rates, key=self.rates.__getitem__, reverse=True)
        self._to_ask, self._next_at = dict.fromkeys(reversed(order)), -inf
        found: list[Found] = []
        async with anyio.create_task_group() as tasks:
            while not found and (self._to_ask or self._asking):
                # Standing in a line that moves is progress.
                moved_at = max((line.moved_at for _, line in self._asking.values()), default=-inf)
                now, until = anyio.current_time(), max(self.deadline, moved_at + self._timeout_s)
                if now >= until:
                    break
                if (peer := self._next()) is not None and now >= self._next_at:
                    del self._to_ask[peer]
                    self._asking[peer] = anyio.CancelScope(), self._channels.line(peer)
                    self._next_at = now + HEAD_START_S
                    tasks.start_soon(self._ask, peer, found)
                    continue
                await self._changed.next(deadline=until if peer is None else min(until, self._next_at))
            tasks.cancel_scope.cancel()
        return found[0] if found else None

    def _next(self) -> EndpointId | None:
        has_room, peers = len(self._asking) < PARALLEL_QUESTIONS, self._channels.peers
        waiting = (peer for peer in reversed(self._to_ask) if peer not in self._asking)
        return next((peer for peer in waiting if has_room or peers.connection(peer)), None)

    async def _ask(self, peer: EndpointId, found: list[Found]) -> None:
        scope, line = self._asking[peer]
        try:
            with scope, self._channels.using(peer), self.blaming(peer):
                await self._reach(peer)
                async with line.slots:
                    with self.request(await self._channels.open(peer), LAST_CHUNK) as stream:
                        with anyio.fail_after(self.check_s(stream)):
                            proof = await _answer(stream, line)
                        found.append((peer, proven_size(self._wanted.hash, proof)))
                if peer not in self._answered:
                    self._answered.add(peer)
                    self.renew()
                self.rates.setdefault(peer, inf)
        finally:
            del self._asking[peer]
            self._next_at = -inf
            self._changed.ring()

    async def _reach(self, peer: EndpointId) -> None:
        """Connect to a provider, and wait for the return of an awaited one that is away."""
        # A dial that the call's time-out cuts short has found nobody either.
        error: SidecarError | None = DialTimeout("the provider has not answered yet", tried=[])
        try:
            await self.providers.vet(peer)
            await self._channels.open(peer)
            error = None
        except StreamBroken:
            error = None
            raise
        except SidecarError as exc:
            error = exc
            raise
        finally:
            waiters = self._channels.peers.waiters
            if isinstance(error, _NOBODY_THERE) and peer in self.providers.awaited:
                waiters.add(peer, self.member_came, error)
            else:
                waiters.remove(peer, self.member_came)

    async def _pause(self, seconds: float) -> None:
        self.providers.require_topic()
        await self._changed.next(seconds)
        self.providers.require_topic()

    def _lose(self, peer: EndpointId) -> None:
        self._closes[peer] += peer not in self._answered
        if self._closes[peer] >= CLOSES:
            self._drop(
                peer,
                Refused("the provider closes the connection: it may have blocked this node", reason="closed"),
            )
        else:
            self._postpone(peer, TransferStalled("the connection to the provider was lost"))

    def _postpone(self, peer: EndpointId, error: SidecarError) -> None:
        self._failures[peer] = error
        if self.rates.get(peer) == inf:
            self.rates[peer] = 0.0

    def _drop(self, peer: EndpointId, error: SidecarError) -> None:
        self._failures[peer] = error
        if peer in self._liars or peer not in self._to_ask:  # Otherwise it has just shown up again.
            self.rates.pop(peer, None)
            self._to_ask.pop(peer, None)


async def _answer(stream: Stream, line: Line) -> bytes:
    try:
        proof = await stream.receive_all(MAX_PROOF_BYTES)
    except StreamBroken as exc:
        if exc.code not in (None, BUSY):
            line.moved_at = anyio.current_time()
        raise
    line.moved_at = anyio.current_time()
    return proof
