"""A network namespace that captures every packet and is connected to nothing. Needs root, Linux.

    with captured() as space:
        async with node(prefix=space.prefix) as host: ...
        space.datagrams()

Run as a program, this file is the capture itself: it prints a line of JSON for each sent UDP datagram.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

import anyio

HERE, GATEWAY = "198.18.0.1", "198.18.0.254"  # RFC 2544: reserved for tests
IPV4, IPV6, UDP = 0x0800, 0x86DD, 17
ALL_PROTOCOLS = 3  # ETH_P_ALL


class Sent(NamedTuple):
    """A UDP datagram with its destination and source port."""

    host: str
    port: int
    payload: bytes
    source_port: int


@dataclass
class Space:
    """Programs in it have an address and a default route, but no other host exists."""

    name: str
    _capture: subprocess.Popen[bytes] | None = None
    _lines: list[bytes] = field(default_factory=list)
    _reader: threading.Thread | None = None

    @property
    def prefix(self) -> tuple[str, ...]:
        """Return the command prefix that runs a program in the namespace."""
        return ("ip", "netns", "exec", self.name)

    async def until(self, is_there: Callable[[Sent], bool], timeout_s: float = 30.0) -> None:
        """Wait until a matching datagram was sent."""
        seen = 0
        with anyio.fail_after(timeout_s):
            while not any(is_there(_sent(line)) for line in self._lines[seen:]):
                seen = max(0, len(self._lines) - 1)
                await anyio.sleep(0.01)

    def datagrams(self) -> list[Sent]:
        """End the capture; return all datagrams sent, including those on loopback."""
        assert self._capture is not None
        assert self._reader is not None
        self._capture.terminate()
        self._reader.join()
        return [_sent(line) for line in self._lines]

    def _read(self) -> None:
        """Read every line at once: a full pipe would stop the capture."""
        assert self._capture is not None
        assert self._capture.stdout is not None
        for line in self._capture.stdout:
            self._lines.append(line)


@contextmanager
def captured() -> Iterator[Space]:
    """Create the namespace and start the capture."""
    space = Space(f"c{os.getpid()}")
    _ip("netns", "add", space.name)
    try:
        _ip("-n", space.name, "link", "set", "lo", "up")
        _ip("-n", space.name, "link", "add", "eth", "type", "veth", "peer", "name", "far")
        _ip("-n", space.name, "addr", "add", f"{HERE}/24", "dev", "eth")
        for end in ("eth", "far"):
            _ip("-n", space.name, "link", "set", end, "up")
        for end in ("lo", "eth"):  # otherwise several datagrams sent at once appear as one packet
            _ip("-n", space.name, "link", "set", end, "gso_max_segs", "1")
        _ip("-n", space.name, "neigh", "add", GATEWAY, "lladdr", "02:00:00:00:00:fe", "dev", "eth")
        _ip("-n", space.name, "route", "add", "default", "via", GATEWAY)
        program = [sys.executable, str(Path(__file__).resolve())]
        space._capture = subprocess.Popen([*space.prefix, *program], stdout=subprocess.PIPE)
        assert space._capture.stdout is not None
        assert space._capture.stdout.readline() == b"ready\n"
        space._reader = threading.Thread(target=space._read)
        space._reader.start()
        yield space
    finally:
        if space._capture is not None:
            space._capture.kill()
            space._capture.wait()
            if space._reader is not None:
                space._reader.join()
            assert space._capture.stdout is not None
            space._capture.stdout.close()
        _ip("netns", "del", space.name)


def _ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True)


def _sent(line: bytes) -> Sent:
    row = json.loads(line)
    return Sent(**{**row, "payload": bytes.fromhex(row["payload"])})


def udp_of(kind: int, packet: bytes) -> Sent | None:
    """Return the datagram in an IP packet; IPv6 extension headers are not supported."""
    if kind == IPV4 and packet[9] == UDP:
        host, at = packet[16:20], 4 * (packet[0] & 15)
    elif kind == IPV6 and packet[6] == UDP:
        host, at = packet[24:40], 40
    else:
        return None
    source_port, port = (int.from_bytes(packet[at + i : at + i + 2], "big") for i in (0, 2))
    return Sent(str(ip_address(host)), port, packet[at + 8 :], source_port)


def main() -> None:
    # SOCK_DGRAM: without link headers, on every interface.
    packets = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ALL_PROTOCOLS))
    packets.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
    signal.signal(signal.SIGTERM, lambda *_: packets.setblocking(False))  # read the queued packets, then end
    print("ready", flush=True)
    while True:
        try:
            packet, (interface, kind, way, *_rest) = packets.recvfrom(65_535)
        except BlockingIOError:
            return
        if (interface == "lo") is (way == socket.PACKET_OUTGOING):
            continue  # count each packet once: on loopback when it arrives, elsewhere when it leaves
        if sent := udp_of(kind, packet):
            print(json.dumps({**sent._asdict(), "payload": sent.payload.hex()}), flush=True)


if __name__ == "__main__":
    main()
