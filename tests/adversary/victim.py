"""A process under attack, a sidecar or a Rust node: resources, response time, neighbors."""

from __future__ import annotations

import mmap
import os
import time
from math import inf
from pathlib import Path

import anyio

from peers.peer import PeerError
from peers.sidecar import RpcError, Sidecar
from peers.swarm import TOPIC, Member

PAGE_BYTES = mmap.PAGESIZE
DIAL_S = 5.0


class Victim:
    """The attacked member of the topic."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self.pid = member.host.process.pid

    def rss_mib(self) -> float:
        """Return the resident memory in MiB; 0 when the process has ended."""
        try:
            pages = Path(f"/proc/{self.pid}/statm").read_text().split()[1]
        except (FileNotFoundError, IndexError):
            return 0.0
        return int(pages) * PAGE_BYTES / 2**20

    def cpu_s(self) -> float:
        """Return the CPU time used."""
        parts = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(parts[11]) + int(parts[12])) / os.sysconf("SC_CLK_TCK")

    async def answer_ms(self) -> float:
        """Send a cheap request; return the response time without the delay of our own event loop."""
        host = self.member.host
        late_s = 0.0

        async def watch() -> None:
            nonlocal late_s
            while True:
                due = anyio.current_time() + 0.001
                await anyio.sleep(0.001)
                late_s += max(0.0, anyio.current_time() - due - 0.001)

        async with anyio.create_task_group() as tasks:
            tasks.start_soon(watch)
            begun = anyio.current_time()
            if isinstance(host, Sidecar):
                await host.call("ping")
            else:
                await host.neighbors(TOPIC)
            took_s = anyio.current_time() - begun
            tasks.cancel_scope.cancel()
        return 1e3 * max(0.0, took_s - late_s)

    async def neighbors(self) -> set[str]:
        """Return the ids of its neighbors."""
        host = self.member.host
        if isinstance(host, Sidecar):
            (topic,) = (one for one in (await host.call("topic.list"))["topics"] if one["topic_id"] == TOPIC)
            return set(topic["neighbors"])
        return set(await host.neighbors(TOPIC))

    async def dial_s(self, friend: str) -> float:
        """Let it connect to ``id@host:port`` and disconnect.

        Return how many seconds the dial took, or inf.
        """
        host = self.member.host
        begun = time.monotonic()
        try:
            if isinstance(host, Sidecar):
                await host.call("peer.connect", peer=friend, timeout_ms=round(1e3 * DIAL_S))
                took_s = time.monotonic() - begun
                await host.call("peer.disconnect", endpoint_id=friend.partition("@")[0], forget=True)
            else:
                await host.connect_probe(friend, timeout_s=DIAL_S)
                took_s = time.monotonic() - begun
        except (RpcError, PeerError):
            return inf
        return took_s
