"""Address translation of a router with one host behind it, for the NAT types of RFC 4787.

UDP and TCP over IPv4; other packets are dropped. Mappings do not expire, but a destination that has never
answered is let in only for 30 s after the last packet to it.
"""

import random
import time
from collections.abc import Callable, Iterator
from math import inf

KINDS = ("none", "home", "symmetric", "cone")
TCP, UDP = 6, 17
CHECKSUM = {TCP: 16, UDP: 6}  # offset in each header
FIRST_PORT, PORTS = 1_024, 1 << 16
UNANSWERED_S = 30.0  # Linux's nf_conntrack_udp_timeout


def is_passable(one: str, other: str) -> bool:
    """Say whether hole punching works between two NAT types."""
    return "symmetric" not in (one, other) or not {"none", "cone"}.isdisjoint((one, other))


class Nat:
    """``out`` and ``into`` return the translated packet, or None when it is dropped.

    home: one port for all destinations, and only hosts that were sent to may answer; the usual type. cone:
    one port, and any host may send there. symmetric: another port for every destination address.
    """

    def __init__(
        self,
        kind: str,
        inner: bytes,
        outer: bytes,
        rng: random.Random,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        assert kind in KINDS[1:]
        self._kind = kind
        self._inner, self._outer = inner, outer
        self._rng = rng
        self._clock = clock
        self._ports: dict[
            tuple[int, bytes, bytes], int
        ] = {}  # by protocol, inner port and, if symmetric, destination
        self._owners: dict[tuple[int, int], bytes] = {}  # the inner port, by protocol and outer port
        self._open_until: dict[tuple[int, int, bytes], float] = {}  # by protocol, outer port and destination

    def out(self, packet: bytes) -> bytes | None:
        """Translate a packet from the host."""
        protocol, start = packet[9], 4 * (packet[0] & 15)
        if packet[0] >> 4 != 4 or protocol not in CHECKSUM:
            return None
        inner_port, target = packet[start : start + 2], packet[16:20] + packet[start + 2 : start + 4]
        key = (protocol, inner_port, target if self._kind == "symmetric" else b"")
        port = self._ports.get(key)
        if port is None:
            port = self._ports[key] = next(
                port for port in self._wishes(inner_port) if (protocol, port) not in self._owners
            )
            self._owners[protocol, port] = inner_port
        if self._open_until.get((protocol, port, target)) != inf:
            self._open_until[protocol, port, target] = self._clock() + UNANSWERED_S
        return _rewritten(packet, 12, self._outer, start, port.to_bytes(2, "big"))

    def into(self, packet: bytes) -> bytes | None:
        """Translate a packet for the host."""
        protocol, start = packet[9], 4 * (packet[0] & 15)
        if packet[0] >> 4 != 4 or protocol not in CHECKSUM:
            return None
        port = int.from_bytes(packet[start + 2 : start + 4], "big")
        inner_port = self._owners.get((protocol, port))
        flow = (protocol, port, packet[12:16] + packet[start : start + 2])
        is_answer = self._clock() < self._open_until.get(flow, -inf)
        if is_answer:
            self._open_until[flow] = inf
        if inner_port is None or not (is_answer or self._kind == "cone"):
            return None
        return _rewritten(packet, 16, self._inner, start + 2, inner_port)

    def _wishes(self, inner_port: bytes) -> Iterator[int]:
        if self._kind != "symmetric":
            yield int.from_bytes(inner_port, "big")
        while True:
            yield self._rng.randrange(FIRST_PORT, PORTS)


def _rewritten(packet: bytes, address_at: int, address: bytes, port_at: int, port: bytes) -> bytes:
    """Return the packet with another address and port, and with updated checksums (RFC 1624)."""
    new = bytearray(packet)
    new[address_at : address_at + 4], new[port_at : port_at + 2] = address, port
    start = 4 * (packet[0] & 15)
    old_address, old_port = packet[address_at : address_at + 4], packet[port_at : port_at + 2]
    _adjust(new, 10, old_address, address)
    at = start + CHECKSUM[packet[9]]
    if packet[9] == TCP or packet[at : at + 2] != b"\0\0":  # the UDP checksum is optional
        _adjust(new, at, old_address + old_port, address + port)
    return bytes(new)


def _adjust(packet: bytearray, at: int, old: bytes, new: bytes) -> None:
    total = 0xFFFF ^ int.from_bytes(packet[at : at + 2], "big")
    for i in range(0, len(old), 2):
        total += 0xFFFF ^ int.from_bytes(old[i : i + 2], "big")
        total += int.from_bytes(new[i : i + 2], "big")
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    packet[at : at + 2] = (0xFFFF ^ total).to_bytes(2, "big")
