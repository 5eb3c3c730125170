"""Reads the state of all services to compute the node's metrics and health."""

from __future__ import annotations

from copy import copy
from typing import Final, Protocol, cast

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.assembly.insight.health import SLOW_HOST_BYTES, Facts, HealthWatch
from kukuri_sidecar.assembly.insight.rates import MINUTE_S, Rates
from kukuri_sidecar.assembly.insight.survey import Survey, Surveyed
from kukuri_sidecar.events import HealthChangedEvent, PeerLimitEvent, SourceChangedEvent
from kukuri_sidecar.figures import (
    BandwidthFigures,
    BootstrapFigures,
    Component,
    Components,
    ConfigOrigin,
    ConnectionFigures,
    Figures,
    GossipFigures,
    Health,
    Latency,
    Level,
    LookupFigures,
    MessageHealth,
    PeerHealth,
    ProcessFigures,
    RendezvousFigures,
)
from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.net.process import cpu_ms, open_fds, rss_bytes
from kukuri_sidecar.net.quic import QuicEndpoint
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.lower_layers import uses_dht
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.discovery_service import DiscoveryService
from kukuri_sidecar.node.discovery.rechecks import Rechecks
from kukuri_sidecar.node.reachability.home_relay import HomeRelay
from kukuri_sidecar.node.reachability.local_endpoint import LocalEndpoint
from kukuri_sidecar.node.reachability.udp_monitor import UdpMonitor
from kukuri_sidecar.node.rendezvous.knocks import Knocks
from kukuri_sidecar.node.rendezvous.rendezvous import Rendezvous
from kukuri_sidecar.node.service import Fill, NetworkChange, NodeContext, Service
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.proto.latencies import Latencies
from kukuri_sidecar.proto.quic.rpk import has_hybrid
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.rooms.blobs.counters import HASHED
from kukuri_sidecar.rooms.signals.service import Signals
from kukuri_sidecar.wire.ticket import parse_peer

# Bandwidth is averaged over this window: short enough to show a burst, long enough for a steady reading.
BANDWIDTH_S = 5.0
# Health is updated at this interval while nothing hints at a change, and otherwise every second.
CALM_S = 9
SOURCES: Final = ("dht", "dns", "pkarr", "local")
SIGNS_OF_A_LINE: Final = ("relay", "pkarr", "dns", "peers")


class NodeView(Surveyed, Protocol):
    """The attributes of the node that metrics, health and diagnostics read."""

    context: NodeContext
    settings: Settings
    profile: Profile | None
    endpoint: QuicEndpoint
    dht: Dht
    home: HomeRelay
    local: LocalEndpoint
    udp: UdpMonitor
    discovery: DiscoveryService
    rechecks: Rechecks
    rendezvous: Rendezvous
    knocks: Knocks
    signals: Signals


class Insight(Service):
    """Computes the node's metrics and health from the counters of all services.

    The JSON-RPC server sets the ``host`` attribute to a function that returns the RPC connection's
    statistics.
    """

    def __init__(self, services: NodeView) -> None:
        self._is_heard = True
        self._services = services
        self._emit = services.context.emit
        self._instants = Instants(services.context.wall_ms)
        self._since_ms = services.context.wall_ms()
        self._health = HealthWatch()
        self._byte_rates = Rates()
        self._survey = Survey(services)
        self._told_max_peers = 0
        self._look_at = 0.0
        self._signs: tuple[object, ...] = ()
        self._sent = self._received = 0

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Update health and rates now, and from then on by a timer."""
        self.observe()
        self._services.context.timer_queue.every(1, self._look_if_due)
        task_status.started()

    def configure(self, config: Config) -> None:
        """Look at the next second, as components may have been switched on or off."""
        self._look_at = 0.0

    def network_changed(self, change: NetworkChange) -> None:
        """Look at the next second, as we may have gone online or offline."""
        self._look_at = 0.0

    def serve_keeper(self) -> None:
        """Survey the topics only on request, as a keeper has thousands and nobody hears its events.

        Health is still judged, so that failing discovery sources are tried again.
        """
        self._is_heard = False

    def _look_if_due(self, now: float) -> None:
        if self._is_heard:
            self._sample(now, is_complete=False)
        before, self._signs = self._signs, self._read_signs()
        if self._has_udp_news() or self._signs != before or now >= self._look_at:
            self._judge(now)

    def _read_signs(self) -> tuple[object, ...]:
        """Return values that are cheap to read, and whose change cannot wait for ``CALM_S``."""
        services, survey, host = self._services, self._survey, self._services.context.host.status()
        profile, local = services.profile, services.discovery.local_network
        return (
            (survey.topics, survey.starved, services.peers.connected > 0),
            (
                survey.is_history_full,
                survey.is_state_full,
                survey.is_blob_store_full,
                survey.is_log_share_full,
            ),
            (services.udp.udp, services.endpoint.udp_counters.send_failed, services.home.url),
            [(tally.ok, tally.failed, tally.is_waiting) for tally in services.discovery.tallies.values()],
            local and local.facts(),
            profile and (profile.troubles.copy(), profile.last_trouble),
            services.topics.counters.limited,
            (host.rpc.lagged, host.is_deaf, host.rpc.queue_bytes >= SLOW_HOST_BYTES),
        )

    def _has_udp_news(self) -> bool:
        """Return whether datagrams have gone unanswered while all seemed well, or arrived while not."""
        udp, health = self._services.endpoint.udp_counters, self._health
        has_sent, has_received = udp.sent != self._sent, udp.received != self._received
        self._sent, self._received = udp.sent, udp.received
        if has_received:
            return health.is_bad("udp") or health.is_bad("dht")
        return has_sent and not health.is_bad("udp")

    def _sample(self, now: float, *, is_complete: bool) -> None:
        self._survey.update(now, is_complete=is_complete)
        self._byte_rates.note(now, self._services.endpoint.carried())

    def observe(self) -> Facts:
        """Return a new sample of the services' counters, and emit events if the node's health changed."""
        now = anyio.current_time()
        self._signs = ()  # What this look sees may be over before the timer reads the signs.
        self._sample(now, is_complete=True)
        return self._judge(now)

    def _judge(self, now: float) -> Facts:
        facts = self._collect()
        if facts.starved_topics and facts.max_peers != self._told_max_peers:
            self._told_max_peers = facts.max_peers
            self._emit(PeerLimitEvent(facts.max_peers, facts.starved_topics))
        changes = self._health.observe(facts, now)
        judged = self._health
        self._look_at = now if judged.is_unsettled() else (now // CALM_S + 1) * CALM_S
        self._services.rechecks.failing(name for name in SOURCES if name != "dht" and judged.is_bad(name))
        if not changes:
            return facts
        if any(changes.components.get(name) == "ok" for name in SIGNS_OF_A_LINE):
            self._services.udp.retry_dht()
        self._emit(HealthChangedEvent(judged.overall, judged.online.value, dict(changes.components)))
        for source in SOURCES:
            if source in changes.components:
                verdict = judged.components[source].verdict
                self._emit(SourceChangedEvent(source, verdict.state, verdict.detail, verdict.last_error))
        return facts

    def health(self) -> Health:
        """Recompute and return the node's health. Emits events if the health has changed."""
        facts, judged, now = self.observe(), self._health, anyio.current_time()
        counters = self._services.topics.counters
        received, published = self._survey.message_rates.per_s(
            now, (facts.received, facts.published), MINUTE_S
        )
        return Health(
            overall=judged.overall,
            online=judged.online.value,
            components=Components(
                **{
                    name: Component(
                        state=shown.verdict.state,
                        since_ms=self._instants.at_ms(shown.since, now),
                        detail=shown.verdict.detail,
                        last_error=shown.verdict.last_error,
                    )
                    for name, shown in judged.components.items()
                }
            ),
            peers=PeerHealth(
                connected=facts.connected,
                direct=facts.connected - self._services.peers.relayed,
                relay=self._services.peers.relayed,
                max=facts.max_peers + facts.extra_places,
            ),
            topics=facts.topics,
            messages=MessageHealth(
                in_per_s_1m=round(received, 2),
                out_per_s_1m=round(published, 2),
                last_received_ms=counters.last_received_ms,
            ),
            knocks=self._services.knocks.health(),
        )

    def _collect(self) -> Facts:
        """Collect the counters and flags from which the node's health is computed."""
        services, host, survey = self._services, self._services.context.host.status(), self._survey
        config, profile, dials = services.settings.config, services.profile, services.endpoint.dials
        udp, tallies = services.endpoint.udp_counters, services.discovery.tallies
        local = services.discovery.local_network
        return Facts(
            online=services.local.online(),
            topics=survey.topics,
            connected=services.peers.connected,
            max_peers=config.max_peers,
            extra_places=survey.places - config.max_peers,
            starved_topics=survey.starved,
            dht=services.dht.figures() if uses_dht(config) else None,
            has_dht_contacts=services.dht.has_contacts,
            is_dht_private=services.dht.is_private,
            dns=tallies["dns"] if config.enable_dns else None,
            pkarr=tallies["pkarr"] if config.enable_pkarr else None,
            relay=services.home.facts() if config.relay.mode != "disabled" else None,
            local=local.facts() if local else None,
            datagrams_sent=udp.sent,
            datagrams_refused=udp.send_failed,
            udp=services.udp.udp,
            has_hybrid_exchange=has_hybrid(),
            has_narrow_path=services.peers.narrow_paths.is_found(),
            is_udp_shut_here=services.udp.is_local,
            datagrams_received=udp.received,
            dials_failed=sum(dials.failures.values()),
            dial_error=dials.last_error,
            received=survey.received,
            published=survey.published,
            limited=services.topics.counters.limited,
            lagged=host.rpc.lagged,
            queue_bytes=host.rpc.queue_bytes,
            is_host_deaf=host.is_deaf,
            writes_to_host=host.writes,
            has_profile=profile is not None,
            writes=profile.writes if profile else 0,
            trouble=(profile.worst_trouble() or profile.last_trouble) if profile else None,
            is_history_full=survey.is_history_full,
            is_blob_store_full=survey.is_blob_store_full,
            is_state_full=survey.is_state_full,
            is_log_share_full=survey.is_log_share_full,
            needs_update=survey.needs_update,
            backups=profile.backups if profile else 0,
        )

    def figures(self) -> Figures:
        """Return all metrics, without resetting any counter."""
        services, host, now = self._services, self._services.context.host.status(), anyio.current_time()
        dials, discovery, topics = services.endpoint.dials, services.discovery, services.topics
        dht, held = services.dht.figures(), services.peers.links.bandwidth.counters
        up, down = self._byte_rates.per_s(now, services.endpoint.carried(), BANDWIDTH_S)
        lookups = {name: self._lookups(tally, now) for name, tally in services.discovery.tallies.items()}
        return Figures(
            since_ms=self._since_ms,
            peers_discovered=services.peers.book.discovered,
            dht_queries=dht.queries,
            dns_queries=lookups["dns"].queries,
            connection_attempts=dials.attempts,
            successful_connections=dials.successes.count,
            discovery_latency=discovery.last_latency_ms,
            message_count=topics.counters.delivered,
            discovery_latency_ms={name: _latency(one) for name, one in discovery.latencies.items()},
            dht=dht,
            dns=lookups["dns"],
            pkarr=lookups["pkarr"],
            local=lookups["local"],
            rendezvous=self._rendezvous(),
            connections=ConnectionFigures(
                active=services.peers.connected,
                direct=services.peers.connected - services.peers.relayed,
                relay=services.peers.relayed,
                inbound=services.peers.inbound,
                failures=dict(dials.failures),
                handshake_p50_ms=dials.successes.percentile_ms(50),
                handshake_p95_ms=dials.successes.percentile_ms(95),
            ),
            bootstrap=self._bootstrap(),
            gossip=self._gossip(),
            signals=copy(services.signals.figures),
            rpc=host.rpc,
            bandwidth=BandwidthFigures(
                up_bytes_per_s=round(up), down_bytes_per_s=round(down), delayed=held.delayed, shed=held.shed
            ),
            process=ProcessFigures(
                rss_bytes=rss_bytes(),
                cpu_ms=cpu_ms(),
                hashed_bytes=HASHED.all_bytes,
                hashed_fallback_bytes=HASHED.fallback_bytes,
                open_fds=open_fds(),
                tasks=host.tasks,
                loop_lag_p99_ms=host.loop_lag_p99_ms,
            ),
            limits=self._limits(host.fill),
        )

    def _lookups(self, tally: Tally, now: float) -> LookupFigures:
        return LookupFigures(
            queries=tally.queries,
            ok=tally.ok,
            failed=tally.failed,
            last_ok_ms=None if tally.ok_at is None else self._instants.at_ms(tally.ok_at, now),
        )

    def _rendezvous(self) -> RendezvousFigures:
        counters = self._services.rendezvous.counters
        return RendezvousFigures(
            lookups=counters.lookups,
            candidates=counters.candidates,
            meetings=counters.meetings,
            announces=counters.announces,
            merges=self._services.topics.swarm.totals().probes_answered
            + self._services.topics.counters.reunions,
        )

    def _bootstrap(self) -> BootstrapFigures:
        effective = self._services.settings.effective
        wanted = {parse_peer(text).endpoint_id for text in effective.config.bootstrap_peers}
        dialed, connected = self._services.peers.reached(wanted)
        return BootstrapFigures(
            source=cast("ConfigOrigin", effective.origins.get("bootstrap_peers", "default")),
            dialed=dialed,
            connected=connected,
        )

    def _gossip(self) -> GossipFigures:
        swarm = self._services.topics.swarm
        totals = swarm.totals()
        eager, lazy = swarm.tree_links()
        return GossipFigures(
            joins=self._services.topics.counters.joins,
            published=totals.published,
            received=totals.delivered,
            duplicates=totals.duplicates,
            invalid=totals.rejected + totals.spoofed,
            bytes_in=self._services.peers.links.traffic.bytes_in,
            bytes_out=self._services.peers.links.traffic.bytes_out,
            eager=eager,
            lazy=lazy,
            grafts=totals.grafts_sent,
            prunes=totals.prunes_sent,
        )

    def _limits(self, of_host: Fill) -> dict[str, Level]:
        services = self._services
        levels = dict(of_host)
        for service in services.context.services:
            levels.update(service.fill())
        return {name: Level(used=used, max=most) for name, (used, most) in sorted(levels.items())}


def _latency(latencies: Latencies) -> Latency:
    return Latency(
        count=latencies.count,
        p50=latencies.percentile_ms(50),
        p95=latencies.percentile_ms(95),
        last=latencies.last_ms,
    )
