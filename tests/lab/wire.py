"""The wire of a lab: creates the hosts and carries packets between them, with delay and loss.

A separate process, so that a busy test delays no packet: one JSON command per line on stdin, one response per
line on stdout. When stdin ends, it removes the namespaces, however the test ended. Linux, root, standard
library only.

Packets to NET.n.x, fd00:201::n:x and 2a01:201::n:x go to host ``n``, so that its address may change. A host
with several networks stands for many: programs there bind to any address of NET.n+1.x and so on. A host
behind a router has 192.168.n.2 and IPv4 only; NET.n.1 is the router's. NET is 10.201 or another /16.
"""

import ctypes
import heapq
import json
import math
import os
import random
import select
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from lab.line import Way
from lab.metered import MeteredNat, Reading
from lab.nat import UDP, Nat

ICMP = 1  # as protocol or next header
FORBIDDEN = 3, 13  # RFC 1812 section 5.2.7.1: communication administratively prohibited
CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
IFF_TUN, IFF_NO_PI = 0x0001, 0x1000
MAX_PACKET_BYTES = 65_535
BATCH = 64
DEVICE = "eth0"
WORLD = IPv4Network("32.0.0.0/3")  # addresses in many networks, which one host of the lab may stand for
SETUP = """\
link set lo up
addr add {net}.{n}.1/16 dev {device}
addr add fd00:201::{n:x}:1/64 dev {device} nodad
link set {device} mtu 1500 up
route add default dev {device}
route add ::/0 dev {device}
"""
SETUP_BEHIND_NAT = """\
link set lo up
addr add 192.168.{n}.2/24 dev {device}
link set {device} mtu 1500 up
route add default dev {device}
"""


class Wire:
    """Delay and loss per direction for all pairs, the lines of hosts, and cuts."""

    def __init__(self, prefix: str, seed: int, net: str) -> None:
        self._prefix = prefix
        self._rng = random.Random(seed)
        self._net = net
        self._net_bytes = bytes(map(int, net.split(".")))
        self._poll = select.epoll()
        self._names: list[str] = []
        self._fds: dict[int, int] = {}  # of the cards, by network; they count from 1
        self._cards: dict[int, None] = {}
        self._nats: dict[int, Nat] = {}  # by card
        self._sides: dict[int, int] = {}  # of cards, while the net is cut; unlisted ones form one side
        self._blocks: set[frozenset[int]] = set()  # single cards, and pairs of them
        self._world: int | None = None
        self._has_multicast = True
        self._udp_left: float = math.inf  # datagrams that still pass
        self._rejects_udp = False
        self._delay_s = self._loss = 0.0
        self._ups: dict[int, Way] = {}  # of the cards that have a line
        self._downs: dict[int, Way] = {}
        # Time, serial, card, packet, and whether the card's line is still ahead.
        self._under_way: list[tuple[float, int, int, bytes, bool]] = []
        self._serial = 0
        self._carried = 0

    def run(self) -> None:
        """Serve until stdin ends."""
        stdin, self._rest = sys.stdin.fileno(), b""
        self._poll.register(stdin, select.EPOLLIN)
        while True:
            wait_s = max(0.0, self._under_way[0][0] - time.monotonic()) if self._under_way else None
            for fd, _ in self._poll.poll(wait_s):
                if fd != stdin:
                    self._take(fd)
                elif not self._obey(os.read(stdin, MAX_PACKET_BYTES)):
                    return
            self._deliver()

    def close(self) -> None:
        """Remove every host; programs that still run there lose their network."""
        for fd in self._cards:
            os.close(fd)
        for name in self._names:
            subprocess.run(["ip", "netns", "del", name], check=False)

    # --- commands -------------------------------------------------------------------------------------------

    def _obey(self, data: bytes) -> bool:
        *lines, self._rest = (self._rest + data).split(b"\n")
        for line in lines:
            command, arguments = json.loads(line)
            print(json.dumps(getattr(self, f"do_{command}")(*arguments)), flush=True)
        return bool(data)

    def do_host(self, networks: int, nat: str) -> str:
        number = len(self._fds) + 1
        name = f"{self._prefix}-{number}"
        subprocess.run(["ip", "netns", "add", name], check=True)
        self._names.append(name)
        fd = _open_tun(name)
        self._cards[fd] = None
        self._fds |= dict.fromkeys(range(number, number + networks), fd)
        setup = SETUP if nat == "none" else SETUP_BEHIND_NAT
        setup = setup.format(net=self._net, n=number, device=DEVICE)
        for more in range(number + 1, number + networks):
            setup += f"route add local {self._net}.{more}.0/24 dev lo\n"
        if nat != "none":
            inner, outer = bytes([192, 168, number, 2]), self._net_bytes + bytes([number, 1])
            self._nats[fd] = (
                MeteredNat(inner, outer)
                if nat == "metered"
                else Nat(nat, inner, outer, random.Random(number))
            )
        subprocess.run(["ip", "-n", name, "-batch", "-"], input=setup, text=True, check=True)
        self._poll.register(fd, select.EPOLLIN)
        return name

    def do_link(self, delay_s: float, loss: float) -> None:
        self._delay_s, self._loss = delay_s, loss

    def do_line(self, number: int, up: dict[str, Any], down: dict[str, Any]) -> None:
        card = self._fds[number]
        for ways, changes in ((self._ups, up), (self._downs, down)):
            if changes:
                ways[card] = replace(ways.get(card) or Way(self._rng), **changes)

    def do_uplink(self, number: int) -> tuple[int, float]:
        way = self._ups[self._fds[number]]
        return way.offered_bytes, way.queued_s(time.monotonic())

    def do_sides(self, *sides: list[int]) -> None:
        self._sides = {self._fds[number]: side for side, members in enumerate(sides, 1) for number in members}

    def do_block(self, numbers: list[int], is_on: bool) -> None:
        change = self._blocks.add if is_on else self._blocks.remove
        change(frozenset(self._fds[number] for number in numbers))

    def do_world(self, number: int) -> None:
        self._world = self._fds[number]

    def do_meter(self, number: int) -> Reading:
        nat = self._nats[self._fds[number]]
        assert isinstance(nat, MeteredNat)
        return nat.read()

    def do_restart(self, number: int) -> None:
        nat = self._nats[self._fds[number]]
        assert isinstance(nat, MeteredNat)
        self._nats[self._fds[number]] = nat.restarted()

    def do_multicast(self, is_on: bool) -> None:
        self._has_multicast = is_on

    def do_udp(self, is_on: bool, after: int, rejects: bool) -> None:
        self._udp_left = math.inf if is_on else after
        self._rejects_udp = rejects

    def do_carried(self) -> int:
        return self._carried

    # --- packets --------------------------------------------------------------------------------------------

    def _take(self, source: int) -> None:
        now, up = time.monotonic(), self._ups.get(source)
        for _ in range(BATCH):
            try:
                packet = os.read(source, MAX_PACKET_BYTES)
            except OSError:  # no further packet, or the device is down
                return
            if nat := self._nats.get(source):
                sent = nat.out(packet)
                if sent is None:
                    continue
                packet = sent
            out = up.carry(len(packet), now) if up else now
            if out is None:
                continue
            for target in self._targets(source, packet):
                if self._blocks and any(
                    ends in self._blocks for ends in ({source}, {target}, {source, target})
                ):
                    continue
                if self._sides.get(target) == self._sides.get(source) and self._rng.random() >= self._loss:
                    self._schedule(out + self._delay_s, target, packet, target in self._downs)

    def _schedule(self, at: float, card: int, packet: bytes, is_line_ahead: bool) -> None:
        self._serial += 1
        heapq.heappush(self._under_way, (at, self._serial, card, packet, is_line_ahead))

    def _targets(self, source: int, packet: bytes) -> list[int]:
        if packet[9 if packet[0] >> 4 == 4 else 6] == UDP:
            if not self._udp_left:
                self._reject(source, packet)
                return []
            self._udp_left -= 1
        if packet[0] >> 4 == 4:
            if self._world is not None and IPv4Address(packet[16:20]) in WORLD:
                return [self._world]
            is_multicast, is_ours, network = (
                packet[16] >> 4 == 14,
                packet[16:18] == self._net_bytes,
                packet[18],
            )
        else:
            is_multicast, is_ours, network = (
                packet[24] == 0xFF,
                packet[24:28] in (b"\xfd\x00\x02\x01", b"\x2a\x01\x02\x01"),
                packet[37],
            )
        if is_multicast:
            return [card for card in self._cards if card != source and self._has_multicast]
        return [self._fds[network]] if is_ours and network in self._fds else []

    def _reject(self, source: int, packet: bytes) -> None:
        """Send an ICMP error for a rejected IPv4 packet (RFC 792)."""
        if not self._rejects_udp or packet[0] >> 4 != 4:
            return
        icmp = _summed(struct.pack("!BBHI", *FORBIDDEN, 0, 0) + packet[:28], 2)
        header = struct.pack(
            "!BBHIBBH4s4s", 0x45, 0, 20 + len(icmp), 0, 64, ICMP, 0, packet[16:20], packet[12:16]
        )
        os.write(source, _summed(header, 10) + icmp)

    def _deliver(self) -> None:
        queue, now = self._under_way, time.monotonic()
        while queue and queue[0][0] <= now:
            at, _, fd, packet, is_line_ahead = heapq.heappop(queue)
            if is_line_ahead:  # A buffer fills in the order of arrival, which is known only now.
                if (arrival := self._downs[fd].carry(len(packet), at)) is not None:
                    self._schedule(arrival, fd, packet, False)
                continue
            if nat := self._nats.get(fd):
                arrived = nat.into(packet)
                if arrived is None:
                    continue
                packet = arrived
            try:
                os.write(fd, packet)
                self._carried += 1
            except OSError:  # the device is down: its packets are lost, as on a real one
                continue


def _summed(data: bytes, at: int) -> bytes:
    """Write the internet checksum (RFC 1071) to its field, which must be zero."""
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    total = (total & 0xFFFF) + (total >> 16)
    total += total >> 16
    return data[:at] + struct.pack("!H", ~total & 0xFFFF) + data[at + 2 :]


@contextmanager
def inside(namespace: str) -> Iterator[None]:
    """Let this thread create sockets and devices of a host; they can be used from outside, too."""
    libc = ctypes.CDLL(None, use_errno=True)  # os.setns exists from Python 3.12 on
    with open("/proc/thread-self/ns/net") as home, open(f"/run/netns/{namespace}") as there:
        if libc.setns(there.fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")
        try:
            yield
        finally:
            libc.setns(home.fileno(), CLONE_NEWNET)


def _open_tun(namespace: str) -> int:
    with inside(namespace):
        fd = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        import fcntl

        fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    return fd


def main() -> None:
    wire = Wire(sys.argv[1], int(sys.argv[2]), sys.argv[3])
    try:
        wire.run()
    finally:
        wire.close()


if __name__ == "__main__":
    main()
