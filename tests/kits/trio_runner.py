"""Keeps anyio's runner for trio alive when a task of a fixture crashes.

The runner waits for its next job inside the cancel scopes of the open fixtures. A crash cancels those, so the
runner would end before the fixture's teardown, for which pytest would then wait for ever.
"""

from __future__ import annotations

import anyio
import outcome
from anyio._backends._trio import TestRunner


def install() -> None:
    TestRunner._run_tests_and_fixtures = _run_jobs


async def _run_jobs(runner: TestRunner) -> None:
    runner._send_stream, jobs = anyio.create_memory_object_stream(1)
    with jobs:
        while True:
            with anyio.CancelScope(shield=True):
                try:
                    job, results = await jobs.receive()
                except anyio.EndOfStream:
                    return
            try:
                results.append(outcome.Value(await job))
            except BaseException as exc:  # pytest raises it again
                results.append(outcome.Error(exc))
