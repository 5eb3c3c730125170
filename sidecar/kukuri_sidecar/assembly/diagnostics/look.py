"""Snapshot of the node's state, taken without sending anything."""

from __future__ import annotations

import os

from kukuri_sidecar.assembly.diagnostics.findings import Snapshot
from kukuri_sidecar.assembly.diagnostics.probes import ProbeContext
from kukuri_sidecar.assembly.insight.insight import Insight
from kukuri_sidecar.net.interfaces import is_listing_forbidden, local_addresses
from kukuri_sidecar.net.proxies import unusable_settings
from kukuri_sidecar.wire.addr import is_public


def look(node: ProbeContext, insight: Insight) -> Snapshot:
    """Return a snapshot of the node's configuration, health, topics and connectivity for diagnostics."""
    services, health, addresses = node.services, insight.health(), local_addresses()
    dht = services.dht.figures()
    local, mapped = services.discovery.local_network, services.local.mapped
    last_ms = health.messages.last_received_ms
    duplicates = services.peers.hellos.duplicates()
    return Snapshot(
        config=node.config,
        components=health.components,
        topics=tuple(services.topics.list(None)),
        connected=services.peers.connected,
        inbound=services.peers.inbound,
        dht_requests_served=dht.requests_served,
        dht_good_nodes=dht.nodes_good,
        public=services.dht.public_ports,
        has_public_address=any(map(is_public, addresses)),
        interfaces=len(addresses),
        bound=tuple(services.endpoint.bound),
        limits=services.peers.fill() | services.topics.fill(),
        silence_s=None if last_ms is None else max(0.0, (node.wall_ms() - last_ms) / 1000),
        meets_at_pkarr=bool(services.rendezvous.pkarr and services.rendezvous.pkarr.is_on),
        is_port_mapped=mapped is not None and is_public(mapped.host),
        is_multicast_port_taken=local is not None and local.is_port_taken,
        is_local_network_forbidden=local is not None and local.is_forbidden,
        is_listing_forbidden=not addresses and is_listing_forbidden(),
        ahead_of_peers_s=services.peers.hellos.ahead_s(),
        unusable_proxies=() if node.config.net.proxy_url else tuple(unusable_settings(os.environ)),
        declining_peers=sum(
            services.peers.why_relayed(one) == "peer_declines" for one in services.peers.wanted_by_host
        ),
        copy_reports=duplicates.count(node.own_id),
        copied_peers=len(duplicates) - duplicates.count(node.own_id),
    )
