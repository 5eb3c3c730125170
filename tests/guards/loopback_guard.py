"""Observes the destinations of a test's packets: nothing may leave this machine."""

from __future__ import annotations

import ipaddress
import os
import sys

SENDING = {"socket.connect", "socket.sendto", "socket.sendmsg"}
WATCHED = {*SENDING, "socket.getaddrinfo", "socket.gethostbyname"}


class NotLoopback(Exception):
    """A test accessed an address outside this machine."""


class LoopbackGuard:
    """Observes every connect, send and name lookup of this process through PEP 578 audit events.

    It cannot observe subprocesses; see ``guard_sidecars``.
    """

    def __init__(self) -> None:
        self.is_on = False
        self.seen: list[str] = []

        def hook(event: str, args: tuple[object, ...]) -> None:
            if event in WATCHED and self.is_on:  # Even ``id`` is audited, so this must be quick.
                self._check(event, args)

        sys.addaudithook(hook)  # permanent: audit hooks cannot be removed

    def _check(self, event: str, args: tuple[object, ...]) -> None:
        if event in SENDING:
            target = args[1]
            if not isinstance(target, tuple) or isinstance(target[0], int):
                return  # a connected socket, a path, netlink
            host = target[0]
        else:
            host = args[0]
        if not is_loopback(host):
            self.seen.append(f"{event} {host!r}")
            raise NotLoopback(self.seen[-1])


def is_loopback(host: object) -> bool:
    """Say whether packets to ``host`` stay on this machine, without using a resolver."""
    if host is None or host in ("localhost", b"localhost"):
        return True
    text = host.decode("ascii", "replace") if isinstance(host, bytes | bytearray) else str(host)
    try:
        ip = ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return False
    return (getattr(ip, "ipv4_mapped", None) or ip).is_loopback


def guard_sidecars() -> None:
    """Make every sidecar that starts from here refuse a configuration with default public servers."""
    os.environ["KUKURI_TEST_GUARD"] = "1"
