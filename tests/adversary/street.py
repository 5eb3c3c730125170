"""Hosts on a kernel bridge, and a crowd that owns a /16: for floods too fast for the emulated wire of `lab`.

Needs root and Linux. No packet leaves the bridge, and everything is removed however the process ends.
"""

from __future__ import annotations

import itertools
import os
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from lab.place import Place
from lab.wire import inside

SO_RCVBUFFORCE = 33  # linux/socket.h
CROWD = "10.203"  # the crowd owns every address of this /16
_numbers = itertools.count(1)  # of the streets of this process
HOST = """\
link set lo up
link set eth0 up
addr add 10.202.{n}.1/16 dev eth0
route add {crowd}.0.0/16 via 10.202.1.1
"""


@dataclass
class Street:
    """Host 1 is the crowd. Every other host has its own /24, so that limits per prefix tell them apart."""

    name: str
    hosts: list[Place] = field(default_factory=list)

    @property
    def crowd(self) -> Place:
        return self.hosts[0]

    def host(self) -> Place:
        """Add a host with a network card."""
        number = len(self.hosts) + 1
        host = Place(f"{self.name}-{number}", f"10.202.{number}.1")
        _ip(f"netns add {host.name}")
        self.hosts.append(host)
        _ip(f"link add eth0 netns {host.name} type veth peer name to{number} netns {self.name}-hub")
        _ip(f"link set to{number} master hub up", f"{self.name}-hub")
        setup = HOST.format(n=number, crowd=CROWD)
        if number == 1:
            setup = setup.replace(f"{CROWD}.0.0/16 via 10.202.1.1", f"local {CROWD}.0.0/16 dev lo")
        _ip(setup, host.name)
        return host


class Carried(NamedTuple):
    """Bytes that a network card has transferred, IP headers included."""

    came: int
    went: int


def carried(host: Place) -> Carried:
    """Read the counters of the host's card."""
    command = [*host.prefix, "cat", "/proc/net/dev"]
    shown = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    (row,) = (
        text.partition(":")[2].split() for text in shown.splitlines() if text.strip().startswith("eth0")
    )
    return Carried(int(row[0]), int(row[8]))


@contextmanager
def ear(host: Place) -> Iterator[Callable[[str], int]]:
    """Capture all UDP that arrives at the host; yields a function that counts the packets from an address."""
    with inside(host.name):
        listening = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP)
    with listening as raw:
        raw.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 8 << 20)
        raw.setblocking(False)

        def count(sender: str) -> int:
            heard = 0
            with suppress(BlockingIOError):
                while True:
                    heard += raw.recvfrom(64)[1][0] == sender
            return heard

        yield count


def _ip(lines: str, namespace: str | None = None) -> None:
    inside = ["-n", namespace] if namespace else []
    subprocess.run(["ip", *inside, "-batch", "-"], input=lines + "\n", text=True, check=True)


@contextmanager
def street() -> Iterator[Street]:
    """Create the bridge and the crowd. A shell waits for the end of this process and removes everything."""
    made = Street(f"adv{os.getpid()}-{next(_numbers)}")
    clean = f"cat; for n in /run/netns/{made.name}-*; do ip netns del $(basename $n); done"
    with subprocess.Popen(["sh", "-c", clean], stdin=subprocess.PIPE, start_new_session=True) as janitor:
        assert janitor.stdin is not None
        _ip(f"netns add {made.name}-hub")
        _ip("link add name hub type bridge\nlink set hub up", f"{made.name}-hub")
        made.host()
        yield made
        janitor.stdin.close()


def is_gone(name: str) -> bool:
    """Say whether a street has been removed completely."""
    return not list(Path("/run/netns").glob(f"{name}-*"))
