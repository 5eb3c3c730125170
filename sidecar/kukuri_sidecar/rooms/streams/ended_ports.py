"""Remembers the source ports of ended streams, whose requests a service may still be working on."""

from __future__ import annotations

import anyio

from kukuri_sidecar.rooms.streams.limits import ENDED_S


class EndedPorts:
    """Only the number of ports bounds it, so that a peer cannot push an entry out."""

    def __init__(self) -> None:
        self._until: dict[int, float] = {}

    def add(self, port: int) -> None:
        """Note that the connection from this port has ended."""
        self._until[port] = anyio.current_time() + ENDED_S

    def __contains__(self, port: object) -> bool:
        return isinstance(port, int) and self._until.get(port, 0) > anyio.current_time()

    def recent(self) -> list[int]:
        """Return the ports that still count."""
        now = anyio.current_time()
        self._until = {port: until for port, until in self._until.items() if until > now}
        return list(self._until)
