"""Builds the diagnostic text to attach to bug reports.

The text contains no keys, secrets, payloads, addresses, topics or file paths.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

import msgspec

from kukuri_sidecar import __version__
from kukuri_sidecar.assembly.insight.insight import Insight
from kukuri_sidecar.events import DiagnosticsResultEvent
from kukuri_sidecar.node.config.settings import Settings

# The report omits the details of these checks, because the details contain topic ids. Anyone who reads a
# topic id can join that topic.
PRIVATE = ("topic.same_id",)


def write_report(results: Sequence[DiagnosticsResultEvent], insight: Insight, settings: Settings) -> str:
    """Return a text report of check results, health, metrics and the names of the configured options."""
    health, figures = insight.health(), insight.figures()
    components = msgspec.to_builtins(health.components)
    dials, dht = figures.connections, figures.dht
    lines = [
        f"kukuri-sidecar {__version__} on {sys.platform}",
        f"{health.overall}, {health.online}: {health.peers.connected} peers, {health.topics.joined} topics",
        "",
        *(f"{one.status:8}{one.id}{'' if one.id in PRIVATE else ': ' + one.evidence}" for one in results),
        "",
        *(f"{name}: {one['state']} {one['last_error'] or ''}".rstrip() for name, one in components.items()),
        "",
        f"configured: {', '.join(sorted(settings.effective.origins)) or 'nothing'}",
        f"dials: {figures.connection_attempts}, {figures.successful_connections} good, {dials.failures}",
        f"dht: {dht.queries} queries, {dht.responses} answers, {dht.nodes_good} good nodes",
    ]
    return "\n".join(lines) + "\n"
