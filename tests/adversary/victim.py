"""A process under attack, a sidecar or a Rust node: resources, response time, neighbors."""

from __future__ import annotations

import mmap
import os
import time
from functools import partial
from math import inf
from pathlib import Path

from adversary.delays import Answer, timed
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

    async def answer(self) -> Answer:
        """Send a cheap request, and time its answer."""
        host = self.member.host
        ask = partial(host.call, "ping") if isinstance(host, Sidecar) else partial(host.neighbors, TOPIC)
        return await timed(self.pid, ask)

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
