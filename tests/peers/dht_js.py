"""Runs nodes of npm bittorrent-dht (and npm pkarr) in a subprocess."""

from __future__ import annotations

import json
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cache
from pathlib import Path
from typing import Any

import anyio
from anyio.abc import Process
from anyio.streams.buffered import BufferedByteReceiveStream

from kits.file_lock import locked
from kukuri_sidecar.wire.addr import SocketAddr

FOLDER = Path(__file__).parent / "dht-js"
MAX_LINE = 1 << 20
ANSWER_S = 20.0


@cache
def install() -> None:
    """Install the packages of the lock file once; they stay in the (ignored) node_modules."""
    marker = FOLDER / "node_modules" / ".package-lock.json"
    lock = FOLDER / "package-lock.json"
    with locked(lock):
        if not marker.exists() or marker.stat().st_mtime < lock.stat().st_mtime:
            command = ["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"]
            subprocess.run(command, cwd=FOLDER, check=True, stdout=subprocess.DEVNULL)


class JsNet:
    """A running network; it processes one command at a time."""

    def __init__(self, process: Process) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._stdin = process.stdin
        self._lines = BufferedByteReceiveStream(process.stdout)
        self._turn = anyio.Lock()
        self.addrs: list[SocketAddr] = []

    async def line(self) -> dict[str, Any]:
        with anyio.fail_after(ANSWER_S):
            answer: dict[str, Any] = json.loads(await self._lines.receive_until(b"\n", MAX_LINE))
        return answer

    async def do(self, op: str, **arguments: Any) -> dict[str, Any]:
        """Send a command (see net.mjs) and return its response."""
        async with self._turn:
            await self._stdin.send(json.dumps({"op": op, **arguments}).encode() + b"\n")
            return await self.line()


@asynccontextmanager
async def js_net(count: int, prefix: str, bootstrap: SocketAddr | None = None) -> AsyncIterator[JsNet]:
    """Start ``count`` nodes at ``prefix``.i.1, joined to the network of ``bootstrap`` if given."""
    await anyio.to_thread.run_sync(install)
    command = ["node", "net.mjs", str(count), prefix, *([str(bootstrap)] if bootstrap else [])]
    async with await anyio.open_process(command, cwd=FOLDER, stderr=None) as process:
        net = JsNet(process)
        try:
            net.addrs = [SocketAddr.parse(text) for text in (await net.line())["ready"]]
            yield net
        finally:
            process.kill()
