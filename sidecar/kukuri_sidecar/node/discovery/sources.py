"""Builds the discovery sources from the configuration. To add a source, list its factory in ``_ROWS``."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial

from msgspec import Struct

from kukuri_sidecar.events import Emit
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.config.chosen import limit_s
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.lower_layers import proxy_of, uses_dht
from kukuri_sidecar.node.config.public_servers import fallback_resolvers
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.dht import DhtRecords
from kukuri_sidecar.node.discovery.discovery import Source
from kukuri_sidecar.node.discovery.dns import DnsRecords
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.discovery.local_topics import LocalTopics
from kukuri_sidecar.node.discovery.pkarr import PkarrRecords
from kukuri_sidecar.node.discovery.provider_source import ProviderSource
from kukuri_sidecar.node.discovery.publisher import Publishing
from kukuri_sidecar.node.providers.registry import ProviderRegistry
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.keys import SecretKey

# Republishing our mDNS record once an hour is enough, because peers can query for it at any time.
LOCAL_INTERVAL_S = 3600.0
# We republish our addresses to custom discovery providers at this interval, in case they expire old records.
PROVIDER_INTERVAL_S = 3600.0


class SourceContext(Struct, frozen=True):
    """The dependencies of the discovery sources. These objects live as long as the node."""

    identity: SecretKey
    dht: Dht
    providers: ProviderRegistry
    freshness: Freshness
    own_addresses: Callable[[], tuple[SocketAddr, ...]]
    nearby: LocalTopics
    timer_queue: TimerQueue
    tallies: Mapping[str, Tally]
    """Query statistics, keyed by the name of the discovery source ("dns", "pkarr", "local")."""
    emit: Emit
    rng: Rng
    wall_ms: WallMs


def wanted_sources(config: Config, node: SourceContext) -> list[Source]:
    """Return the discovery sources that ``config`` enables.

    Compare the results of two calls with ``Source.is_made_like`` to see which sources have changed.
    """
    return [source for row in _ROWS for source in row(config, node)]


def _dht(config: Config, node: SourceContext) -> Iterable[Source]:
    if not uses_dht(config):
        return ()
    records = partial(
        DhtRecords,
        node.dht,
        node.identity,
        node.freshness,
        node.own_addresses,
        ttl_s=config.publish.record_ttl_s,
        wall_ms=node.wall_ms,
    )
    return (Source(records, Publishing(config.publish.dht, config.dht.republish_interval_ms / 1000)),)


def _dns(config: Config, node: SourceContext) -> Iterable[Source]:
    if not (config.enable_dns and config.dns.origins):
        return ()
    records = partial(
        DnsRecords,
        tuple(config.dns.origins),
        tuple(map(SocketAddr.parse, config.dns.servers)),
        node.own_addresses,
        node.rng,
        node.tallies["dns"],
        timeout_s=limit_s(config, "dns.timeout_ms"),
        fallback=fallback_resolvers(config),
    )
    return (Source(records),)


def _pkarr(config: Config, node: SourceContext) -> Iterable[Source]:
    if not (config.enable_pkarr and config.pkarr.relays):
        return ()
    records = partial(
        PkarrRecords,
        tuple(config.pkarr.relays),
        tuple(proxy_of(config, url) for url in config.pkarr.relays),
        node.identity,
        node.freshness,
        node.own_addresses,
        node.tallies["pkarr"],
        timeout_s=limit_s(config, "pkarr.timeout_ms"),
        ttl_s=config.publish.record_ttl_s,
        wall_ms=node.wall_ms,
    )
    return (Source(records, Publishing(config.publish.dns_pkarr, config.pkarr.republish_interval_ms / 1000)),)


def _local(config: Config, node: SourceContext) -> Iterable[Source]:
    if not config.enable_local or config.relay.mode == "only":
        return ()
    from kukuri_sidecar.node.discovery.local import LocalNetwork

    network = partial(
        LocalNetwork,
        node.identity.endpoint_id,
        node.own_addresses,
        node.nearby,
        node.tallies["local"],
        tuple(config.local.interfaces),
        timer_queue=node.timer_queue,
        emit=node.emit,
        rng=node.rng,
    )
    return (Source(network, Publishing(config.publish.local, LOCAL_INTERVAL_S, is_urgent=True)),)


def _provider(config: Config, node: SourceContext) -> Iterable[Source]:
    keepers = node.providers.names("publish")
    if not keepers and not node.providers.names("resolve"):
        return ()
    custom = partial(ProviderSource, node.providers, node.identity.endpoint_id, keepers)
    return (Source(custom, Publishing(config.publish.provider, PROVIDER_INTERVAL_S) if keepers else None),)


_ROWS: tuple[Callable[[Config, SourceContext], Iterable[Source]], ...] = (
    _dht,
    _dns,
    _local,
    _pkarr,
    _provider,
)
"""One factory per discovery source; a factory returns nothing if the configuration disables its source.

Modules that are slow to load are imported inside the factory that needs them.
"""
