"""Methods for health, metrics, diagnostics and logs."""

from __future__ import annotations

import asyncio
from typing import Annotated, Literal

from msgspec import Meta
from msgspec.structs import asdict

from kukuri_sidecar.common_types import MAX_TIMEOUT_MS, CheckId, CheckStatus, LogLevel, Params, Result
from kukuri_sidecar.errors import Offline
from kukuri_sidecar.figures import Figures, Health
from kukuri_sidecar.proto.patience import Fixed
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.logs import LogLine
from kukuri_sidecar.rpc.methods.values import MS_PER_S
from kukuri_sidecar.rpc.registry import rpc

# Further calls wait for a slot, because too many runs would exhaust the look-ups that they are to check.
PARALLEL_DIAGNOSTICS = 32
diagnostic_slots = asyncio.Semaphore(PARALLEL_DIAGNOSTICS)

CHECKS_S = 10.0


class HealthGetResult(Health):
    """Health of the node and its components.

    An inactive node without topics is healthy: its unused components are `idle`, and `overall` is `ok`.
    """


class MetricsGetParams(Params):
    """Params of `metrics.get`."""

    format: Annotated[
        Literal["json", "prometheus"],
        Meta(
            description="`json`: only the fields of the result. `prometheus`: additionally the same metrics "
            "as text for a Prometheus scraper."
        ),
    ] = "json"


class MetricsGetResult(Figures):
    """All metrics. Counters only grow while the process runs; subtract two readings to get a rate."""

    prometheus: Annotated[
        str | None,
        Meta(description="All metrics in the Prometheus text format; null unless `format` is `prometheus`."),
    ]


class DiagnosticsRunParams(Params):
    """Params of `diagnostics.run`."""

    checks: Annotated[
        Annotated[list[CheckId], Meta(min_length=1, max_length=64)] | None,
        Meta(description="The checks to run; null: all."),
    ] = None
    timeout_ms: Annotated[
        Annotated[int, Meta(ge=1, le=MAX_TIMEOUT_MS)] | None,
        Meta(
            description="Time limit in milliseconds. Checks that are not finished by then are judged by what "
            "is known so far. null: 10,000, or longer on a slow line.",
        ),
    ] = None
    report: Annotated[
        bool,
        Meta(
            description="true: also return a text report that can be shared safely, for instance in a bug "
            "report."
        ),
    ] = False


class CheckResult(Result):
    """Result of one of the checks that `diagnostics.run` performs."""

    id: Annotated[CheckId, Meta(description="The check.")]
    status: Annotated[
        CheckStatus,
        Meta(
            description="`ok`, `warn`: works with limitations, `fail`: a problem was found, `skipped`: the "
            "check does not apply, or an earlier problem prevents it."
        ),
    ]
    evidence: Annotated[
        str,
        Meta(
            description="What was observed, as English text. It contains no addresses, ids or paths, except "
            "for the topic ids of `topic.same_id`."
        ),
    ]
    advice_id: Annotated[
        str | None,
        Meta(description="Stable name of the advice, for translations; null if there is nothing to do."),
    ]
    advice: Annotated[
        str | None, Meta(description="What the user can do, as English text; null if there is nothing to do.")
    ]


class DiagnosticsRunResult(Result):
    """The results of all checks."""

    results: Annotated[
        list[CheckResult], Meta(description="One entry per check, the most likely cause first.")
    ]
    report: Annotated[
        str | None,
        Meta(
            description="The text report; null unless requested. It contains no keys, messages, addresses, "
            "topics or paths."
        ),
    ]


class LogGetParams(Params):
    """Params of `log.get`."""

    level: Annotated[LogLevel, Meta(description="Return only lines of this level and above.")] = "info"
    limit: Annotated[int, Meta(ge=1, le=1000, description="Maximum number of lines.")] = 64


class LogGetResult(Result):
    """The newest log lines."""

    lines: Annotated[list[LogLine], Meta(description="The lines, oldest first.")]
    dropped: Annotated[int, Meta(description="Number of older lines that are no longer stored.")]


@rpc("health.get")
def health_get(call: Call) -> HealthGetResult:
    """Report the health of the node's components: network, discovery, peers, topics and messages.

    Degradation is reported after 5 s, which hides brief glitches. Recovery is reported immediately. Every
    change also emits a `health.changed` event.
    """
    return HealthGetResult(**asdict(call.server.node.insight.health()))


@rpc("metrics.get")
def metrics_get(call: Call, params: MetricsGetParams) -> MetricsGetResult:
    """Return all counters and gauges, and the current usage of each resource limit."""
    figures = call.server.node.insight.figures()
    text = None
    if params.format == "prometheus":
        from kukuri_sidecar.rpc.prometheus import exposition

        text = exposition(figures)
    return MetricsGetResult(**asdict(figures), prometheus=text)


@rpc("diagnostics.run", errors=(Offline,), waits=True)
async def diagnostics_run(call: Call, params: DiagnosticsRunParams) -> DiagnosticsRunResult:
    """Find out why no peers are found or why connections fail.

    The first result is the most likely cause. The checks contact only servers and peers specified by the
    configuration or the application. They send at most about 150 small packets. Each check also emits a
    `diagnostics.result` event as soon as it finishes. A node that is switched offline fails with `offline`.
    """
    from kukuri_sidecar.assembly.diagnostics.examination import examine

    asked_by = call.request_id
    async with diagnostic_slots:
        results, report = await examine(
            call.server.node,
            call.server.node.insight,
            wanted=params.checks,
            timeout_s=CHECKS_S if params.timeout_ms is None else Fixed(params.timeout_ms / MS_PER_S),
            request_id=asked_by if isinstance(asked_by, str | int) else None,
            with_report=params.report,
        )
    return DiagnosticsRunResult(
        results=[
            CheckResult(
                id=one.id,
                status=one.status,
                evidence=one.evidence,
                advice_id=one.advice_id,
                advice=one.advice,
            )
            for one in results
        ],
        report=report,
    )


@rpc("log.get")
def log_get(call: Call, params: LogGetParams) -> LogGetResult:
    """Return the newest log lines.

    The sidecar stores the last 1000 lines. Consecutive identical lines are merged into one, with a repeat
    count. The configuration fields `log.level` and `log.modules` control what is logged.
    """
    lines, dropped = call.server.logs.tail(params.level, params.limit)
    return LogGetResult(lines=lines, dropped=dropped)
