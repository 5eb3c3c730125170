"""A host in a network namespace, described by its name and address."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Place:
    """The data needed to run a program on that host."""

    name: str
    address: str

    @property
    def prefix(self) -> tuple[str, ...]:
        """Return the command prefix that runs a program on this host."""
        return ("ip", "netns", "exec", self.name)
