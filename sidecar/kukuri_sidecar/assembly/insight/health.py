"""Derives the node's health from the services' counters, without I/O or a clock.

To prevent flapping, a change for the worse is reported only after it has lasted ``SETTLE_S``. An improvement
is reported at once. The reported start time of a state is not affected by this delay.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from math import inf

from msgspec import Struct, field
from msgspec.structs import replace

from kukuri_sidecar.errors import StorageError, UdpBlocked
from kukuri_sidecar.figures import DhtFigures, Overall, State, TopicHealth
from kukuri_sidecar.net.obstacles import REMEDIES, obstacle_of
from kukuri_sidecar.node.states import LocalFacts, Online, RelayFacts, Udp
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.proto.tally import Tally

# A worse health state is reported only after it has lasted this long. That is long enough to ignore a single
# lost packet, and short enough for users to learn of real failures promptly.
SETTLE_S = 5.0
# A component has this long to start working before we report it as unhealthy. A public DHT lookup takes 2 to
# 8 s and a dial up to 10 s, and each may need a retry.
GRACE_S = 30.0
MIN_GOOD_NODES = 8  # The public DHT is degraded if we know fewer good nodes (BEP 5) than this.
DHT_ANSWER_S = 900.0  # The DHT counts as failed if no node has responded for this long.
# DNS, pkarr and UDP are ok for this long after an answer, which is two of pkarr's publishing intervals.
RECENT_S = 600.0
# Health stays degraded for this long after an event was dropped or a publish call was rate-limited.
LAG_S = 60.0
# UDP counts as unhealthy once we have been sending for this long without receiving any datagram.
SILENCE_S = 30.0
# At least this many datagrams must go unanswered or fail to send before we report UDP as broken. A smaller
# number could be caused by a single unreachable peer.
MIN_EVIDENCE = 8
# DNS or pkarr discovery is reported as failed once every server has failed this many times in a row.
MAX_FAILURES = 3
# We report the application as a slow reader once this many bytes are queued for it.
SLOW_HOST_BYTES = 1 << 20

_BADNESS: dict[State, int] = {"degraded": 1, "failed": 2}


class Facts(Struct, frozen=True):
    """The counters and flags from which health is computed. Disabled components (e.g. ``dht``) are None."""

    online: Online
    topics: TopicHealth
    connected: int
    max_peers: int
    extra_places: int = 0
    starved_topics: int = 0
    dht: DhtFigures | None = None
    has_dht_contacts: bool = True  # True if we know DHT nodes to bootstrap from.
    is_dht_private: bool = False  # A private DHT may be a single node.
    dns: Tally | None = None
    pkarr: Tally | None = None
    relay: RelayFacts | None = None
    local: LocalFacts | None = None
    udp: Udp = Udp.UNKNOWN
    is_udp_shut_here: bool = False  # True if a firewall on this machine, not the network, blocks UDP.
    has_narrow_path: bool = False
    has_hybrid_exchange: bool = True
    datagrams_sent: int = 0
    datagrams_refused: int = 0  # Counts datagrams that our own operating system refused to send.
    datagrams_received: int = 0
    dials_failed: int = 0
    dial_error: str | None = None  # The error kind of the most recent failed dial.
    received: int = 0  # Counts the topic messages received.
    published: int = 0
    limited: int = 0  # Counts publish calls rejected by the rate limit.
    lagged: int = 0
    queue_bytes: int = 0
    # True while a write to the application blocks because the application is not reading.
    is_host_deaf: bool = False
    writes_to_host: int = 0
    has_profile: bool = False
    writes: int = 0  # Counts disk writes to the profile folder.
    trouble: Trouble | None = None  # Why a file of the profile is not up to date.
    is_history_full: bool = False
    is_state_full: bool = False
    is_blob_store_full: bool = False
    is_log_share_full: bool = False
    needs_update: bool = False  # True if a group's log has a record of an unknown kind.
    backups: int = 0  # Counts the damaged files that were moved aside.


class HealthVerdict(Struct, frozen=True):
    """The health of one component (DHT, DNS, relay, ...), computed from a single reading of its counters."""

    state: State
    detail: str
    last_error: str | None = None
    # If True, report a deterioration immediately instead of waiting SETTLE_S to see whether it lasts.
    is_certain: bool = False


OFF = HealthVerdict("disabled", "switched off")
UNANSWERED = HealthVerdict("starting", "a query has no answer yet")


class Shown(Struct):
    """The health state currently reported for a component; it began at ``since`` (monotonic seconds)."""

    verdict: HealthVerdict
    since: float
    # A worse state that is being debounced for SETTLE_S, as (state, start time). None if there is none.
    worse: tuple[State, float] | None = None


class _Times(Struct):
    """Monotonic timestamps of events that affect health, such as the last DHT response.

    We detect these events by polling the node's counters, such as ``datagrams_sent``.
    """

    dht_on: float = inf
    dht_answered: float = -inf
    sent: float = -inf
    received: float = -inf
    # The time at which we sent the oldest unanswered datagram. Receiving any datagram resets this to None.
    unanswered: float | None = None
    # Subtract this baseline from ``datagrams_sent`` to get the number of unanswered datagrams.
    unanswered_from: int = 0
    # Subtract this baseline from ``datagrams_refused`` to get the number of consecutive failed sends.
    refused_from: int = 0
    lagged: float = -inf
    limited: float = -inf
    written: float = -inf
    # Start of the current period without connected peers. None if a peer is connected or no topic is joined.
    no_peers_since: float | None = None
    # The failed-dial count at the start of the current period without connected peers.
    failures_before: int = 0
    isolated: float | None = None
    local_on: float = inf


class Changes(Struct, frozen=True):
    """The health changes found by one ``observe`` call; the object is falsy if nothing changed."""

    components: Mapping[str, State] = field(default_factory=dict)
    is_other_overall: bool = False

    def __bool__(self) -> bool:
        return bool(self.components) or self.is_other_overall


class HealthWatch:
    """Tracks the node's health over time. Call ``observe`` after news, and while unsettled every second."""

    def __init__(self) -> None:
        self.components: dict[str, Shown] = {}
        self.overall: Overall = "ok"
        self.online = Online.OFFLINE
        self._times = _Times()
        self._before: Facts | None = None

    def observe(self, facts: Facts, now: float) -> Changes:
        """Update the health and return what changed. The first observation reports no changes."""
        is_first = self._before is None
        self._update_times(facts, self._before or facts, now)
        self._before = facts
        changed: dict[str, State] = {}
        for name, verdict in judge(facts, self._times, now).items():
            shown = self.components.get(name)
            if shown is None:
                self.components[name] = Shown(verdict, now)
            elif _show(shown, verdict, now):
                changed[name] = verdict.state
        before = self.overall, self.online
        self.online = facts.online
        self.overall = _overall({name: one.verdict.state for name, one in self.components.items()}, facts)
        is_other = before != (self.overall, self.online)
        return Changes() if is_first else Changes(changed, is_other)

    def is_unsettled(self) -> bool:
        """Return whether time alone, or a first success, may soon change what is reported."""
        return (
            (self._before is not None and self._before.is_host_deaf)
            or self.is_bad("messages")
            or self.is_bad("rpc")
            or any(one.worse or one.verdict.state == "starting" for one in self.components.values())
        )

    def is_bad(self, name: str) -> bool:
        """Return whether the component is reported as degraded or failed."""
        return self.components[name].verdict.state in _BADNESS

    def _update_times(self, facts: Facts, before: Facts, now: float) -> None:
        times = self._times
        if facts.dht is None:
            times.dht_on, times.dht_answered = inf, -inf
        else:
            times.dht_on = min(times.dht_on, now)
            if facts.dht.responses > (before.dht.responses if before.dht else 0):
                times.dht_answered = now
        if facts.datagrams_received > before.datagrams_received or not facts.datagrams_sent:
            times.unanswered, times.unanswered_from = None, facts.datagrams_sent
        if facts.datagrams_received > (before.datagrams_received if times.received > -inf else 0):
            times.received = now
        if facts.datagrams_sent > before.datagrams_sent:
            times.sent = now
            times.refused_from = facts.datagrams_refused
            if times.unanswered is None and facts.datagrams_received == before.datagrams_received:
                times.unanswered, times.unanswered_from = now, before.datagrams_sent
        if facts.lagged > before.lagged:
            times.lagged = now
        if facts.limited > before.limited:
            times.limited = now
        if facts.writes_to_host > before.writes_to_host or not facts.is_host_deaf:
            times.written = now
        needs_peers = _count(facts.topics) > 0 and not facts.connected
        if not needs_peers:
            times.no_peers_since = None
        elif times.no_peers_since is None:
            times.no_peers_since, times.failures_before = now, before.dials_failed
        if not facts.topics.isolated:
            times.isolated = None
        elif times.isolated is None:
            times.isolated = now
        times.local_on = inf if facts.local is None else min(times.local_on, now)


def judge(facts: Facts, times: _Times, now: float) -> dict[str, HealthVerdict]:
    """Return each component's instantaneous health. The caller debounces the results."""
    return {
        "dht": _dht(facts, times, now),
        "dns": _servers(facts.dns, "server", now),
        "pkarr": _servers(facts.pkarr, "relay", now),
        "relay": _relay(facts.relay),
        "local": _local(facts, times, now),
        "udp": _udp(facts, times, now),
        "peers": _with_key_exchange(_peers(facts, times, now), facts),
        "topics": _topics(facts, times, now),
        "messages": _messages(facts, times, now),
        "storage": _storage(facts),
        "rpc": _rpc(facts, times, now),
    }


def _dht(facts: Facts, times: _Times, now: float) -> HealthVerdict:
    dht = facts.dht
    if dht is None:
        return OFF
    if facts.udp is Udp.BLOCKED:
        return HealthVerdict("failed", "no UDP gets through", UdpBlocked.kind, is_certain=True)
    good = "1 good node" if dht.nodes_good == 1 else f"{dht.nodes_good} good nodes"
    if (
        dht.nodes_good >= (1 if facts.is_dht_private else MIN_GOOD_NODES)
        and now < times.dht_answered + DHT_ANSWER_S
    ):
        return HealthVerdict("ok", good)
    if not (facts.has_dht_contacts or dht.nodes_good or dht.nodes_dubious):
        return HealthVerdict("idle", "nobody is known to begin with")
    if now < times.dht_on + GRACE_S:
        return HealthVerdict("starting", good)
    if dht.nodes_good and now < times.dht_answered + DHT_ANSWER_S:
        return HealthVerdict("degraded", f"{good}, {MIN_GOOD_NODES} are needed")
    return HealthVerdict("failed", "no node answers", "offline")


def _servers(tally: Tally | None, noun: str, now: float) -> HealthVerdict:
    """Return the health of a group of DNS servers or pkarr relays; it is ok if any of them responds."""
    if tally is None:
        return OFF
    asked = len(tally.failing)
    if not asked:
        return UNANSWERED if tally.is_waiting else HealthVerdict("idle", "nothing had to be asked yet")
    well = sum(not failures for failures in tally.failing.values())
    of_all = f"of {asked} {noun}{'s' if asked > 1 else ''}"
    if well and tally.ok_at is not None and now < tally.ok_at + RECENT_S:
        return HealthVerdict("ok", f"{well} {of_all} answer{'s' if well == 1 else ''}")
    if not list(tally.failing.values())[-1]:  # The last query was answered, but long ago.
        return UNANSWERED if tally.is_waiting else HealthVerdict("idle", "nothing had to be asked lately")
    is_chance = tally.ok > 0 and min(tally.failing.values()) < MAX_FAILURES
    detail = _explain([tally.last_reason]) or f"no answer {of_all}"
    return HealthVerdict("degraded" if is_chance else "failed", detail, tally.last_error)


def _explain(reasons: Iterable[str]) -> str | None:
    """Return the first of the ``reasons`` for which we know a remedy, with that remedy."""
    return next((f"{one}. {REMEDIES[kind]}" for one in reasons if (kind := obstacle_of(one))), None)


def _relay(relay: RelayFacts | None) -> HealthVerdict:
    if relay is None:
        return OFF
    if relay.home:
        return HealthVerdict("ok", relay.home)
    if not relay.wanted:
        return HealthVerdict("idle", "none of our own is configured")
    if relay.failing < relay.wanted:
        return HealthVerdict("starting", "no relay serves us yet")
    silence = f"no answer of {relay.wanted} relay{'s' if relay.wanted > 1 else ''}"
    detail = _explain(relay.reasons) or ": ".join([silence, *relay.reasons[:1]])
    return HealthVerdict("failed", detail, "relay_unavailable")


def _local(facts: Facts, times: _Times, now: float) -> HealthVerdict:
    local = facts.local
    if local is None:
        return OFF
    if local.is_port_taken:
        detail = "another program keeps UDP port 5353 for itself: end it, or let it share the port"
        return HealthVerdict("degraded" if local.links else "failed", detail, local.error)
    if not local.links:
        if local.error:
            return HealthVerdict("failed", "the network refuses multicast", local.error)
        return HealthVerdict("idle", "there is no local network")
    if local.heard and not local.is_deaf:
        return HealthVerdict("ok", f"on {local.links} network{'s' if local.links > 1 else ''}")
    if not local.heard and now < times.local_on + GRACE_S:
        return HealthVerdict("starting", "nothing was heard yet")
    return HealthVerdict("degraded", "not even our own questions come back")


def _udp(facts: Facts, times: _Times, now: float) -> HealthVerdict:
    if facts.udp is Udp.BLOCKED:
        where = "a firewall on this machine" if facts.is_udp_shut_here else "the network"
        return HealthVerdict("failed", f"{where} lets no UDP through", UdpBlocked.kind, is_certain=True)
    if facts.datagrams_refused - times.refused_from >= MIN_EVIDENCE:
        return HealthVerdict("failed", "there is no way out of this machine", "offline")
    if facts.has_narrow_path:
        detail = (
            "small datagrams reach a peer, but full-size ones do not: use a relay, or raise the MTU to 1,280"
        )
        return HealthVerdict("degraded", detail, "dial_timeout")
    if not facts.datagrams_sent:
        return HealthVerdict("idle", "nothing had to be sent yet")
    if times.unanswered is not None:
        count = facts.datagrams_sent - times.unanswered_from
        if times.sent >= times.unanswered + SILENCE_S and count >= MIN_EVIDENCE:
            # The DHT contacts many unrelated hosts, so total silence means that we are offline.
            if facts.dht and facts.has_dht_contacts:
                return HealthVerdict("failed", f"{count} datagrams left, none came", "offline")
            return HealthVerdict("degraded", f"{count} datagrams left, none came", "dial_timeout")
    if now >= max(times.received, times.sent) + RECENT_S:
        return HealthVerdict("idle", "nothing had to be sent lately")
    if now >= times.received + RECENT_S:
        return HealthVerdict("starting", "nothing came yet")
    return HealthVerdict("ok", "datagrams leave and arrive")


def _peers(facts: Facts, times: _Times, now: float) -> HealthVerdict:
    if facts.starved_topics:
        detail = f"the topics need more different peers than {facts.max_peers}: raise max_peers"
        return HealthVerdict("degraded", detail, "limit_reached")
    if facts.connected:
        return HealthVerdict("ok", f"{facts.connected} of {facts.max_peers + facts.extra_places}")
    if times.no_peers_since is None:
        return HealthVerdict("idle", "no topic is joined")
    if now < times.no_peers_since + GRACE_S:
        return HealthVerdict("starting", "looking for somebody")
    if facts.dials_failed > times.failures_before:
        return HealthVerdict("failed", "nobody can be reached", facts.dial_error)
    return HealthVerdict("degraded", "nobody was found yet", "no_addresses")


def _with_key_exchange(verdict: HealthVerdict, facts: Facts) -> HealthVerdict:
    """The state stays, as connections work and no user could mend this."""
    lack = "no post-quantum key exchange, as this build has an OpenSSL older than 3.5"
    return verdict if facts.has_hybrid_exchange else replace(verdict, detail=f"{verdict.detail}; {lack}")


def _topics(facts: Facts, times: _Times, now: float) -> HealthVerdict:
    verdict = _neighbors(facts, times, now)
    if not facts.needs_update:
        return verdict
    detail = "a group's log has a change that this version cannot read: update the app"
    return HealthVerdict("failed" if verdict.state == "failed" else "degraded", detail, verdict.last_error)


def _neighbors(facts: Facts, times: _Times, now: float) -> HealthVerdict:
    topics = facts.topics
    count = _count(topics)
    if not count:
        return HealthVerdict("idle", "no topic is joined")
    if not topics.isolated:
        return HealthVerdict("ok" if topics.joined else "starting", f"{topics.joined} of {count} joined")
    if times.isolated is not None and now < times.isolated + GRACE_S:
        return HealthVerdict("starting", f"{topics.joined} of {count} joined")
    state: State = "degraded" if topics.joined else "failed"
    return HealthVerdict(state, f"{topics.isolated} of {count} without a neighbour", "no_neighbors")


def _messages(facts: Facts, times: _Times, now: float) -> HealthVerdict:
    if now < times.lagged + LAG_S:
        return HealthVerdict("degraded", "the host reads too slowly: events were lost", "limit_reached")
    if now < times.limited + LAG_S:
        return HealthVerdict("degraded", "more is published than the limits allow", "rate_limited")
    if not _count(facts.topics):
        return HealthVerdict("idle", "no topic is joined")
    return HealthVerdict("ok", f"{facts.received} received, {facts.published} published")


def _storage(facts: Facts) -> HealthVerdict:
    if facts.is_state_full and not facts.trouble:
        detail = "a shared state is at least 90 % full: raise its max_bytes, or delete any large entries"
        return HealthVerdict("degraded", detail, "limit_reached")
    if facts.is_history_full and not facts.trouble:
        detail = "a history is 90 % full, so it keeps only the latest of new messages: raise its max_bytes"
        return HealthVerdict("degraded", detail, "limit_reached")
    if facts.is_blob_store_full and not facts.trouble:
        detail = "the store of files is at least 90 % full: remove some, or raise limits.blob_store_bytes"
        return HealthVerdict("degraded", detail, "limit_reached")
    if facts.is_log_share_full and not facts.trouble:
        detail = (
            "this person's share of a group's log is at least 80 % full: "
            "let another admin invite, remove and retract, or move to a new group"
        )
        return HealthVerdict("degraded", detail, "limit_reached")
    if not facts.has_profile:
        return HealthVerdict("disabled", "an ephemeral profile keeps nothing")
    if facts.trouble:
        state: State = "failed" if facts.trouble.loses_data else "degraded"
        return HealthVerdict(
            state, facts.trouble.value, StorageError.kind, is_certain=facts.trouble is Trouble.SHARED
        )
    if facts.backups:
        return HealthVerdict("ok", "a damaged file was replaced, and is kept as *.corrupt")
    return (
        HealthVerdict("ok", "written")
        if facts.writes
        else HealthVerdict("idle", "nothing had to be written yet")
    )


def _rpc(facts: Facts, times: _Times, now: float) -> HealthVerdict:
    if facts.is_host_deaf and now >= times.written + SETTLE_S:
        return HealthVerdict("failed", "the host does not read")
    if facts.queue_bytes >= SLOW_HOST_BYTES:
        return HealthVerdict("degraded", "the host reads too slowly")
    return HealthVerdict("ok", "the host reads")


def _show(shown: Shown, verdict: HealthVerdict, now: float) -> bool:
    """Apply ``verdict`` to a component's reported health, and return whether its state changed.

    A worse state must last ``SETTLE_S`` before we report it, unless ``verdict.is_certain`` is set.
    """
    before, after = shown.verdict.state, verdict.state
    if after == before:
        shown.verdict, shown.worse = verdict, None
        return False
    since = now
    if _BADNESS.get(after, 0) > _BADNESS.get(before, 0) or (before, after) == ("ok", "starting"):
        if shown.worse is None or shown.worse[0] != after:
            shown.worse = after, now
        since = shown.worse[1]
        if now < since + SETTLE_S and not verdict.is_certain:
            return False
    shown.verdict, shown.since, shown.worse = verdict, since, None
    return True


def _overall(states: Mapping[str, State], facts: Facts) -> Overall:
    is_needed = states["peers"] != "idle"
    is_cut_off = states["udp"] == "failed" and states["relay"] != "ok" and not facts.connected
    if is_cut_off or (facts.online is Online.OFFLINE and is_needed):
        return "down"
    return "degraded" if any(state in _BADNESS for state in states.values()) else "ok"


def _count(topics: TopicHealth) -> int:
    return topics.joined + topics.joining + topics.isolated
