"""A home router that forgets flows when Linux would, and counts its table and the bytes on its line."""

import random
import socket
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import TypedDict

from lab.nat import TCP, UNANSWERED_S, Nat

STREAM_S = 120.0  # Linux's nf_conntrack_udp_timeout_stream and nf_conntrack_tcp_timeout_time_wait
STREAM_AFTER_S = 2.0  # an answered flow that is still in use after this time is a stream
FIN, RST = 1, 4


class Reading(TypedDict):
    bytes_by_host: dict[str, int]  # whole IP packets in both directions
    peak_flows: int
    all_flows: int


@dataclass(slots=True)
class Flow:
    began: float
    until: float = inf
    is_answered: bool = False
    is_closed: bool = False


class MeteredNat(Nat):
    def __init__(self, inner: bytes, outer: bytes, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__("cone", inner, outer, random.Random(0), clock)  # the filter is in this class
        self._bytes: Counter[bytes] = Counter()
        self._table: dict[tuple[int, bytes, bytes, bytes], Flow] = {}
        self._flows: list[Flow] = []

    def out(self, packet: bytes) -> bytes | None:
        sent = super().out(packet)
        if sent is not None:
            self._passes(sent, is_out=True)
        return sent

    def into(self, packet: bytes) -> bytes | None:
        is_ours = packet[16:20] == self._outer
        return super().into(packet) if is_ours and self._passes(packet, is_out=False) else None

    def restarted(self) -> "MeteredNat":
        """Return this router with an empty table and the next public address."""
        return MeteredNat(self._inner, self._outer[:3] + bytes([self._outer[3] + 1]), self._clock)

    def read(self) -> Reading:
        size = peak = 0
        for _, step in sorted(edge for flow in self._flows for edge in ((flow.began, 1), (flow.until, -1))):
            size += step
            peak = max(peak, size)
        by_host = {socket.inet_ntoa(host): count for host, count in self._bytes.items()}
        return Reading(bytes_by_host=by_host, peak_flows=peak, all_flows=len(self._flows))

    def _passes(self, packet: bytes, *, is_out: bool) -> bool:
        protocol, start, now = packet[9], 4 * (packet[0] & 15), self._clock()
        source, target = packet[start : start + 2], packet[start + 2 : start + 4]
        key = (
            (protocol, packet[16:20], target, source) if is_out else (protocol, packet[12:16], source, target)
        )
        self._bytes[key[1]] += len(packet)
        flow = self._table.get(key)
        if flow is None or now >= flow.until:
            if not is_out:
                return False
            flow = self._table[key] = Flow(now)
            self._flows.append(flow)
        flow.is_answered |= not is_out
        if protocol == TCP:
            flow.is_closed |= bool(packet[start + 13] & (FIN | RST))
            flow.until = inf if flow.is_answered and not flow.is_closed else now + STREAM_S
        else:
            is_stream = flow.is_answered and now > flow.began + STREAM_AFTER_S
            flow.until = now + (STREAM_S if is_stream else UNANSWERED_S)
        return True
