"""Runs discovery plugins: Python packages with an entry point in the group ``kukuri_sidecar.discovery``.

The entry point is a factory that takes our ``EndpointId`` and returns a ``DiscoveryProvider``. If the
provider implements ``Sink``, we also publish our address record to it.

Each plugin has its own thread and event loop, so a faulty plugin cannot stall the node. The standalone
executable contains only plugins that were added at build time.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterable
from contextlib import aclosing
from functools import partial
from itertools import count
from random import SystemRandom
from typing import TYPE_CHECKING, cast

import anyio
from anyio import from_thread
from anyio.from_thread import BlockingPortal
from anyio.lowlevel import EventLoopToken, current_token

from kukuri_sidecar.common_types import ProviderKind
from kukuri_sidecar.errors import InternalError, SidecarError
from kukuri_sidecar.events import ProviderRequestEvent
from kukuri_sidecar.node.discovery.installed import EntryPoint
from kukuri_sidecar.node.discovery.provider import Discovered, DiscoveryProvider, Sink
from kukuri_sidecar.node.providers.registry import ProviderRegistry
from kukuri_sidecar.proto.backoff import backoff
from kukuri_sidecar.wire.addr import HostPort, PeerHint, is_relay_url
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.ticket import decode_ticket

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

# This prefix keeps plugin names distinct from the application's provider names, which cannot contain a colon.
PREFIX = "python:"
# A plugin with this many requests waiting to start is considered hung, and further requests are refused.
MAX_UNHEARD = 32
STOP_PATIENCE_S = 0.1  # A plugin gets this long to clean up when the node stops.
RESTART_MIN_S, RESTART_MAX_S = 5.0, 3_600.0  # A plugin may fail to load because the network is not up yet.

_log = logging.getLogger(__name__)


async def run_plugins(entries: Iterable[EntryPoint], registry: ProviderRegistry, own_id: EndpointId) -> None:
    """Load the plugins and let them serve discovery requests until cancelled."""
    async with anyio.create_task_group() as tasks:
        for entry in entries:
            tasks.start_soon(Plugin(entry, registry, own_id).run)


class Plugin:
    """Loads one plugin and runs it until the node stops. The plugin's errors are logged, not raised."""

    def __init__(self, entry: EntryPoint, registry: ProviderRegistry, own_id: EndpointId) -> None:
        self._entry = entry
        self._registry = registry
        self._own_id = own_id
        self._name = PREFIX + entry.name
        self._backlog = 0

    async def run(self) -> None:
        """Import and register the plugin, then serve until cancelled. After a failure, try again."""
        for failures in count(1):
            await self._serve()
            await anyio.sleep(backoff(failures, SystemRandom(), least_s=RESTART_MIN_S, most_s=RESTART_MAX_S))

    async def _serve(self) -> None:
        portal = await _own_loop(self._name)
        try:
            provider: DiscoveryProvider = await portal.call_async(self._make, abandon_on_cancel=True)
            kinds: list[ProviderKind] = ["resolve"]
            if isinstance(provider, Sink):
                kinds.append("publish")
            async with anyio.create_task_group() as tasks:

                def ask(asked: ProviderRequestEvent) -> bool:
                    if self._backlog >= MAX_UNHEARD:
                        return False
                    self._backlog += 1
                    tasks.start_soon(self._answer, portal, provider, asked)
                    return True

                self._registry.register(self._name, kinds, ask)
                _log.info("%s answers", self._name)
                await anyio.sleep_forever()
        except Exception:
            # Catch everything, because a bug in a plugin must not stop the node.
            _log.exception("%s cannot be used", self._name)
            self._registry.unregister(self._name)
        finally:
            with anyio.move_on_after(STOP_PATIENCE_S, shield=True):
                await portal.call_async(partial(portal.stop, cancel_remaining=True), abandon_on_cancel=True)

    def _make(self) -> DiscoveryProvider:
        provider: DiscoveryProvider = self._entry.load()(self._own_id)
        if not callable(getattr(provider, "resolve", None)):
            raise TypeError(f"the factory returned {type(provider).__name__}, which has no method resolve")
        return provider

    async def _answer(
        self, portal: BlockingPortal, provider: DiscoveryProvider, asked: ProviderRequestEvent
    ) -> None:
        """Run one request in the plugin's event loop; a response that comes after the timeout is dropped."""
        failure: SidecarError | None = None
        with anyio.move_on_after(asked.timeout_ms / 1000):
            try:
                await portal.call_async(self._work, provider, asked, current_token(), abandon_on_cancel=True)
            except SidecarError as exc:
                failure = exc
            except Exception:  # Fail only this request: the plugin may still handle the next.
                _log.exception("%s failed", self._name)
                failure = InternalError(f"{self._name} failed; the log says how")
            self._registry.respond(asked.request_id, (), failure=failure)

    async def _work(
        self, provider: DiscoveryProvider, asked: ProviderRequestEvent, ours: EventLoopToken
    ) -> None:
        """Call the plugin's ``publish`` or ``resolve`` method, as specified by ``asked``.

        This runs in the plugin's event loop. Results are passed to the node's loop for validation.
        """
        from_thread.run_sync(self._has_begun, token=ours)
        if isinstance(provider, Sink) and asked.kind == "publish":
            # ``asked.ticket`` is a string that encodes our addresses. If it is missing, we publish empty
            # data, which withdraws our address record.
            ours_now = decode_ticket(asked.ticket)[1:] if asked.ticket else ()
            await provider.publish(EndpointData(*ours_now))
            return
        finds = cast("AsyncGenerator[Discovered]", provider.resolve(EndpointId.from_hex(asked.endpoint_id)))
        async with aclosing(finds):
            async for found in finds:
                if not from_thread.run_sync(self._take, asked, found, token=ours):
                    return

    def _has_begun(self) -> None:
        # The plugin has started a request, so it is not hung. Reset the count instead of decrementing it,
        # because the count includes timed-out requests that will never start.
        self._backlog = 0

    def _take(self, asked: ProviderRequestEvent, found: Discovered) -> bool:
        """Validate a plugin's result and pass it to the registry. Return False if the request has ended."""
        hosts = tuple(HostPort.parse(str(HostPort(*address))) for address in found.addresses)
        relays = tuple(url for url in found.relay_urls if is_relay_url(url))
        return self._registry.respond(
            asked.request_id, [PeerHint(found.endpoint_id, hosts, relays)], is_last=False
        )


async def _own_loop(name: str) -> BlockingPortal:
    """Start an event loop in a daemon thread, so that a hung plugin cannot block process exit."""
    is_open = anyio.Event()
    ours = current_token()
    portals: list[BlockingPortal] = []

    async def live() -> None:
        async with BlockingPortal() as portal:
            portals.append(portal)
            from_thread.run_sync(is_open.set, token=ours)
            await portal.sleep_until_stopped()

    threading.Thread(target=anyio.run, args=(live,), name=name, daemon=True).start()
    await is_open.wait()
    return portals[0]
