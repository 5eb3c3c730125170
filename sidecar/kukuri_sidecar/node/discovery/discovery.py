"""Looks up a peer's addresses in all sources at once, and publishes our own address record.

A source (DHT, DNS, pkarr, ...) that can also store our record is called a sink.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Protocol

import anyio
from anyio.abc import TaskGroup, TaskStatus
from msgspec import Struct, field

from kukuri_sidecar.errors import NoAddresses, Offline, SidecarError
from kukuri_sidecar.events import Emit
from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.node.discovery.provider import (
    Discovered,
    DiscoveryProvider,
    RunnableProvider,
    Sink,
    disclosure_of,
    found_event,
)
from kukuri_sidecar.node.discovery.public_records import Place, PublicRecords, places_of
from kukuri_sidecar.node.discovery.publisher import (
    OwnData,
    Publication,
    Publishing,
    RecordPublisher,
    SinkDisclosure,
)
from kukuri_sidecar.node.discovery.race import Race
from kukuri_sidecar.proto.backoff import backoff
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.latencies import Latencies
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId

RequestId = str | int | None

# Timeout for withdrawing our address record when the user disables a discovery source. The timeout is short
# so that traffic to that source stops within one second.
WITHDRAW_TIMEOUT_S = 0.8
# A failed discovery source (network down, port in use) is restarted with a backoff between these two delays.
RESTART_MIN_S = 1.0
RESTART_MAX_S = 60.0

_log = logging.getLogger(__name__)


class Recipe(Protocol):
    """A ``functools.partial`` that creates a discovery provider.

    A provider is restarted when its recipe's arguments change. Do not pass a lambda as an argument: new
    lambdas never compare equal, so every configuration change would cause a restart.
    """

    @property
    def func(self) -> Callable[..., DiscoveryProvider]: ...  # noqa: D102
    @property
    def args(self) -> tuple[object, ...]: ...  # noqa: D102
    @property
    def keywords(self) -> dict[str, object]: ...  # noqa: D102
    def __call__(self) -> DiscoveryProvider: ...  # noqa: D102


class Source(Struct, frozen=True):
    """A configured discovery source. If ``publishing`` is set, we also publish our addresses to it."""

    make: Recipe
    publishing: Publishing | None = None

    def is_made_like(self, other: Source) -> bool:
        """Return whether both discovery sources are built by the same factory with the same arguments."""
        ours, theirs = self.make, other.make
        return (ours.func, ours.args, ours.keywords) == (theirs.func, theirs.args, theirs.keywords)


class _Running(Struct, eq=False):
    source: Source
    provider: DiscoveryProvider
    publisher: RecordPublisher | None
    unwanted: anyio.Event = field(default_factory=anyio.Event)
    # A discovery source normally withdraws our address record when it stops. This flag prevents the
    # withdrawal when a new source with the same name takes over, or the node goes offline.
    keeps_record: bool = False


class Resolved(Struct):
    """The merged result of an address lookup. Each address lists the discovery sources that reported it."""

    addresses: dict[SocketAddr, list[str]] = field(default_factory=dict)
    relay_urls: dict[str, None] = field(default_factory=dict)
    latency_s: dict[str, float] = field(default_factory=dict)
    source_errors: dict[str, str] = field(default_factory=dict)


class Discovery:
    """Manages the discovery sources. ``use`` selects the sources, and ``run`` runs their tasks.

    The other methods may be called before ``run`` has started.
    """

    def __init__(self, own_data: OwnData, *, emit: Emit, rng: Rng, instants: Instants) -> None:
        self._own_data = own_data
        self._emit = emit
        self._rng = rng
        self._instants = instants
        self._running: list[_Running] = []
        self._public = PublicRecords()
        self._races: list[Race] = []
        self._lives: dict[anyio.CancelScope, anyio.Event] = {}  # Also those of sources that are stopping.
        self._tasks: TaskGroup | None = None
        # Query statistics are kept here, so that they survive when a discovery source is recreated.
        self.tallies = {source: Tally() for source in ("dns", "pkarr", "local")}
        # Key: a discovery source's name. Value: the times that its lookups took to yield a first result.
        self.latencies: dict[str, Latencies] = {}
        self.last_latency_ms: int | None = None

    def use(self, sources: Sequence[Source], *, keeps_records: bool = False) -> None:
        """Replace the set of discovery sources.

        New sources start, and unchanged sources keep running. Removed sources withdraw our record and stop.
        """
        before, self._running = self._running, []
        for source in sources:
            one = next((one for one in before if one.source.is_made_like(source)), None)
            if one and (one.publisher is None) == (source.publishing is None):
                before.remove(one)
                if one.publisher and source.publishing and source.publishing != one.source.publishing:
                    one.publisher.change(source.publishing)
                one.source = source
            else:
                one = self._make(source)
                if self._tasks:
                    self._tasks.start_soon(self._live, one)
            self._running.append(one)
        names = [one.provider.name for one in self._running]
        for one in before:
            one.keeps_record = keeps_records or one.provider.name in names
            one.unwanted.set()
            for race in self._races:
                race.stop(one.provider.name, self.provider(one.provider.name))

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Run the background tasks of all discovery sources until cancelled."""
        async with anyio.create_task_group() as tasks:
            self._tasks = tasks
            for one in self._running:
                tasks.start_soon(self._live, one)
            task_status.started()
            await anyio.sleep_forever()

    async def fall_silent(self) -> None:
        """Wait, after ``use`` has removed all sources, until they have closed their sockets."""
        for scope, end in list(self._lives.items()):
            scope.cancel()
            await end.wait()

    @property
    def can_find(self) -> bool:
        """Return whether any discovery source is running."""
        return bool(self._running)

    def provider(self, name: str) -> DiscoveryProvider | None:
        """Return the running discovery provider with this name, or None."""
        return next((one.provider for one in self._running if one.provider.name == name), None)

    def disclosed(self) -> tuple[list[SinkDisclosure], list[str]]:
        """Return two lists for the privacy report.

        The first describes what we publish to each destination. The second says who can see our lookups.
        """
        seen = [disclosure_of(one.provider).observable for one in self._running]
        return [one.disclosed() for one in self._publishers], [text for text in seen if text]

    def outdated(self, now_ms: int) -> list[SinkDisclosure]:
        """Describe the earlier records that can still be read, and that ``disclosed`` does not show."""
        shown = {place: one.disclosed().sent for place, one in self._places().items()}
        return [
            SinkDisclosure(
                sink=place.sink,
                policy="none",
                effective="none",
                sent=record.data,
                last_sent_ms=record.sent_ms,
                visible_to=f"{record.visible_to} ({place.server})" if place.server else record.visible_to,
                kept_s=record.kept_s,
                is_outdated=True,
            )
            for place, record in self._public.readable(now_ms)
            if record.data != shown.get(place)
        ]

    def places_with_record(self, now_ms: int) -> list[Place]:
        """Return the places in use that serve a record of ours."""
        places = self._places()
        return [place for place, _ in self._public.readable(now_ms) if place in places]

    def _places(self) -> dict[Place, RecordPublisher]:
        return {
            place: one.publisher
            for one in self._running
            if one.publisher
            for place in places_of(one.provider.name, disclosure_of(one.provider))
        }

    def shows_relay(self) -> bool:
        """Return whether somebody on the internet who knows our id can look up our relay."""
        return any(one.shows_relay for one in self._publishers if one.name in ("dht", "pkarr"))

    def is_due(self, sink: str) -> bool:
        """Return whether our record is about to be sent to ``sink``, so that other writes should wait."""
        return any(one.is_due for one in self._publishers if one.name == sink)

    def addresses_changed(self) -> None:
        """Tell every publisher that our addresses have changed, so it can update our record."""
        for publisher in self._publishers:
            publisher.changed()

    def forgotten(self, sink: str) -> None:
        """Republish our address record soon, because the destination named ``sink`` has lost it."""
        for publisher in self._publishers:
            if publisher.name == sink:
                publisher.forgotten()

    async def find(
        self, endpoint_id: EndpointId, found: Callable[[Discovered], None], timeout_s: float
    ) -> dict[str, str]:
        """Look up the endpoint in all sources, and call ``found`` with each result.

        Returns {source name: error kind} for the failed sources. Cancelling the call stops the lookup.
        """
        with self._race(endpoint_id, [one.provider for one in self._running]) as race:
            await race.run(self._telling(found, None), timeout_s=timeout_s)
        return race.errors

    async def try_out(self, names: Sequence[str], endpoint_id: EndpointId, timeout_s: float) -> None:
        """Look the endpoint up in these sources, only so that their tallies count the outcome."""
        with self._race(endpoint_id, [one for one in map(self.provider, names) if one]) as race:
            await race.run(lambda _: None, timeout_s=timeout_s)

    async def resolve(
        self,
        endpoint_id: EndpointId,
        sources: Sequence[str] | None,
        *,
        timeout_s: float,
        until_first: bool,
        request_id: RequestId,
    ) -> Resolved:
        """Query the ``sources`` (all if None) and merge the results. Raises NoAddresses if nothing is found.

        Requested sources that are not running are reported in ``source_errors``.
        """
        providers = [one.provider for one in self._running]
        chosen = [one for one in providers if sources is None or one.name in sources]
        latest: dict[str, Discovered] = {}

        def keep(discovered: Discovered) -> None:
            latest[discovered.provenance] = discovered

        with self._race(endpoint_id, chosen) as race:
            await race.run(self._telling(keep, request_id), timeout_s=timeout_s, until_first=until_first)
        absent = [name for name in sources or () if name not in {one.name for one in chosen}]
        errors = race.errors | dict.fromkeys(absent, Offline.kind)
        if not latest:
            why = f"; switched off or without a provider: {', '.join(absent)}" if absent else ""
            raise NoAddresses(f"no address was found for this endpoint{why}", source_errors=errors)
        resolved = Resolved(latency_s=race.latency_s, source_errors=errors)
        for source, discovered in latest.items():
            for address in discovered.addresses:
                resolved.addresses.setdefault(address, []).append(source)
            resolved.relay_urls |= dict.fromkeys(discovered.relay_urls)
        return resolved

    async def publish(self, sinks: Sequence[str] | None) -> list[Publication]:
        """Publish our address record now to the destinations named in ``sinks`` (all if None).

        A destination that is not running gets the error ``offline``.
        """
        chosen = [one for one in self._publishers if sinks is None or one.name in sinks]
        results: dict[str, Publication] = {}

        async def publish(publisher: RecordPublisher) -> None:
            results[publisher.name] = await publisher.publish()

        async with anyio.create_task_group() as tasks:
            for publisher in chosen:
                tasks.start_soon(publish, publisher)
        names = dict.fromkeys(sinks if sinks is not None else [one.name for one in chosen])
        absent = {name: Publication(name, False, 0, Offline.kind, None) for name in names}
        return [results.get(name, absent[name]) for name in names]

    def note_latency(self, source: str, seconds: float) -> None:
        """Count a look-up that has found a peer, by its id or by a topic's name."""
        latencies = self.latencies.setdefault(source, Latencies())
        latencies.add(seconds)
        self.last_latency_ms = latencies.last_ms

    @property
    def _publishers(self) -> list[RecordPublisher]:
        return [one.publisher for one in self._running if one.publisher]

    @contextmanager
    def _race(self, endpoint_id: EndpointId, providers: Sequence[DiscoveryProvider]) -> Iterator[Race]:
        """Yield a look-up that ``use`` keeps informed of the sources that stop."""
        self._races.append(race := Race(endpoint_id, providers, self.note_latency))
        try:
            yield race
        finally:
            self._races.remove(race)

    def _make(self, source: Source) -> _Running:
        provider = source.make()
        if source.publishing is None:
            return _Running(source, provider, None)
        assert isinstance(provider, Sink)  # noqa: S101 - `publishing` implies that the provider can publish
        publisher = RecordPublisher(
            provider,
            source.publishing,
            self._own_data,
            emit=self._emit,
            rng=self._rng,
            instants=self._instants,
            public=self._public,
        )
        return _Running(source, provider, publisher)

    async def _live(self, one: _Running) -> None:
        with anyio.CancelScope() as scope:
            self._lives[scope] = anyio.Event()
            try:
                await self._serve(one)
            finally:
                self._lives.pop(scope).set()

    async def _serve(self, one: _Running) -> None:
        async with anyio.create_task_group() as life:
            if isinstance(one.provider, RunnableProvider):
                life.start_soon(self._keep_alive, one.provider, one.provider.name)
            async with anyio.create_task_group() as publishing:
                if one.publisher:
                    publishing.start_soon(one.publisher.run)
                    one.publisher.changed()
                await one.unwanted.wait()
                publishing.cancel_scope.cancel()
            if one.publisher and not one.keeps_record:
                with anyio.move_on_after(WITHDRAW_TIMEOUT_S):
                    await one.publisher.withdraw()
            life.cancel_scope.cancel()

    async def _keep_alive(self, provider: RunnableProvider, name: str) -> None:
        """Run a discovery provider, and restart it with backoff whenever it fails."""
        failures = 0
        while True:
            try:
                await provider.run()
            except (SidecarError, OSError) as exc:
                _log.warning("discovery by %s failed and will be tried again: %s", name, exc)
            except Exception:  # A bug in a discovery provider must not stop the node.
                _log.exception("discovery provider %s failed", name)
            failures += 1
            await anyio.sleep(backoff(failures, self._rng, least_s=RESTART_MIN_S, most_s=RESTART_MAX_S))

    def _telling(
        self, found: Callable[[Discovered], None], request_id: RequestId
    ) -> Callable[[Discovered], None]:
        def tell(discovered: Discovered) -> None:
            self._emit(found_event(discovered, request_id))
            found(discovered)

        return tell
