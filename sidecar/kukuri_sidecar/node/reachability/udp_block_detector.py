"""Detects blocked UDP from packet counters and answers over TCP; no I/O, no clock.

Silence alone proves nothing: a peer may have left, the DHT hosts may be dead, a cable may be unplugged. UDP
counts as blocked when several hosts that should answer stay silent while a server answers over TCP, or when
our own system refuses to send.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Flag, auto
from math import inf

from kukuri_sidecar.node.states import Udp

DOUBT_S = 0.9  # on a good network every answer has arrived by then
SILENCE_S = 2.4  # on a bad network every answer has arrived by then; the verdict takes at most 4 s
MIN_SILENT_HOSTS = 2  # one host may be dead, but hardly several of different networks at once
MIN_DENIED = 3  # consecutive datagrams; a full connection tracking table refuses single ones
PAUSE_S = 10.0  # between two probes
LOOK_S = 0.5  # between two calls of ``observe`` while hosts are silent
LONGEST_LOOK_S = 1.5  # a longer gap between two calls (busy, suspended) does not count as silence


@dataclass(frozen=True, slots=True)
class Seen:
    """What was observed at one moment; the counters only grow."""

    sent: int = 0
    received: int = 0
    denied: int = 0  # refused by a firewall of this machine
    silent_hosts: int = 0  # should answer, were asked since the last answer of any host, and are late
    tcp_answered_at: float | None = None  # the last answer over TCP, in monotonic seconds


class Wish(Flag):
    """Probes that would help to decide."""

    NOTHING = 0
    ASK_HOSTS = auto()  # some hosts that should answer over UDP
    ASK_SERVER = auto()  # any server, over TCP


class UdpBlockDetector:
    """Decides whether UDP is blocked; ``udp`` is the verdict.

    Call ``observe`` about once a second, and every ``LOOK_S`` while ``is_in_doubt``.
    """

    def __init__(self, now: float) -> None:
        self.udp = Udp.UNKNOWN
        self.is_local = False  # blocked by this machine itself, as by its firewall
        self._before = Seen()
        self.restart(now)

    @property
    def is_in_doubt(self) -> bool:
        """Return whether hosts are silent and the reason is unknown."""
        return self._silent_s is not None and self.udp is not Udp.BLOCKED

    def restart(self, now: float) -> None:
        """Reset the verdict, because it was about another network."""
        self.udp = Udp.UNKNOWN
        self._looked_at = now
        self._silent_s: float | None = None  # since something was sent that is still unanswered
        self._proof_from: float | None = now  # a TCP answer counts as proof if it is later than this
        self._denied_from = self._before.denied
        self._asked_hosts_at = self._asked_server_at = -inf

    def observe(self, seen: Seen, now: float) -> Wish:
        """Update the verdict; return the probes that would help to decide."""
        before, self._before = self._before, seen
        looked_s, self._looked_at = min(now - self._looked_at, LONGEST_LOOK_S), now
        if seen.received > before.received:
            self.udp = Udp.WORKS
            self._silent_s = self._proof_from = None
            self._denied_from = seen.denied
            return Wish.NOTHING
        if seen.sent > before.sent:
            self._denied_from = seen.denied
            if self.is_local and self.udp is Udp.BLOCKED:
                self.udp = Udp.UNKNOWN
            if self._silent_s is None:
                self._silent_s, looked_s = 0.0, 0.0
                self._proof_from = now if self._proof_from is None else self._proof_from
        elif seen.denied >= self._denied_from + MIN_DENIED:
            self.udp, self.is_local = Udp.BLOCKED, True
        if self.udp is Udp.BLOCKED:
            return self._ask_hosts(now)  # to notice when UDP works again
        if self._silent_s is None or self._proof_from is None:
            return Wish.NOTHING
        self._silent_s += looked_s
        if self._silent_s < DOUBT_S:
            return Wish.NOTHING
        if seen.silent_hosts < MIN_SILENT_HOSTS:
            return self._ask_hosts(now)
        if seen.tcp_answered_at is None or seen.tcp_answered_at < self._proof_from:
            return self._ask_server(now)
        if self._silent_s >= SILENCE_S:
            self.udp, self.is_local = Udp.BLOCKED, False
        return Wish.NOTHING

    def _ask_hosts(self, now: float) -> Wish:
        if now < self._asked_hosts_at + PAUSE_S:
            return Wish.NOTHING
        self._asked_hosts_at = now
        return Wish.ASK_HOSTS

    def _ask_server(self, now: float) -> Wish:
        if now < self._asked_server_at + PAUSE_S:
            return Wish.NOTHING
        self._asked_server_at = now
        return Wish.ASK_SERVER
