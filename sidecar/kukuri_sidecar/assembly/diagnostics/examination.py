"""Runs the diagnostics against the node's services and optionally builds a text report."""

from __future__ import annotations

from collections.abc import Sequence

from kukuri_sidecar.assembly.diagnostics.check_runner import diagnose
from kukuri_sidecar.assembly.diagnostics.look import look
from kukuri_sidecar.assembly.diagnostics.probes import ProbeContext
from kukuri_sidecar.assembly.diagnostics.report import write_report
from kukuri_sidecar.assembly.insight.insight import Insight, NodeView
from kukuri_sidecar.errors import Offline
from kukuri_sidecar.events import DiagnosticsResultEvent
from kukuri_sidecar.net.offline import GATE


async def examine(
    services: NodeView,
    insight: Insight,
    *,
    wanted: Sequence[str] | None,
    timeout_s: float,
    request_id: str | int | None,
    with_report: bool,
) -> tuple[list[DiagnosticsResultEvent], str | None]:
    """Run the checks and emit each result as an event; return the results and an optional text report."""
    context = services.context
    around = ProbeContext(context.secret.endpoint_id, services, context.rng, context.wall_ms)
    with GATE.passing(Offline):
        results = await diagnose(
            around,
            lambda: look(around, insight),
            context.emit,
            request_id=request_id,
            wanted=wanted,
            timeout_s=timeout_s,
        )
    return results, write_report(results, insight, services.settings) if with_report else None
