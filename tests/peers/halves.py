"""Two network namespaces joined by a bridge that can be cut, to test partitions of a real network.

Needs root. Nothing in them can reach the machine's own network. Everything is removed at the end.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

ADDRESSES = ("10.90.0.1", "10.90.0.2")


def _ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True)


@dataclass(frozen=True)
class Halves:
    """Two groups of processes, half 0 and half 1, with one address each."""

    name: str

    def prefix(self, half: int) -> tuple[str, ...]:
        """Return the command prefix that runs a program in this half."""
        return ("ip", "netns", "exec", f"{self.name}h{half}")

    def cut(self) -> None:
        """Drop every packet between the halves silently; both keep their addresses."""
        _ip("-n", f"{self.name}hub", "link", "set", "to0", "nomaster")

    def heal(self) -> None:
        _ip("-n", f"{self.name}hub", "link", "set", "to0", "master", "hub")


@contextmanager
def two_halves() -> Iterator[Halves]:
    """Create the namespaces, connected."""
    halves = Halves(f"k{os.getpid()}")
    spaces = [f"{halves.name}{end}" for end in ("hub", "h0", "h1")]
    made = []
    try:
        for space in spaces:
            _ip("netns", "add", space)
            made.append(space)
            _ip("-n", space, "link", "set", "lo", "up")
        hub = spaces[0]
        _ip("-n", hub, "link", "add", "name", "hub", "type", "bridge")
        _ip("-n", hub, "link", "set", "hub", "up")
        for half, address in enumerate(ADDRESSES):
            _ip(
                "link",
                "add",
                "name",
                "eth",
                "netns",
                spaces[1 + half],
                "type",
                "veth",
                "peer",
                "name",
                f"to{half}",
                "netns",
                hub,
            )
            _ip("-n", spaces[1 + half], "addr", "add", f"{address}/24", "dev", "eth")
            _ip("-n", spaces[1 + half], "link", "set", "eth", "up")
            _ip("-n", hub, "link", "set", f"to{half}", "master", "hub", "up")
        yield halves
    finally:
        for space in made:
            _ip("netns", "del", space)
