"""Diagnostic checks: pure functions that turn probe results into verdicts.

We skip a check that would only repeat a known problem. For example, if UDP is blocked, we do not also report
unreachable peers. For privacy, verdicts contain no addresses, ids or paths. The exception is
``topic.same_id``, which lists topic ids so that users can compare them.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Sequence
from typing import Literal

from msgspec import Struct

from kukuri_sidecar.assembly.diagnostics.findings import Found, Reach, Snapshot, best
from kukuri_sidecar.common_types import CheckId
from kukuri_sidecar.errors import (
    DialTimeout,
    IdentityMismatch,
    LimitReached,
    NoAddresses,
    Offline,
    RateLimited,
    Refused,
)
from kukuri_sidecar.net.obstacles import Obstacle
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.wire.rendezvous_key import EPOCH_OVERLAP_S, EPOCH_S

Status = Literal["ok", "warn", "fail", "skipped"]

# Tolerated clock skew between us and a server: the keys of the rendezvous scheme `tracker` change every
# minute. It must be well above the 1 s resolution of the HTTP Date header.
MAX_SKEW_S = 60.0
# Tolerated clock skew. A peer that cannot learn our clock rejects our messages if it is further ahead.
MAX_PEER_SKEW_S = 30.0
# Members that search by name in the DHT always share a key below the first skew, and never from the second.
ALWAYS_MEET_S, NEVER_MEET_S = 2 * EPOCH_OVERLAP_S, EPOCH_S + 2 * EPOCH_OVERLAP_S
# If this many remote hosts do not answer our probes, we report a problem with the local network. Unrelated
# hosts are rarely down at the same time.
MIN_SILENT_HOSTS = 2
MIN_FREE_BYTES = 10 << 20  # Warn below this much free disk space. Our data directory can grow to 8 MB.
MAX_TOPICS_SHOWN = 8
HEARD = (Reach.ANSWERED, Reach.ODD, Reach.REFUSED)


class CheckVerdict(Struct, frozen=True):
    """Result of one diagnostic check. ``advice_id`` selects a text for the user from ``ADVICE``."""

    status: Status
    evidence: str
    advice_id: str | None = None


# --- Checks of network access and the system clock -------------------------------------------------------


def captive_portal(found: Found) -> CheckVerdict:
    """Check whether a captive portal or a proxy intercepts our HTTP requests."""
    if not found.relays:
        return _skipped("no HTTP server is configured to ask")
    if any(relay.is_portal for relay in found.relays):
        return CheckVerdict("fail", "another server answered in place of a pkarr relay", "captive_portal")
    if any(relay.certificate == "untrusted" for relay in found.relays):
        return CheckVerdict("fail", "the certificate of a pkarr relay is not to be trusted", "captive_portal")
    if any(relay.reach is Reach.ANSWERED for relay in found.relays):
        return CheckVerdict("ok", "a pkarr relay answered for itself")
    return _skipped("no HTTP server answered")


def udp_egress(found: Found) -> CheckVerdict:
    """Check that our datagrams leave this machine and its network."""
    now = found.now
    if now.interfaces or _is_on_loopback(now):
        return _udp_by_probes(found)
    if not now.is_listing_forbidden:
        return CheckVerdict("fail", "no network interface has an address", "offline")
    probed, cause = _udp_by_probes(found), "the system forbids AF_NETLINK, so our addresses are unknown"
    if _is_failing(probed):
        return CheckVerdict("fail", f"{probed.evidence}; also, {cause}", probed.advice_id)
    return CheckVerdict("warn", cause, "interfaces_forbidden")


def _udp_by_probes(found: Found) -> CheckVerdict:
    hosts = found.dht_hosts
    asked = [*hosts.v4, *hosts.v6] if hosts else []
    answers = sum(reach in (Reach.ANSWERED, Reach.ODD) for reach in hosts.each) if hosts else 0
    if answers:
        return CheckVerdict("ok", f"{answers} of {_count(len(hosts.each if hosts else ()), 'host')} answered")
    if Reach.REFUSED in asked and found.alive is not Reach.ANSWERED:
        return _skipped("our packets were rejected, by the hosts or by a firewall on the way")
    if refused := asked.count(Reach.FORBIDDEN):
        evidence = f"our own system refused to send to {refused} of {_count(len(asked), 'address', 'es')}"
        return CheckVerdict("fail", evidence, "udp_blocked_locally")
    if found.alive is Reach.FORBIDDEN:
        return CheckVerdict(
            "fail", "our own system refuses to send to connected peers", "udp_blocked_locally"
        )
    if found.alive is Reach.ANSWERED:
        return CheckVerdict("ok", "connected peers answer")
    if asked and all(reach is Reach.NO_ROUTE for reach in asked):
        if any(relay.reach in HEARD for relay in found.relays or ()):
            return CheckVerdict("fail", "there is a route only to a server or proxy", "udp_blocked")
        return CheckVerdict("fail", "there is no route to anybody", "offline")
    silent = asked.count(Reach.SILENT)
    if silent >= MIN_SILENT_HOSTS or (silent and found.alive is Reach.SILENT):
        evidence = f"nothing came back from {_count(silent, 'address', 'es')}"
        others = [relay.reach for relay in found.relays or ()]
        others += [found.resolver.reach] if found.resolver else []
        is_all = bool(others) and not any(reach in HEARD for reach in others)
        return CheckVerdict("fail", evidence, "no_internet" if is_all else "udp_blocked")
    return _skipped("nobody was asked who is sure to answer")


def clock_skew(found: Found) -> CheckVerdict:
    """Compare our clock with the times that servers and peers report.

    If only one peer disagrees, we just warn, because that peer's clock may be the wrong one.
    """
    by_servers, peers = _clock_by_servers(found), found.now.ahead_of_peers_s
    if _is_failing(by_servers) or not peers:
        return by_servers
    ahead = [skew_s for skew_s in peers if skew_s > MAX_PEER_SKEW_S]
    behind = [-skew_s for skew_s in peers if skew_s < -MAX_PEER_SKEW_S]
    way, skews = ("ahead of", ahead) if len(ahead) >= len(behind) else ("behind", behind)
    asked = _count(len(peers), "peer")
    if not skews:
        return CheckVerdict("ok", f"within {MAX_PEER_SKEW_S:.0f} s of the time reported by {asked}")
    skew_s = sorted(skews)[len(skews) // 2]
    evidence = f"{skew_s:.0f} s {way} the time reported by {len(skews)} of {asked}"
    if by_servers.status == "ok":
        evidence += f", but {by_servers.evidence}"
    evidence += _meeting_by_name(skew_s)
    if by_servers.status != "ok" and len(skews) > max(1, len(peers) / 2):
        return CheckVerdict("fail", evidence, "clock_wrong")
    return CheckVerdict("warn", evidence, "clocks_differ")


def _clock_by_servers(found: Found) -> CheckVerdict:
    if any(relay.certificate == "date" for relay in found.relays or ()):
        return CheckVerdict("fail", "the certificate of a server is not valid at this time", "clock_wrong")
    ahead = [relay.ahead_s for relay in found.relays or () if relay.ahead_s is not None]
    if not ahead or _is_failing(captive_portal(found)):
        hint = f"; members whose clocks differ by {ALWAYS_MEET_S / 3600:.0f} h may not meet by name"
        return _skipped("no server told its time" + (hint if _has_isolated_topic(found.now) else ""))
    skew_s = sorted(ahead)[len(ahead) // 2]
    if abs(skew_s) <= MAX_SKEW_S:
        return CheckVerdict("ok", f"within {MAX_SKEW_S:.0f} s of what servers say")
    way = "ahead of" if skew_s > 0 else "behind"
    evidence = f"{abs(skew_s):.0f} s {way} what servers say{_meeting_by_name(abs(skew_s))}"
    return CheckVerdict("fail", evidence, "clock_wrong")


def _meeting_by_name(skew_s: float) -> str:
    """Return a clause on what this skew does to the search for a topic's members in the DHT."""
    if skew_s >= NEVER_MEET_S:
        return "; with this difference, members cannot meet by name through the DHT"
    if skew_s >= ALWAYS_MEET_S:
        return "; with this difference, members meet by name through the DHT only at some hours"
    if skew_s > MAX_SKEW_S:
        return "; with this difference, members may not meet by name if they use only the scheme tracker"
    return ""


def dns_resolver(found: Found) -> CheckVerdict:
    """Check that the DNS servers answer."""
    names = found.dht_hosts.each if found.dht_hosts else ()
    is_answered = found.resolver is not None and found.resolver.reach is Reach.ANSWERED
    if names and all(reach is Reach.NO_NAME for reach in names):
        advice = "dns_blocks_names" if is_answered else "dns_dead"
        return CheckVerdict("fail", f"none of {_count(len(names), 'name')} resolves", advice)
    if found.resolver is None:
        return _skipped("DNS is switched off")
    if is_answered:
        return CheckVerdict("ok", "the DNS servers answer")
    if _is_failing(udp_egress(found)):
        return _skipped("no UDP")
    return CheckVerdict(
        "fail", f"no answer: {found.resolver.reason or found.resolver.reach.value}", "dns_dead"
    )


# --- Checks of this node's identity, storage and resources -----------------------------------------------


def identity_unique(found: Found) -> CheckVerdict:
    """Check whether two processes share an endpoint id, either ours or a peer's.

    We cannot detect a duplicate of our own id directly, so we rely on reports from peers.
    """
    now = found.now
    if now.copy_reports:
        evidence = f"{_count(now.copy_reports, 'peer')} reported a second process with our endpoint id"
        return CheckVerdict("warn", evidence, "identity_copied")
    if now.copied_peers:
        evidence = f"{_count(now.copied_peers, 'peer')} answered from two processes at once"
        return CheckVerdict("warn", evidence, "peer_identity_copied")
    if not now.ahead_of_peers_s:
        return _skipped("no peer is connected that could tell")
    return CheckVerdict("ok", "no peer has reported a copy")


def profile(found: Found) -> CheckVerdict:
    """Check that the node's data folder is writable and has enough free space."""
    if found.disk is None:
        return _skipped("nothing is to be kept")
    if found.disk.error:
        return CheckVerdict("fail", f"the disk refuses: {found.disk.error}", "disk_unwritable")
    free_mib = found.disk.free_bytes >> 20
    if found.disk.free_bytes < MIN_FREE_BYTES:
        return CheckVerdict("warn", f"only {free_mib} MiB are free", "disk_unwritable")
    return CheckVerdict("ok", "written and read again")


def limits(found: Found) -> CheckVerdict:
    """Fail if ``max_peers`` blocks connections that we need. Warn if the topic limit is reached."""
    now = found.now
    refused = [peer for peer in found.peers or () if peer.error == LimitReached.kind]
    used, most = now.limits["max_peers"]
    if refused or (used >= most and _has_isolated_topic(now)):
        return CheckVerdict(
            "fail", f"{used} of {most} peers are connected, others are wanted", "max_peers_reached"
        )
    used, most = now.limits["topics"]
    if used >= most:
        return CheckVerdict("warn", f"{used} of {most} topics are joined", "limit_reached")
    return CheckVerdict("ok", "there is room")


def port_conflict(found: Found) -> CheckVerdict:
    """Check whether another program uses one of our ports."""
    if found.now.is_multicast_port_taken:
        evidence = "another program keeps UDP port 5353 for itself"
        return CheckVerdict("warn", evidence, "multicast_port_taken")
    return CheckVerdict("ok", f"{_count(len(found.now.bound), 'UDP port')} bound")


def messages(found: Found) -> CheckVerdict:
    """Warn if the application publishes messages too fast or reads its events too slowly."""
    component = found.now.components.messages
    if component.last_error == RateLimited.kind:
        return CheckVerdict("warn", component.detail, "publishes_too_fast")
    if component.last_error == LimitReached.kind:
        return CheckVerdict("warn", component.detail, "host_reads_slowly")
    if found.now.silence_s is None:
        return CheckVerdict("ok", "none was received yet")
    return CheckVerdict("ok", f"the last one came {found.now.silence_s:.0f} s ago")


# --- Checks of peers and joined topics -------------------------------------------------------------------


def peer_version(found: Found) -> CheckVerdict:
    """Check that peers speak our protocol (ALPN)."""
    if not found.peers:
        return _skipped("nobody was dialled")
    others = sum(peer.has_other_alpn for peer in found.peers)
    if others:
        return CheckVerdict("fail", f"{_count(others, 'peer')} without our protocol", "peer_other_protocol")
    return CheckVerdict("ok", "no other protocol was seen")


def bootstrap_each(found: Found) -> CheckVerdict:
    """Check that we can reach the bootstrap peers and the peers that the application supplied."""
    if not found.peers:
        return _skipped("none is named")
    for cause, reason in ((udp_egress, "no UDP"), (relay_each, "no relay")):
        if _is_failing(cause(found)):
            return _skipped(reason)
    # Ignore dials that failed with LimitReached, because the `limits` check reports those failures.
    known = {LimitReached.kind}
    # If macOS denies local network access, dials fail with Offline. Ignore those errors, because the
    # `local.multicast` check reports their cause.
    if found.now.is_local_network_forbidden:
        known.add(Offline.kind)
    failures = [peer.error for peer in found.peers if peer.error and not peer.has_other_alpn]
    failures = [kind for kind in failures if kind not in known]
    reached = sum(peer.error is None for peer in found.peers)
    evidence = f"{reached} of {_count(len(found.peers), 'peer')} connected"
    if not failures:
        return CheckVerdict("ok" if reached else "skipped", evidence)
    advice = next((advice for kind, advice in _PEER_ADVICE.items() if kind in failures), "peer_offline")
    if advice in ("peer_offline", "peer_unknown_place") and any(one.has_foreign_relay for one in found.peers):
        advice = "foreign_relay"
    kinds = ", ".join(dict.fromkeys(failures))
    return CheckVerdict("warn" if reached else "fail", f"{evidence}; {kinds}", advice)


# Maps a dial error kind to the id of the advice to show. The first matching entry wins, so specific errors
# are listed first.
_PEER_ADVICE = {
    IdentityMismatch.kind: "peer_wrong_identity",
    Refused.kind: "peer_refused",
    DialTimeout.kind: "peer_offline",
    NoAddresses.kind: "peer_unknown_place",
}


def peer_direct(found: Found) -> CheckVerdict:
    """Check that the peers which the host has connected to are willing to leave the relay."""
    if count := found.now.declining_peers:
        return CheckVerdict("warn", f"no direct path is sought by {_count(count, 'peer')}", "peer_declines")
    return CheckVerdict("ok", "no named peer declines") if found.now.connected else _skipped("no peer")


def topic_same_id(found: Found) -> CheckVerdict:
    """List the ids of our topics, so that users can check that their peers joined the same ids."""
    topics = found.now.topics
    if not topics:
        return _skipped("no topic is joined")
    shown = [f"{topic.name or 'topic'!r} is {topic.topic_id.hex()}" for topic in topics[:MAX_TOPICS_SHOWN]]
    if len(topics) > MAX_TOPICS_SHOWN:
        shown.append(f"and {len(topics) - MAX_TOPICS_SHOWN} more")
    evidence = "; ".join(shown)
    is_met = any(peer.error is None for peer in found.peers or ())
    if is_met and _has_isolated_topic(found.now) and not _is_failing(udp_egress(found)):
        return CheckVerdict("warn", evidence, "compare_topic_ids")
    return CheckVerdict("ok", evidence)


def bootstrap_configured(found: Found) -> CheckVerdict:
    """Check that there are bootstrap peers if a topic needs them."""
    count = len(found.now.config.bootstrap_peers)
    if count or found.peers:
        return CheckVerdict("ok", f"{_count(count, 'peer')} in the configuration")
    has_pkarr = found.now.meets_at_pkarr and (
        not found.relays or any(relay.reach is Reach.ANSWERED for relay in found.relays)
    )
    if _has_relay(found.now) and _lacks_dht(found) and not has_pkarr:
        return CheckVerdict("warn", "none, and the DHT cannot be used here", "use_invitation")
    if _has_isolated_topic(found.now):
        return CheckVerdict("warn", "none, and a topic has found nobody", "no_bootstrap")
    return CheckVerdict("ok", "none is needed")


# --- Checks of peer discovery and relays -----------------------------------------------------------------


def dht_enabled(found: Found) -> CheckVerdict:
    """Check that the DHT is enabled."""
    if found.now.config.relay.mode == "only":
        return _skipped("relay mode `only` does not use it")
    if found.now.config.enable_dht:
        return CheckVerdict("ok", "switched on")
    if found.now.connected and not _has_isolated_topic(found.now):
        return CheckVerdict("ok", "switched off; peers are found without it")
    return CheckVerdict("warn", "switched off", "dht_off")


def dht_bootstrap(found: Found) -> CheckVerdict:
    """Check how many of the DHT bootstrap nodes respond."""
    hosts = found.dht_hosts
    if not hosts or not hosts.each:
        return _skipped("there is no host to ask")
    for cause, reason in ((udp_egress, "no UDP"), (dns_resolver, "no DNS")):
        if _is_failing(cause(found)):
            return _skipped(reason)
    answers = hosts.each.count(Reach.ANSWERED)
    evidence = f"{answers} of {_count(len(hosts.each), 'host')} answered"
    if answers:
        return CheckVerdict("ok", evidence)
    if _is_failing(captive_portal(found)):
        return _skipped("no internet")
    if found.now.dht_good_nodes:
        return CheckVerdict(
            "warn", f"{evidence}, {found.now.dht_good_nodes} other nodes are known", "dht_hosts_dead"
        )
    return CheckVerdict("fail", evidence, "dht_hosts_dead")


def dht_own_record(found: Found) -> CheckVerdict:
    """Check that our published address record can be read back from the DHT."""
    record = found.own_record
    if record is None or not record.is_published:
        return _skipped("nothing is published there yet")
    if record.is_found:
        return CheckVerdict("ok", "found where others look for it")
    if any(_is_failing(cause(found)) for cause in (udp_egress, dht_bootstrap)):
        return _skipped("no DHT")
    return CheckVerdict("warn", f"not found: {record.error or 'nobody has it'}", "dht_record_missing")


def dns_own_record(found: Found) -> CheckVerdict:
    """Check that our published address record can be resolved through DNS."""
    if found.resolver is None or found.resolver.reach is not Reach.ANSWERED:
        return _skipped("no DNS")
    if found.resolver.has_record:
        return CheckVerdict("ok", "visible")
    return _skipped("not visible: no relay that gives records out by DNS has ours")


def pkarr_relays(found: Found) -> CheckVerdict:
    """Check that the pkarr relays work."""
    if not found.relays:
        return _skipped("none is configured")
    answers = sum(relay.reach is Reach.ANSWERED for relay in found.relays)
    evidence = f"{answers} of {_count(len(found.relays), 'relay')} answered"
    if answers:
        return CheckVerdict("ok", evidence)
    if obstacle := next((relay.obstacle for relay in found.relays if relay.obstacle), None):
        return _obstructed("fail", evidence, obstacle, found.now)
    if _is_failing(captive_portal(found)) or udp_egress(found).advice_id in ("offline", "no_internet"):
        return _skipped("no internet")
    is_nameless = best([relay.reach for relay in found.relays]) is Reach.NO_NAME
    if is_nameless and _is_failing(dns_resolver(found)):
        return _skipped("no DNS")
    return CheckVerdict("fail", evidence, "pkarr_dead")


def relay_each(found: Found) -> CheckVerdict:
    """Check that each configured iroh relay accepts us; peers without a direct path need a relay."""
    if not found.carriers:
        return _skipped("none is configured")
    served = sum(one.reach is Reach.ANSWERED for one in found.carriers)
    evidence = f"{served} of {_count(len(found.carriers), 'relay')} ready"
    if served == len(found.carriers):
        if found.now.unusable_proxies:
            return _obstructed("warn", evidence, Obstacle.PROXY_UNUSABLE, found.now)
        return CheckVerdict("ok", evidence)
    is_needed = found.now.config.relay.mode == "only" or _is_failing(udp_egress(found))
    status: Status = "fail" if is_needed and not served else "warn"
    if obstacle := next((one.obstacle for one in found.carriers if one.obstacle), None):
        return _obstructed(status, evidence, obstacle, found.now)
    if found.now.unusable_proxies:  # Without its proxy, an office looks like a network without internet.
        return _obstructed(status, evidence, Obstacle.PROXY_UNUSABLE, found.now)
    if _is_failing(captive_portal(found)) or udp_egress(found).advice_id in ("offline", "no_internet"):
        return _skipped("no internet")
    if refusals := sum(one.is_refusal for one in found.carriers):
        evidence = f"{evidence}, {refusals} full or closed to us"
    return CheckVerdict(status, evidence, "relay_refuses" if refusals else "relay_dead")


def local_multicast(found: Found) -> CheckVerdict:
    """Check that we receive our own multicast on the local network."""
    component = found.now.components.local
    if found.now.is_local_network_forbidden:
        return CheckVerdict("fail", "macOS lets nothing out to the local network", "local_network_forbidden")
    if component.state in ("disabled", "idle") or found.now.is_multicast_port_taken:
        return _skipped(component.detail)
    if component.state in ("degraded", "failed"):
        return CheckVerdict("warn", component.detail, "multicast_dead")
    return CheckVerdict("ok", component.detail)


# --- Checks of whether peers can reach this node ---------------------------------------------------------


def nat_type(found: Found) -> CheckVerdict:
    """Check for a symmetric NAT, which shows a different external port to each remote host."""
    now = found.now
    if now.has_public_address:
        return CheckVerdict("ok", "none: this machine has a public address")
    if now.is_port_mapped:
        return CheckVerdict("ok", "the router lets others in at a port of its own")
    if not now.public:
        return _skipped("nobody has told how they see us")
    if None in now.public.values():
        return CheckVerdict("warn", "others see us at a different port each", "nat_symmetric")
    return CheckVerdict("ok", "others see us at the same port")


def ipv6(found: Found) -> CheckVerdict:
    """Check that IPv6 works if it is available."""
    asked = found.dht_hosts.v6 if found.dht_hosts else ()
    if not asked or all(reach is Reach.NO_ROUTE for reach in asked):
        return _skipped("there is none, or nobody to ask")
    if any(reach in HEARD for reach in asked):
        return CheckVerdict("ok", "hosts answer by it")
    has_v4 = found.dht_hosts is not None and any(reach in HEARD for reach in found.dht_hosts.v4)
    if has_v4 and len(asked) >= MIN_SILENT_HOSTS:
        return CheckVerdict("warn", f"{_count(len(asked), 'host')} silent that answer by IPv4", "ipv6_broken")
    return _skipped("not enough hosts to tell")


def udp_inbound(found: Found) -> CheckVerdict:
    """Check whether unsolicited UDP reaches us. Any inbound connection or DHT query proves that it does."""
    now = found.now
    if now.inbound:
        return CheckVerdict("ok", f"{_count(now.inbound, 'peer')} dialled us")
    if now.dht_requests_served:
        return CheckVerdict("ok", "nodes of the DHT ask us")
    return _skipped("nobody has tried yet")


class Check(Struct, frozen=True):
    """A diagnostic check. It runs as soon as all the probes listed in ``needs`` have finished."""

    id: CheckId
    judge: Callable[[Found], CheckVerdict]
    needs: frozenset[str] = frozenset()


def _check(id_: CheckId, judge: Callable[[Found], CheckVerdict], *needs: str) -> Check:
    return Check(id_, judge, frozenset(needs))


_UDP = ("dht_hosts", "peers", "resolver", "relays")  # The `udp_egress` check needs these probes.

# Results of equal status are reported in this order, so root causes are listed before their symptoms.
CHECKS: tuple[Check, ...] = (
    _check("captive_portal", captive_portal, "relays"),
    _check("udp.egress", udp_egress, *_UDP),
    _check("clock.skew", clock_skew, "relays", "peers", "topics"),
    _check("identity.unique", identity_unique, "peers", "topics"),
    _check("dns.resolver", dns_resolver, *_UDP),
    _check("profile", profile, "disk"),
    _check("limits", limits, "peers", "topics"),
    _check("peer.version", peer_version, "peers"),
    _check("bootstrap.each", bootstrap_each, *_UDP, "carriers"),
    _check("dht.enabled", dht_enabled, "topics"),
    _check("dht.bootstrap", dht_bootstrap, *_UDP),
    _check("pkarr.relays", pkarr_relays, *_UDP),
    _check("relay.each", relay_each, *_UDP, "carriers"),
    _check("topic.same_id", topic_same_id, *_UDP, "topics"),
    _check("port.conflict", port_conflict, "local"),
    _check("messages", messages),
    _check("bootstrap.configured", bootstrap_configured, *_UDP, "carriers", "topics"),
    _check("local.multicast", local_multicast, "local"),
    _check("dht.own_record", dht_own_record, *_UDP, "own_record"),
    _check("dns.own_record", dns_own_record, "resolver"),
    _check("nat.type", nat_type, "dht_hosts"),
    _check("peer.direct", peer_direct, "peers"),
    _check("ipv6", ipv6, "dht_hosts"),
    _check("udp.inbound", udp_inbound),
)

_WEIGHT: dict[Status, int] = {"fail": 0, "warn": 1, "ok": 2, "skipped": 3}
_ORDER = {check.id: index for index, check in enumerate(CHECKS)}


def by_cause(results: Sequence[tuple[CheckId, CheckVerdict]]) -> list[tuple[CheckId, CheckVerdict]]:
    """Sort results by status (fail, warn, ok, skipped), then in ``CHECKS`` order (root causes first)."""
    return sorted(results, key=lambda result: (_WEIGHT[result[1].status], _ORDER[result[0]]))


def _skipped(why: str) -> CheckVerdict:
    return CheckVerdict("skipped", why)


def _is_failing(verdict: CheckVerdict) -> bool:
    return verdict.status == "fail"


def _obstructed(status: Status, evidence: str, obstacle: Obstacle, now: Snapshot) -> CheckVerdict:
    names = f" ({', '.join(now.unusable_proxies)})" if obstacle is Obstacle.PROXY_UNUSABLE else ""
    return CheckVerdict(status, f"{evidence}; {obstacle}{names}", obstacle.name.lower())


def _has_relay(now: Snapshot) -> bool:
    return now.components.relay.state == "ok"


def _lacks_dht(found: Found) -> bool:
    if found.now.config.relay.mode == "only":
        return True
    hosts = found.dht_hosts.each if found.dht_hosts else ()
    is_unheard = bool(hosts) and Reach.ANSWERED not in hosts and not found.now.dht_good_nodes
    return is_unheard or _is_failing(udp_egress(found))


def _has_isolated_topic(now: Snapshot) -> bool:
    """Return whether any topic is isolated, meaning it has no neighbours after its first join attempt."""
    return any(topic.state is TopicState.ISOLATED for topic in now.topics)


def _is_on_loopback(now: Snapshot) -> bool:
    return all(ipaddress.ip_address(address.host).is_loopback for address in now.bound)


def _count(number: int, noun: str, plural: str = "s") -> str:
    return f"{number} {noun}{'' if number == 1 else plural}"
