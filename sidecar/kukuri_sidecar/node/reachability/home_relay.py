"""Chooses our home relay, through which peers reach us. The configured relay with the lowest RTT wins."""

from __future__ import annotations

from collections.abc import Callable

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.errors import RelayUnavailable
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.own_line import REQUEST_ROUND_TRIPS, own_line
from kukuri_sidecar.node.config.fields import PUBLIC_RELAYS, Config
from kukuri_sidecar.node.config.public_servers import home_relays
from kukuri_sidecar.node.discovery.pkarr_pace import pace_of
from kukuri_sidecar.node.service import NetworkChange, NodeContext, Service
from kukuri_sidecar.node.states import RelayFacts
from kukuri_sidecar.node.transport import Transport
from kukuri_sidecar.proto.relay.client import SILENT

# At startup, wait this long before connecting to iroh's default relays. Otherwise TLS setup would slow down
# the first RPC responses.
PUBLIC_DELAY_S = 0.25
MEASURE_S = 1.0  # After the first relay answers a ping, wait up to this long for the others.
# Wait this long before giving up on the home relay, so that a relay restart does not change our published
# address records.
PATIENCE_S = 3.0
SPREAD_S = 0.5  # Ours: a random part of this is added, so that its users do not all call the next at once.


class HomeRelay(Service):
    """Chooses the home relay, through which peers reach us. ``url`` is None while we have no home relay."""

    def __init__(self, context: NodeContext, transport: Transport) -> None:
        self.url: str | None = None
        self._paths = transport.relays
        self._context = context
        self._rng = context.rng
        self._changed = context.check_addresses
        self._network_changed = context.network_changed
        self._urls = home_relays(context.config)
        self._has_failed = not self._urls  # True once no candidate is left, until we choose again.
        self._news = Bell()
        self._must_reselect = False  # True if relay selection must restart. ``reselect`` sets this flag.
        transport.relay_changed.connect(self.tell)

    def configure(self, config: Config) -> None:
        """Select the home relay again if the configured relay list has changed. The list may be empty."""
        if (urls := home_relays(config)) != self._urls:
            self._urls = urls
            self.reselect()

    def network_changed(self, change: NetworkChange) -> None:
        """Choose the home relay again after moving to a new network, where another relay may be nearer."""
        if NetworkChange.WOKE in change:
            # The relay or a router has probably dropped us, and a ping would take 5 s to show that.
            self._paths.network_changed(local_ips=())
        if NetworkChange.MOVED in change:
            self.reselect()

    def reselect(self) -> None:
        """Restart home relay selection, after the network or the configured relays have changed."""
        self._must_reselect, self._has_failed = True, False
        self.tell()

    @property
    def is_choosing(self) -> bool:
        """Whether we have no home relay, but may get one soon."""
        return self.url is None and bool(self._urls) and not self._has_failed

    async def chosen(self) -> None:
        """Wait until we have a home relay or know that there is none."""
        await self._news.until(lambda: not self.is_choosing)

    def tell(self) -> None:
        """Wake the tasks that are waiting for the state of a relay connection to change."""
        self._news.ring()

    def facts(self) -> RelayFacts:
        """Return the state of the connections to the configured relays, for the health check."""
        reasons = [str(error.details["reason"]) for error in map(self._paths.failure, self._urls) if error]
        home = self.url if self.url and self._is_measured(self.url) else None
        return RelayFacts(home, len(self._urls), len(reasons), tuple(reasons))

    async def ask(self, url: str) -> RelayUnavailable | None:
        """Wait until the relay connection succeeds or fails, connecting if needed. There is no timeout.

        Returns None if the relay has answered a ping, otherwise the connection error.
        """
        link = self._paths.link(url)
        while link and not (self._is_measured(url) or link.is_down):
            await self._news.next()
            link = self._paths.link_in_use(link.key)  # A network change may have replaced it.
        if link is None:
            return RelayUnavailable(f"{url}: too many relays", url=url, reason="too many relays")
        return link.error

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Select a home relay, and select again whenever it fails. This does not delay startup."""
        task_status.started()
        if self._urls == PUBLIC_RELAYS:
            await anyio.sleep(PUBLIC_DELAY_S)
        lost = None
        while True:
            self._must_reselect = False
            if self.url not in self._urls:
                self._move(None)
            if not self._urls:
                self._give_up()
            self._paths.kept = self._urls
            for url in self._urls:
                self._paths.link(url)
            with own_line().move_on_after(PATIENCE_S, REQUEST_ROUND_TRIPS):
                await self._until(self._is_any_measured)
            if lost and self._is_any_measured() and not self._is_measured(lost):
                # The relay has failed, not our line, so the peers who shared it will be looked up.
                for url in self._context.config.pkarr.relays:
                    pace_of(url).expect_rush(anyio.current_time())
            lost = None
            if not (self._must_reselect or self._is_any_measured()):
                self._move(None)  # No relay responded in time, so stop advertising the previous home relay.
                await self._until(
                    lambda: self._is_any_measured() or all(map(self._paths.failure, self._urls))
                )
                if not (self._must_reselect or self._is_any_measured()):
                    self._give_up()
                await self._until(self._is_any_measured)
            with anyio.move_on_after(MEASURE_S):
                await self._until(lambda: all(map(self._is_measured, self._urls)))
            measured = list(filter(self._is_measured, self._urls))
            if measured and not self._must_reselect:
                home = min(measured, key=lambda url: self._paths.latency_s(url) or 0.0)
                self._paths.kept = (home,)
                self._has_failed = False
                self._move(home)
                await self._while_served(home)
                lost = None if self.url else home

    async def _while_served(self, home: str) -> None:
        """Wait until the home relay has been down for ``PATIENCE_S`` or a new selection is requested.

        A relay counts as up while it is connected and has a measured latency.
        """
        while not self._must_reselect:
            await self._until(lambda: not self._is_measured(home))
            if self._must_reselect:
                return
            # Each user notices a silence with its own ping, so those are spread already.
            is_silent = (error := self._paths.failure(home)) and error.details["reason"] == SILENT
            spread_s = 0.0 if is_silent else SPREAD_S * self._rng.random()
            with own_line().move_on_after(PATIENCE_S + spread_s, REQUEST_ROUND_TRIPS):
                await self._until(lambda: self._is_measured(home))
            if not self._must_reselect and not self._is_measured(home):
                self._move(None)
                return

    async def _until(self, is_true: Callable[[], bool]) -> None:
        """Wait until ``is_true()`` holds or a new relay selection is requested."""
        await self._news.until(lambda: is_true() or self._must_reselect)

    def _move(self, url: str | None) -> None:
        if url != self.url:
            self.url = url
            self._changed()
            self.tell()

    def _give_up(self) -> None:
        """Let the records that wait for a home relay name our IP addresses instead."""
        if not self._has_failed:
            self._has_failed = True
            self._network_changed(NetworkChange.HOME_RELAY)
            self.tell()

    def _is_any_measured(self) -> bool:
        return any(map(self._is_measured, self._urls))

    def _is_measured(self, url: str) -> bool:
        return self._paths.latency_s(url) is not None
