"""Detects blocked UDP from packet counters and TCP responses, without doing I/O or reading a clock.

UDP counts as blocked in two cases: the OS refuses to send, or several hosts stay silent while TCP works.
Silence alone proves nothing, because the hosts may be down or we may be offline. So we first probe hosts that
are expected to respond. Without such hosts, as with the DHT off, a block is only suspected.
"""

from __future__ import annotations

from enum import Flag, auto
from math import inf

from msgspec import Struct

from kukuri_sidecar.node.states import Udp
from kukuri_sidecar.proto.patience import patience_s

# Start probing for blocked UDP after this long without a response. Good networks respond faster.
DOUBT_S = 0.9
# UDP may be declared blocked once a probe has had no response for this long. The value exceeds the round-trip
# time of even a bad network. It also leaves time for polling, as we aim to report a block within 4 s.
PROBE_S = 1.4
SLOWED_S = 3.4  # Where UDP has worked, the line may just have turned slow, which nothing has measured yet.
# A failed probe and a TCP response prove a block only if they are this close. Otherwise an outage may have
# begun or ended between them.
TOGETHER_S = 2.4
# At least this many hosts must be unresponsive before UDP is declared blocked, because a single host may
# simply be down.
MIN_SILENT_HOSTS = 2
# A local firewall is assumed to block UDP after the OS has denied this many sends in a row. One denial is not
# enough, because a full connection tracking table also causes occasional denials.
MIN_DENIED = 3
PAUSE_S = 10.0  # The usual pause between two UDP probes, and the least between two TCP probes.
# The pause between UDP probes while no host owes us a response. Hole punches and datagrams to absent peers
# normally go unanswered. It must stay below the silence after which health reports us as offline.
CALM_PAUSE_S = 25.0
LOOK_S = 0.5  # While our datagrams go unanswered, the detector should be polled at this interval.
# Each poll adds at most this many seconds to the measured UDP silence. A longer gap between polls may only
# mean that our process was busy or suspended.
POLL_GAP_CAP_S = 1.5


class Seen(Struct, frozen=True):
    """Network activity so far; ``sent``, ``received`` and ``denied`` are cumulative datagram counts."""

    sent: int = 0
    received: int = 0
    denied: int = 0  # Counts datagrams that a firewall on this machine refused to send.
    # Number of hosts that have failed to respond in time since we last received a UDP response.
    silent_hosts: int = 0
    are_all_peers: bool = False  # True if none of the silent hosts is one that a probe asks.
    is_dialling: bool = False
    rtt_s: float = 0.0  # of our line, as TCP has measured it
    tcp_answered_at: float | None = None  # When a server last responded over TCP, in monotonic seconds.


class Wish(Flag):
    """The probes that the detector wants its caller to send, to find out whether UDP is blocked."""

    NOTHING = 0
    ASK_HOSTS = auto()  # Send UDP queries to some hosts that are expected to respond.
    ASK_SERVER = auto()  # Send a request to any server over TCP, to test whether we are online at all.


class UdpBlockDetector:
    """Decides whether UDP is blocked and stores the result in the attribute ``udp``.

    Call ``observe`` about once a second. While ``is_in_doubt``, call it every ``LOOK_S`` seconds.
    """

    def __init__(self, now: float) -> None:
        self.udp = Udp.UNKNOWN
        self.is_local = False  # True if the UDP block is on this machine, for example in its firewall.
        self._before = Seen()
        self.restart(now)

    @property
    def is_unanswered(self) -> bool:
        """Return whether our datagrams are going unanswered but UDP has not been declared blocked yet."""
        return self._silent_s is not None and self.udp is not Udp.BLOCKED

    @property
    def is_in_doubt(self) -> bool:
        """Return whether a probe or a verdict may be due within a second."""
        return self.is_unanswered and (self._silent_s or 0.0) - (self._probed_s or 0.0) < TOGETHER_S

    def restart(self, now: float) -> None:
        """Forget whether UDP is blocked. Call this after moving to another network."""
        self.udp = Udp.UNKNOWN
        self.is_suspected = False  # True if only peers are silent, which may be a block or their own outage.
        self._looked_at = now
        # Seconds for which our datagrams have gone unanswered, or None if we expect no response.
        self._silent_s: float | None = None
        # The start of the current UDP silence, or None after a datagram arrives. A TCP response during the
        # silence proves that we are online.
        self._silent_since: float | None = now
        # The value of ``_silent_s`` at the latest probe, or None if this silence has had no probe.
        self._probed_s: float | None = None
        self._denied_from = self._before.denied
        self._asked_hosts_at = self._asked_server_at = -inf

    def observe(self, seen: Seen, now: float) -> Wish:
        """Decide from the latest counters whether UDP is blocked, and return the probes to send next."""
        before, self._before = self._before, seen
        looked_s, self._looked_at = min(now - self._looked_at, POLL_GAP_CAP_S), now
        if seen.received > before.received:
            self.udp, self.is_suspected = Udp.WORKS, False
            self._silent_s = self._silent_since = self._probed_s = None
            self._denied_from = seen.denied
            return Wish.NOTHING
        if seen.sent > before.sent:
            self._denied_from = seen.denied
            if self.is_local and self.udp is Udp.BLOCKED:
                self.udp = Udp.UNKNOWN
            if self._silent_s is None:
                self._silent_s, looked_s = 0.0, 0.0
                self._silent_since = now if self._silent_since is None else self._silent_since
        elif seen.denied >= self._denied_from + MIN_DENIED:
            self.udp, self.is_local = Udp.BLOCKED, True
        if self.udp is Udp.BLOCKED:
            return self._ask_hosts(now)  # Keep probing, to notice when UDP works again.
        if self._silent_s is None or self._silent_since is None:
            return Wish.NOTHING
        self._silent_s += looked_s
        if self._silent_s < DOUBT_S:
            return Wish.NOTHING
        if seen.silent_hosts < MIN_SILENT_HOSTS:
            is_calm = self.udp is Udp.WORKS and not seen.silent_hosts and not seen.is_dialling
            return self._ask_hosts(now, CALM_PAUSE_S if is_calm else PAUSE_S)
        if self._probed_s is None:
            return self._ask_hosts(now, TOGETHER_S)
        waited_s = self._silent_s - self._probed_s
        if waited_s < DOUBT_S:
            return Wish.NOTHING
        online_at = -inf if seen.tcp_answered_at is None else seen.tcp_answered_at
        if online_at < max(self._silent_since, self._asked_hosts_at - TOGETHER_S):
            return self._ask_server(now)
        probe_s = patience_s(SLOWED_S if self.udp is Udp.WORKS else PROBE_S, seen.rtt_s)
        if online_at > self._asked_hosts_at + probe_s + TOGETHER_S - PROBE_S:
            return self._ask_hosts(now, TOGETHER_S)
        if waited_s >= probe_s and seen.are_all_peers:
            self.is_suspected = True
        elif waited_s >= probe_s:
            self.udp, self.is_local = Udp.BLOCKED, False
        return Wish.NOTHING

    def _ask_hosts(self, now: float, pause_s: float = PAUSE_S) -> Wish:
        if now < self._asked_hosts_at + pause_s:
            return Wish.NOTHING
        self._asked_hosts_at, self._probed_s = now, self._silent_s
        return Wish.ASK_HOSTS

    def _ask_server(self, now: float) -> Wish:
        if now < self._asked_server_at + PAUSE_S:
            return Wish.NOTHING
        self._asked_server_at = now
        return Wish.ASK_SERVER
