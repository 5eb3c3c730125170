"""Thousands of passive DHT nodes for a `DhtNet`, and the table of the router in front of one service."""

from __future__ import annotations

import gc
from collections.abc import Iterable
from math import log
from random import Random

import anyio

from kukuri_sidecar.proto.dht.events import Datagram, SendDatagram
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from sim.dht_net import Carried
from sim.dht_sim import MEDIAN_RTT_S, SIGMA, DhtSim


class Crowd:
    """Production DHT cores that only answer. 30 % are dead, and stay in the others' tables."""

    def __init__(self, count: int, seed: int) -> None:
        self._rng = Random(seed)
        self._sim = DhtSim(seed, is_byte_level=True)
        gc.disable()  # A collection would visit a million objects and free none.
        self._sim.settle(count, per_bucket=6)
        gc.enable()
        self._sim.kill(0.3)
        self.bootstrap = [str(node.addr) for node in self._rng.sample(self._sim.alive, 3)]

    def answers(self, data: bytes, sender: SocketAddr, to: SocketAddr) -> list[tuple[float, bytes]]:
        """Return what comes back, each with its delay."""
        node, now = self._sim.by_addr.get(to), anyio.current_time()
        if node is None or not node.is_alive:
            return []
        node.core.on_deadline(now)
        return [
            (self._rng.lognormvariate(log(MEDIAN_RTT_S), SIGMA), one.data)
            for one in node.core.handle(Datagram(sender, data), now)
            if isinstance(one, SendDatagram) and one.to == sender
        ]


def peak_entries(carried: Iterable[Carried], own: SocketAddr) -> int:
    """Replay the datagrams through the rules of Linux's connection tracking; return its fullest table."""
    table: dict[SocketAddr, tuple[float, float, bool]] = {}
    peak, swept_at = 0, 0.0
    for at, sender, to, _ in carried:
        if own not in (sender, to):
            continue
        if at > swept_at + 0.2:
            table, swept_at = {key: one for key, one in table.items() if one[0] > at}, at
        other = to if sender == own else sender
        _, since, is_replied = table.get(other, (at, at, False))
        table[other] = at + (120 if is_replied and at > since + 2 else 30), since, is_replied or to == own
        peak = max(peak, len(table))
    return peak


def announcements(carried: Iterable[Carried], own: SocketAddr) -> dict[bytes, list[float]]:
    """Return the times at which each infohash was announced."""
    times: dict[bytes, list[float]] = {}
    for at, sender, _, message in carried:
        if sender == own and isinstance(message.args, krpc.AnnouncePeerQuery):
            times.setdefault(message.args.info_hash, []).append(at)
    return times
