"""Makes one attempt to connect to a peer by dialling all its addresses in parallel.

DNS resolution and address lookups run alongside the dial. Each new address is dialled as soon as it is found.
A guessed relay comes last, and its silence is never the dial's error.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress

import anyio
from anyio.abc import TaskGroup

from kukuri_sidecar.errors import (
    DialTimeout,
    DnsFailure,
    HandshakeFailed,
    IdentityMismatch,
    LimitReached,
    NoAddresses,
    Offline,
    Refused,
    RelayUnavailable,
    SidecarError,
)
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.hosts import resolve_host
from kukuri_sidecar.net.own_line import own_line
from kukuri_sidecar.net.quic import Connection, ConnectionUser, QuicEndpoint
from kukuri_sidecar.node.peers.dial_rate_limit import HANDSHAKES_PER_MINUTE, DialRateLimit
from kukuri_sidecar.wire.addr import HostPort, SocketAddr
from kukuri_sidecar.wire.ids import EndpointId

HEAD_START_S = 0.25  # Known addresses get this long to answer before we search for more.
# If a known address responds, its handshake gets this long to finish before we look up more addresses.
HANDSHAKE_S = 1.0
# A dial tries at most this many addresses. That is room for 4 discovery sources with 8 addresses each, so a
# lying source cannot crowd out the others.
MAX_PLACES = 32
# The preferred kind of path (direct or relay) gets this head start over the other kind.
RELAY_PATIENCE_S = 0.25
# An address that is found just before a dial times out has little time to answer. If it had less than
# FAIR_CHANCE_S, we dial it again.
FAIR_CHANCE_S = 2.0
# Ours: the other ways get up to this long before a guessed relay is tried, which then has as long to answer.
GUESS_S, GUESS_ROUND_TRIPS = 1.0, 4

Search = Callable[[], Awaitable[dict[str, str]]]
"""Looks up the peer in all discovery sources. Returns {source name: error kind} for the failed sources."""
Guess = Callable[[], Awaitable[str | None]]
"""Returns the URL of a relay at which the peer may be, or None if none is worth a try at present."""


class Dial:
    """One attempt to connect to a peer.

    The ``done`` event is set when the attempt ends or when the peer connects to us first.
    """

    def __init__(
        self,
        endpoint_id: EndpointId,
        endpoint: QuicEndpoint,
        rate_limit: DialRateLimit,
        *,
        prefers_relays: bool = False,
        by_relay: bool = True,
        only_relay: str | None = None,
        is_urgent: bool = False,
    ) -> None:
        self.done = anyio.Event()
        self.scope = anyio.CancelScope()
        self.is_given_up = False
        self.has_news = False  # True if the peer has shown up since the dial began.
        self.has_no_place = False  # True if the pool has filled up during the dial.
        self.has_slot = False  # False while the dial waits behind others.
        self.is_routine = False  # True if no answer is expected, so the first packet is repeated less often.
        self.is_urgent = is_urgent
        self.by_relay = by_relay
        self.only_relay = only_relay
        self._endpoint_id = endpoint_id
        self._endpoint = endpoint
        self._rate_limit = rate_limit
        self._prefers_relays = prefers_relays
        self._tasks: TaskGroup | None = None
        self._sources = 0  # Counts the running tasks that may still add an address to this dial.
        self._errors: dict[str, str] = {}  # Key: the name of a failed address source. Value: its error kind.
        self._has_refused = False  # True once the dial rate limit has rejected an address.
        self._known: dict[SocketAddr, None] = {}
        self._waiting: list[SocketAddr] = []  # These addresses are queued for the next QUIC dial.
        # Key: an address that we are dialling now. Value: the monotonic time when we started dialling it.
        self._joined: dict[SocketAddr, float] = {}
        self._idle = anyio.Event()  # This event is set once every address known so far has been tried.
        self._news = Bell()
        self._failure: SidecarError | None = None
        self._guessing: anyio.CancelScope | None = None  # Set once the dial has been given a guess.
        self._is_guess_pending = False
        self._guessed: set[SocketAddr] = set()

    async def run(
        self,
        alpn: str,
        user_for: Callable[[Connection], ConnectionUser],
        places: Iterable[tuple[HostPort, bool]],
        search: Search | None,
        *,
        relay_urls: Iterable[str] = (),
        guess: Guess | None = None,
        timeout_s: float,
        is_here: Callable[[], bool],
    ) -> Connection | None:
        """Dial the peer and return the connection. Return None if the peer connects to us first.

        ``places`` holds (address, is_trusted) pairs. Trusted addresses bypass the dial rate limit. If no
        address responds quickly, ``search`` is called to find more. ``timeout_s`` applies to each address.

        Raises NoAddresses or any error of ``QuicEndpoint.dial``.
        """
        connection, failure = None, None
        async with anyio.create_task_group() as self._tasks:
            if self._prefers_relays:
                self.add_relays(relay_urls)
            for host, is_trusted in places:
                self.add(host, is_trusted=is_trusted)
            if not self._prefers_relays:
                self.add_relays(relay_urls)
            if search:
                self._sources += 1
                self._tasks.start_soon(self._search, search)
            self.add_guess(guess)
            try:
                connection = await self._connect(alpn, user_for, timeout_s, is_here)
            except SidecarError as exc:
                failure = exc
            self._tasks.cancel_scope.cancel()
        self._tasks = None
        if failure:
            raise failure
        return connection

    def add(self, host: HostPort, *, is_trusted: bool) -> None:
        """Add an address to this dial. Does nothing unless the dial is running."""
        if self._tasks is None or self.only_relay:
            return
        with suppress(ValueError):
            address = SocketAddr(str(ipaddress.ip_address(host.host)), host.port)
            if address in self._known:
                return
            if is_trusted or self._rate_limit.may(address.host, anyio.current_time()):
                self._offer_in_turn(address, is_wanted=not self._prefers_relays)
            else:
                self._has_refused = True
            return
        self._sources += 1
        self._tasks.start_soon(self._resolve, host)

    def add_relays(self, urls: Iterable[str]) -> None:
        """Add relays to this dial. Does nothing unless the dial is running."""
        for url in urls if self._tasks and self.by_relay else ():
            if address := self._endpoint.relay_address(self._endpoint_id, url):
                if address in self._guessed:  # It is no guess any more, and gets its whole time.
                    self._guessed.remove(address)
                    self._known.pop(address, None)
                self._offer_in_turn(address, is_wanted=self._prefers_relays)

    def add_guess(self, guess: Guess | None) -> None:
        """Add a guess, unless the dial has one or keeps to certain paths. The dial must be running."""
        if guess and self._tasks and self.by_relay and not (self.only_relay or self._guessing):
            self._guessing, self._is_guess_pending = anyio.CancelScope(), True
            self._tasks.start_soon(self._try_guess, guess, self._guessing)

    def error_without_guess(self) -> SidecarError | None:
        """Return the error with which the dial would have ended by now, if only a guess keeps it running."""
        if self._guessing and self._is_spent() and not self._endpoint.is_answered(self._endpoint_id):
            return self._failure or self._nowhere()
        return None

    def _offer_in_turn(self, address: SocketAddr, *, is_wanted: bool) -> None:
        """Dial the address, giving the preferred path type (direct or relay) a head start.

        ``is_wanted`` is True if the address is of the preferred type.
        """
        if is_wanted or not self._known or self._tasks is None:
            self._offer([address])
        elif address not in self._known:
            self._sources += 1
            self._tasks.start_soon(self._offer_later, address)

    async def _offer_later(self, address: SocketAddr) -> None:
        with anyio.move_on_after(RELAY_PATIENCE_S):
            await self._idle.wait()
        self._offer([address])
        self._end_source()

    async def _resolve(self, host: HostPort) -> None:
        addresses = await resolve_host(host)
        if not addresses:
            self._errors["dns"] = DnsFailure.kind
        self._offer(addresses)
        self._end_source()

    async def _search(self, search: Search) -> None:
        with anyio.move_on_after(HEAD_START_S):
            await self._idle.wait()
        if self._endpoint.is_answered(self._endpoint_id):
            with anyio.move_on_after(HANDSHAKE_S):
                await self._idle.wait()
        self._errors |= await search()
        self._end_source()

    async def _try_guess(self, guess: Guess, scope: anyio.CancelScope) -> None:
        with scope:
            with anyio.move_on_after(GUESS_S):
                await self._news.until(self._is_spent)
            url = None if self._endpoint.is_answered(self._endpoint_id) else await guess()
            if url is None and not self._is_spent():  # The peer's own relay may yet fail.
                await self._news.until(self._is_spent)
                url = await guess()
            address = self._endpoint.relay_address(self._endpoint_id, url) if url else None
            if address and address not in self._known:
                self._guessed.add(address)
                self._offer([address])
        self._is_guess_pending = False
        self._news.ring()

    def _is_spent(self) -> bool:
        """Return whether every way but the guess has been tried to its end."""
        return not self._sources and self._guessed.issuperset((*self._waiting, *self._joined))

    def _end_source(self) -> None:
        self._sources -= 1
        self._news.ring()

    def _offer(self, addresses: Iterable[SocketAddr]) -> None:
        for address in addresses:
            if address in self._known or len(self._known) >= MAX_PLACES:
                continue
            self._known[address] = None
            if self._joined and self._endpoint.add_addresses(self._endpoint_id, [address]):
                self._joined[address] = anyio.current_time()
            else:
                self._waiting.append(address)
                self._news.ring()

    async def _connect(
        self,
        alpn: str,
        user_for: Callable[[Connection], ConnectionUser],
        timeout_s: float,
        is_here: Callable[[], bool],
    ) -> Connection | None:
        while not is_here():
            if self._waiting:
                addresses, self._waiting = self._waiting, []
                start = anyio.current_time()
                self._joined = dict.fromkeys(addresses, start)
                is_guess = self._guessed.issuperset(addresses)
                guess_s = min(timeout_s, own_line().patience_s(GUESS_S, GUESS_ROUND_TRIPS))
                try:
                    return await self._endpoint.dial(
                        self._endpoint_id,
                        addresses,
                        alpn,
                        user_for,
                        timeout_s=guess_s if is_guess else timeout_s,
                        is_routine=self.is_routine or is_guess,
                        guesses=self._guessed,
                    )
                except SidecarError as exc:
                    if is_guess and isinstance(exc, DialTimeout | NoAddresses | Offline | RelayUnavailable):
                        self._waiting += [address for address in self._joined if address not in self._guessed]
                    else:
                        self._failed(exc, start)
                finally:
                    self._joined = {}
                    self._news.ring()
            elif self._sources or self._is_guess_pending:
                self._idle.set()
                await self._news.next()
            else:
                raise self._failure or self._nowhere()
        return None

    def _failed(self, error: SidecarError, start: float) -> None:
        """Handle the failure of the QUIC dial that began at ``start``."""
        self._failure = error
        if isinstance(error, NoAddresses):
            self._failure = NoAddresses(
                "this node and the peer have no address family (IPv4 or IPv6) in common", source_errors={}
            )
        elif isinstance(error, DialTimeout):
            for address, since in self._joined.items():
                chance_s = GUESS_S if address in self._guessed else FAIR_CHANCE_S
                if since > max(start, anyio.current_time() - chance_s):
                    self._waiting.append(address)
        elif self._guessing and isinstance(error, Refused | IdentityMismatch | HandshakeFailed):
            self._guessing.cancel()  # Somebody has answered, and the host gets that answer at once.

    def _nowhere(self) -> SidecarError:
        if self._has_refused:
            return LimitReached(
                "these addresses come from other peers and were tried too often: try again later",
                limit="dials_per_address",
                max=HANDSHAKES_PER_MINUTE,
                retry_at_ms=None,
            )
        return NoAddresses("no address was found for this peer", source_errors=self._errors)
