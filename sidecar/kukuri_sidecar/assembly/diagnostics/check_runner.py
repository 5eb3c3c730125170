"""Runs diagnostic checks. Each check starts as soon as its probes have finished."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

import anyio

from kukuri_sidecar.assembly.diagnostics.advice import ADVICE
from kukuri_sidecar.assembly.diagnostics.checks import CHECKS, Check, CheckVerdict, by_cause
from kukuri_sidecar.assembly.diagnostics.findings import Found, Snapshot
from kukuri_sidecar.assembly.diagnostics.probes import PROBES, ProbeContext
from kukuri_sidecar.common_types import CheckId
from kukuri_sidecar.events import DiagnosticsResultEvent
from kukuri_sidecar.net.own_line import REQUEST_ROUND_TRIPS, own_line

_log = logging.getLogger(__name__)


async def diagnose(
    node: ProbeContext,
    look: Callable[[], Snapshot],
    told: Callable[[DiagnosticsResultEvent], None],
    *,
    request_id: str | int | None,
    wanted: Sequence[str] | None,
    timeout_s: float,
    without: Sequence[str] = (),
) -> list[DiagnosticsResultEvent]:
    """Run the checks in ``wanted`` (all if None); return their results, the likeliest root cause first.

    ``told`` is called with each result as soon as it is ready. After the timeout, the remaining checks are
    evaluated with the probe results collected so far. The probes in ``without`` do not run.
    """
    waiting = [check for check in CHECKS if wanted is None or check.id in wanted]
    needed = {name for check in waiting for name in check.needs if name not in without}
    found, done = Found(look()), set(without)
    verdicts: list[tuple[CheckId, CheckVerdict]] = []

    def result(id_: CheckId, verdict: CheckVerdict) -> DiagnosticsResultEvent:
        advice = None if verdict.advice_id is None else ADVICE[verdict.advice_id]
        return DiagnosticsResultEvent(
            request_id, id_, verdict.status, verdict.evidence, verdict.advice_id, advice
        )

    def judge(check: Check) -> None:
        verdict = check.judge(found)
        verdicts.append((check.id, verdict))
        told(result(check.id, verdict))

    def judge_ready(*, is_last: bool = False) -> None:
        found.now = look()
        for check in [one for one in waiting if is_last or one.needs <= done]:
            waiting.remove(check)
            judge(check)

    async def probe(name: str) -> None:
        try:
            await PROBES[name](node, found)
        except Exception:  # If a probe crashes, the checks still run without its result.
            _log.exception("the probe %s failed", name)
        done.add(name)
        judge_ready()

    with own_line().move_on_after(timeout_s, REQUEST_ROUND_TRIPS):
        async with anyio.create_task_group() as tasks:
            judge_ready()
            for name in PROBES:
                if name in needed:
                    tasks.start_soon(probe, name)
    judge_ready(is_last=True)
    return [result(id_, verdict) for id_, verdict in by_cause(verdicts)]
