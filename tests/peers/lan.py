"""Machines on one link without a route elsewhere: network namespaces on a bridge. Needs root, Linux.

with lan("a", "b") as room:
    async with node(prefix=room["a"].prefix) as laptop: ...
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count

_rooms = count()


class Machine:
    """One namespace; its interface is ``eth0``, its IPv4 address 10.77.0.<number>."""

    def __init__(self, name: str, number: int) -> None:
        self.name = name
        self._number = number

    @property
    def address(self) -> str:
        """Return its IPv4 address; its IPv6 address is ``fd77::<number>``."""
        return f"10.77.0.{self._number}"

    @property
    def prefix(self) -> tuple[str, ...]:
        """Return the command prefix that runs a program on this machine."""
        return ("ip", "netns", "exec", self.name)

    def ip(self, *arguments: str) -> None:
        """Run ``ip`` on this machine."""
        subprocess.run(["ip", "-n", self.name, *arguments], check=True)

    def route_groups(self) -> None:
        """Add a route for multicast, which Rust nodes need when there is no default route."""
        self.ip("route", "add", "224.0.0.0/4", "dev", "eth0")

    def come(self) -> None:
        """Assign the machine's addresses."""
        self.ip("addr", "add", f"{self.address}/24", "dev", "eth0")
        self.ip("addr", "add", f"fd77::{self._number}/64", "dev", "eth0", "nodad")

    def move(self, number: int) -> None:
        """Replace the addresses at once, as after a change of networks."""
        self.ip("addr", "flush", "dev", "eth0", "scope", "global")
        self._number = number
        self.come()


@contextmanager
def lan(*names: str) -> Iterator[dict[str, Machine]]:
    """Create the bridge, in a separate namespace, and the machines."""
    room = f"r{os.getpid()}-{next(_rooms)}"
    machines = {name: Machine(f"{room}-{name}", number) for number, name in enumerate(names, 1)}
    spaces = [room, *(machine.name for machine in machines.values())]
    made: list[str] = []
    try:
        for space in spaces:
            _ip("netns", "add", space)
            made.append(space)
            _ip("-n", space, "link", "set", "lo", "up")
        # Without snooping machines need not join groups at the bridge; without delay it forwards at once.
        _ip("-n", room, "link", "add", "hub", "type", "bridge", "forward_delay", "0", "mcast_snooping", "0")
        _ip("-n", room, "link", "set", "hub", "up")
        for number, machine in enumerate(machines.values(), 1):
            port = f"port{number}"
            _ip(
                "-n", room, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", machine.name
            )
            _ip("-n", room, "link", "set", port, "master", "hub", "up")
            machine.come()
            machine.ip("link", "set", "eth0", "up")
        yield machines
    finally:
        for space in made:
            _ip("netns", "del", space)


def _ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True)
