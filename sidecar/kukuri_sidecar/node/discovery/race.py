"""Runs one address lookup on all discovery providers in parallel, and reports results as they arrive."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import aclosing
from typing import TYPE_CHECKING, cast

import anyio

from kukuri_sidecar.errors import DialTimeout, InternalError, NoAddresses, Offline, SidecarError
from kukuri_sidecar.net.own_line import LOOKUP_ROUND_TRIPS, own_line
from kukuri_sidecar.node.discovery.provider import Discovered, DiscoveryProvider
from kukuri_sidecar.wire.ids import EndpointId

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

_log = logging.getLogger(__name__)


class Race:
    """Runs one address lookup on several discovery providers in parallel.

    ``latency_s`` holds the seconds until each provider's first usable result. ``errors`` holds the error kind
    of each provider that finished without a result. Both can be read during the lookup.
    """

    def __init__(
        self,
        endpoint_id: EndpointId,
        providers: Sequence[DiscoveryProvider],
        on_latency: Callable[[str, float], None] = lambda *_: None,
    ) -> None:
        """Prepare the lookup. Each provider's first result triggers ``on_latency(name, elapsed seconds)``."""
        self._endpoint_id = endpoint_id
        self._providers = providers
        self._on_latency = on_latency
        self._started_at = 0.0
        self._asking: dict[str, anyio.CancelScope] = {}
        self.latency_s: dict[str, float] = {}
        self.errors: dict[str, str] = {}

    async def run(
        self, found: Callable[[Discovered], None], *, timeout_s: float, until_first: bool = False
    ) -> None:
        """Query all discovery providers and call ``found`` with each result.

        On timeout, each unfinished provider that has no result gets the error ``dial_timeout``. With
        ``until_first``, the first result cancels the other providers, and they get no error.
        """
        self._started_at = anyio.current_time()
        with own_line().move_on_after(timeout_s, LOOKUP_ROUND_TRIPS) as limit:
            async with anyio.create_task_group() as tasks:
                for provider in self._providers:
                    end = tasks.cancel_scope if until_first else None
                    tasks.start_soon(self._follow, provider.name, found, end)
        if limit.cancelled_caught:
            for provider in self._providers:
                if provider.name not in self.latency_s:
                    self.errors.setdefault(provider.name, DialTimeout.kind)

    def stop(self, name: str, successor: DiscoveryProvider | None) -> None:
        """Stop asking a provider that was switched off, and ask its successor if it has one."""
        if self._provider(name):
            others = [one for one in self._providers if one.name != name]
            self._providers = [*others, successor] if successor else others
            if scope := self._asking.get(name):
                scope.cancel()

    def _provider(self, name: str) -> DiscoveryProvider | None:
        return next((one for one in self._providers if one.name == name), None)

    async def _follow(
        self, name: str, found: Callable[[Discovered], None], end: anyio.CancelScope | None
    ) -> None:
        while provider := self._provider(name):
            with anyio.CancelScope() as self._asking[name]:
                await self._ask(provider, found, end)
                return
        if name not in self.latency_s:
            self.errors[name] = Offline.kind

    async def _ask(
        self,
        provider: DiscoveryProvider,
        found: Callable[[Discovered], None],
        end: anyio.CancelScope | None,
    ) -> None:
        name = provider.name
        try:
            finds = cast("AsyncGenerator[Discovered]", provider.resolve(self._endpoint_id))
            async with aclosing(finds):
                async for discovered in finds:
                    if not (discovered.addresses or discovered.relay_urls):
                        continue
                    if name not in self.latency_s:
                        self.latency_s[name] = anyio.current_time() - self._started_at
                        self._on_latency(name, self.latency_s[name])
                    found(discovered)
                    if end:
                        end.cancel()
        except SidecarError as exc:
            if name not in self.latency_s:
                self.errors[name] = exc.kind
        except Exception:  # A bug in one discovery provider must not stop the others.
            _log.exception("discovery provider %s failed", name)
            self.errors[name] = InternalError.kind
        else:
            if name not in self.latency_s:
                self.errors[name] = NoAddresses.kind
