"""Run one of the servers of `kukuri-sidecar serve` beside a test, by default from the sources.

async with serving("pkarr-relay") as relay:
    url = f"http://{relay.line['addresses'][0]}"
"""

import json
import os
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass

import anyio
from anyio.abc import Process

from peers.launcher import from_source
from peers.sidecar import DEADLINE_S, ROOT, Json

START_S = 120.0  # 500 DHT nodes take 15 s of one core, and the machine is shared


@dataclass(frozen=True, slots=True)
class Served:
    """A running server and its first output line."""

    process: Process
    line: Json


@asynccontextmanager
async def serving(
    mode: str, *arguments: str, prefix: Sequence[str] = (), command: Sequence[str] = ()
) -> AsyncIterator[Served]:
    """Start it, with `prefix` before its command, and wait until it is ready.

    At the end it must exit by itself.
    """
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
    program = [*prefix, *(command or from_source()), "serve", mode, *arguments]
    process = await anyio.open_process(program, env=environment, stderr=None)
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        line = b""
        with anyio.fail_after(START_S):
            while not line.endswith(b"\n"):
                line += await process.stdout.receive()
        yield Served(process, json.loads(line))
        await process.stdin.aclose()
        with anyio.fail_after(DEADLINE_S):
            assert await process.wait() in (0, -15)
    finally:
        with anyio.CancelScope(shield=True):
            if process.returncode is None:
                process.kill()
            await process.aclose()
