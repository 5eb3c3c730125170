"""A small emulated internet of hosts in network namespaces. Needs root and Linux.

    with lab(delay_s=0.04, loss=0.01) as net:
        a, b = net.host(), net.host()
        async with node(prefix=a.prefix, config=a.config) as one: ...
        net.cut([a])

No packet leaves it, and everything is removed however the test ends.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from lab.metered import Reading
from lab.wire import WORLD, inside

needs_lab = pytest.mark.needs("lab")


@dataclass(eq=False)
class Host:
    """A host with one network card, a default route and no name server."""

    number: int
    name: str
    address: str
    public: str  # the same, or the address of its router

    @property
    def prefix(self) -> tuple[str, ...]:
        """Return the command prefix that runs a program on this host."""
        return ("ip", "netns", "exec", self.name)

    @property
    def address_v6(self) -> str:
        return f"fd00:201::{self.number:x}:1"

    def udp(self, port: int = 0, *, is_v6: bool = False) -> socket.socket:
        """Return a bound, non-blocking socket of this host, for tests that need no separate process."""
        with inside(self.name):
            family = socket.AF_INET6 if is_v6 else socket.AF_INET
            made = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        made.bind((self.address_v6 if is_v6 else self.address, port))
        return made

    def move(self) -> str:
        """Replace the IPv4 address, like a laptop that changes its Wi-Fi; return the new one."""
        old, last = self.address, int(self.address.rpartition(".")[2])
        self.address = self.public = f"{old.rpartition('.')[0]}.{last + 1}"
        self.ip(
            f"addr del {old}/16 dev eth0",
            f"addr add {self.address}/16 dev eth0",
            "route replace default dev eth0",
        )
        return self.address

    def read(self, path: str) -> str:
        """Return the content of a system file as seen on this host, such as those in /sys/class/net."""
        return subprocess.run([*self.prefix, "cat", path], check=True, capture_output=True, text=True).stdout

    def ip(self, *commands: str) -> None:
        """Run commands of the program ``ip`` on this host."""
        lines = "\n".join(commands) + "\n"
        subprocess.run(["ip", "-n", self.name, "-batch", "-"], input=lines, text=True, check=True)


class Uplink(NamedTuple):
    offered_bytes: int  # whole IP packets, also those that were dropped
    queued_s: float


class Lab:
    """Creates hosts and controls the paths between them. Delay and loss are per direction."""

    def __init__(self, wire: subprocess.Popen[str], network: str) -> None:
        self._wire = wire
        self._network = network
        self.hosts: list[Host] = []
        self._networks = 0

    def host(self, networks: int = 1, *, nat: str = "none") -> Host:
        """Add a host, or one that stands for many: it also has every address of the following /24s.

        ``nat`` puts a router in front of it, of a type of ``lab.nat`` or "metered".
        """
        name, number = self._tell("host", networks, nat), self._networks + 1
        self._networks += networks
        public = f"{self._network}.{number}.1"
        self.hosts.append(Host(number, name, public if nat == "none" else f"192.168.{number}.2", public))
        return self.hosts[-1]

    def world(self) -> Host:
        """Add the host that has every address of ``WORLD``."""
        host = self.host()
        host.ip(f"route add local {WORLD} dev lo")
        self._tell("world", host.number)
        return host

    def meter(self, host: Host) -> Reading:
        """Return what the metered router of a host has counted so far."""
        reading: Reading = self._tell("meter", host.number)
        return reading

    def restart_router(self, host: Host) -> None:
        """Give the metered router of a host another public address, which the host is not told."""
        self._tell("restart", host.number)

    def link(self, *, delay_s: float, loss: float) -> None:
        """Change every link, for packets sent from now on."""
        self._tell("link", delay_s, loss)

    def line(self, host: Host, *, up: dict[str, float] | None = None, **both: float) -> None:
        """Change fields of ``lab.line.Way`` on a host's line: in both directions, or only ``up``."""
        self._tell("line", host.number, both | (up or {}), both)

    def uplink(self, host: Host) -> Uplink:
        """Return the state of a line that ``line`` has set up."""
        return Uplink(*self._tell("uplink", host.number))

    def far(self, host: Host, *, delay_s: float) -> None:
        """Add a delay to every packet from or to a host."""
        self.line(host, delay_s=delay_s)

    def cut(self, *sides: Sequence[Host]) -> None:
        """Let hosts reach only those on the same side; hosts that are not listed form one side."""
        self._tell("sides", *([host.number for host in side] for side in sides))

    def heal(self) -> None:
        """Undo the cut."""
        self.cut()

    def block(self, *ends: Host) -> None:
        """Drop all packets of one host, or those between two, beyond their routers. Other blocks stay."""
        self._tell("block", [host.number for host in ends], True)

    def unblock(self, *ends: Host) -> None:
        """Undo one block."""
        self._tell("block", [host.number for host in ends], False)

    def thin(self, host: Host, bytes_per_s: float) -> None:
        """Limit a host's send rate; excess packets wait for up to 2 s, then they are dropped."""
        self.line(host, up={"bits_per_s": 8 * bytes_per_s, "buffer_s": 2.0})

    def mtu(self, host: Host, size: int) -> None:
        """Drop larger packets from or to a host without notice, as a tunnel further along the path does."""
        self.line(host, mtu_bytes=size)

    def multicast(self, is_on: bool) -> None:
        """Switch multicast between the hosts on or off; many Wi-Fi networks block it."""
        self._tell("multicast", is_on)

    def udp(self, is_on: bool, *, after: int = 0, rejects: bool = False) -> None:
        """Allow UDP, or drop it ``after`` some more datagrams, as company firewalls do.

        ``rejects``: the sender gets an ICMP error; otherwise nothing.
        """
        self._tell("udp", is_on, after, rejects)

    @property
    def carried(self) -> int:
        """Return the number of packets delivered so far."""
        return int(self._tell("carried"))

    def _tell(self, command: str, *arguments: Any) -> Any:
        assert self._wire.stdin is not None
        assert self._wire.stdout is not None
        self._wire.stdin.write(json.dumps([command, arguments]) + "\n")
        self._wire.stdin.flush()
        return json.loads(self._wire.stdout.readline())


@contextmanager
def lab(*, delay_s: float = 0.0, loss: float = 0.0, seed: int = 1, network: str = "10.201") -> Iterator[Lab]:
    """Start a network without hosts. Its addresses are private ones unless ``network`` is another /16."""
    program = [sys.executable, "-m", "lab.wire", f"lab{os.getpid()}", str(seed), network]
    pipe, home = subprocess.PIPE, Path(__file__).parents[1]
    with subprocess.Popen(program, stdin=pipe, stdout=pipe, text=True, cwd=home) as wire:
        net = Lab(wire, network)  # leaving the block closes stdin: the wire then removes the hosts and ends
        net.link(delay_s=delay_s, loss=loss)
        yield net
