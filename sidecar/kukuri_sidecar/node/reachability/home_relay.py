"""Choice of the home relay: the configured relay with the lowest latency, where other peers reach us."""

from __future__ import annotations

from collections.abc import Callable

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.errors import RelayUnavailable
from kukuri_sidecar.node.config.fields import PUBLIC_RELAYS, Config
from kukuri_sidecar.node.config.public_servers import home_relays
from kukuri_sidecar.node.service import NetworkChange, NodeContext, Service
from kukuri_sidecar.node.states import RelayFacts
from kukuri_sidecar.node.transport import Transport

PUBLIC_DELAY_S = 0.25  # loading TLS and four handshakes must not slow the first answers to the host
MEASURE_S = 1.0  # how long we wait for faster relays after the first one has answered
PATIENCE_S = 3.0  # a restarting relay is back by then, so that no published record has to change


class HomeRelay(Service):
    """Chooses the home relay. ``url`` is None while no relay serves us."""

    def __init__(self, context: NodeContext, transport: Transport) -> None:
        self.url: str | None = None
        self._paths = transport.relays
        self._changed = context.check_addresses
        self._urls = home_relays(context.config)
        self._news = anyio.Event()
        self._is_asked = False  # a new choice was requested
        transport.relay_changed.connect(self.tell)

    def configure(self, config: Config) -> None:
        """Choose among the configured relays from now on; an empty list means no home relay."""
        if (urls := home_relays(config)) != self._urls:
            self._urls = urls
            self.choose_anew()

    def network_changed(self, change: NetworkChange) -> None:
        """Choose again in another network, where another relay may be nearer."""
        if NetworkChange.MOVED in change:
            self.choose_anew()

    def choose_anew(self) -> None:
        """Measure the relays again, after a change of the network or of the list."""
        self._is_asked = True
        self.tell()

    def tell(self) -> None:
        """Check the relays again, because the state of one has changed."""
        news, self._news = self._news, anyio.Event()
        news.set()

    def facts(self) -> RelayFacts:
        """Return the facts by which our health is judged."""
        failing = sum(self._paths.is_failing(url) for url in self._urls)
        return RelayFacts(self.url, len(self._urls), failing)

    async def ask(self, url: str) -> RelayUnavailable | None:
        """Return None once the relay serves us, or the reason why it does not. Has no timeout of its own."""
        link = self._paths.link(url)
        if link is None:
            return RelayUnavailable(f"{url}: too many relays", url=url, reason="too many relays")
        while not (link.is_served or link.is_down):
            await self._news.wait()
        return None if link.is_served else link.error

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Keep a home relay until cancelled; ``task_status`` is started at once."""
        task_status.started()
        if self._urls == PUBLIC_RELAYS:
            await anyio.sleep(PUBLIC_DELAY_S)
        while True:
            self._is_asked = False
            if self.url not in self._urls:
                self._move(None)
            self._paths.kept = self._urls
            for url in self._urls:
                self._paths.link(url)
            with anyio.move_on_after(PATIENCE_S):
                await self._until(lambda: any(map(self._is_measured, self._urls)))
            if not (self._is_asked or any(map(self._is_measured, self._urls))):
                self._move(None)  # the previous home relay does not serve us here
                await self._until(lambda: any(map(self._is_measured, self._urls)))
            with anyio.move_on_after(MEASURE_S):
                await self._until(lambda: all(map(self._is_measured, self._urls)))
            measured = list(filter(self._is_measured, self._urls))
            if measured and not self._is_asked:
                home = min(measured, key=lambda url: self._paths.latency_s(url) or 0.0)
                self._paths.kept = (home,)
                self._move(home)
                await self._while_served(home)

    async def _while_served(self, home: str) -> None:
        """Return when the home relay is lost for good or a new choice was requested."""
        while not self._is_asked:
            await self._until(lambda: not self._is_measured(home))
            with anyio.move_on_after(PATIENCE_S):
                await self._until(lambda: self._is_measured(home))
            if not self._is_asked and not self._is_measured(home):
                self._move(None)
                return

    async def _until(self, is_true: Callable[[], bool]) -> None:
        """Wait for the condition, or for ``choose_anew``."""
        while not (is_true() or self._is_asked):
            await self._news.wait()

    def _move(self, url: str | None) -> None:
        if url != self.url:
            self.url = url
            self._changed()

    def _is_measured(self, url: str) -> bool:
        return self._paths.latency_s(url) is not None
