"""The conclusions that the checks draw from evidence.

`tests/e2e/test_diagnostics.py` collects real evidence.
"""

from __future__ import annotations

from typing import Any, get_args

import pytest
from msgspec.structs import replace

from kukuri_sidecar import common_types
from kukuri_sidecar.assembly.diagnostics.advice import ADVICE
from kukuri_sidecar.assembly.diagnostics.checks import (
    ALWAYS_MEET_S,
    CHECKS,
    MAX_PEER_SKEW_S,
    MAX_SKEW_S,
    MIN_FREE_BYTES,
    NEVER_MEET_S,
    by_cause,
    clock_skew,
)
from kukuri_sidecar.assembly.diagnostics.findings import (
    BootstrapPeer,
    Carrier,
    DhtHosts,
    Disk,
    Found,
    OwnRecord,
    Reach,
    Relay,
    Resolver,
    Snapshot,
)
from kukuri_sidecar.figures import Component, Components
from kukuri_sidecar.net.obstacles import Obstacle
from kukuri_sidecar.node.config.fields import Config, RelayConfig
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.info import TopicStatus
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.rendezvous_key import EPOCH_S, epochs_at

FINE = Component(state="ok", since_ms=0, detail="fine", last_error=None)
GOOD, SILENT = Reach.ANSWERED, Reach.SILENT
ALONE = TopicStatus(
    topic_id=TopicId(bytes(32)),
    name="Demo",
    state=TopicState.ISOLATED,
    mode=Mode.AUTO,
    path=None,
    neighbors=(),
    known_peers=0,
    missing_bootstrap=(),
    remember=False,
    max_payload_bytes=4057,
    join_attempts=1,
    next_attempt_at_ms=None,
    last_received_ms=None,
    messages_in=0,
    messages_out=0,
    invalid=0,
    last_error=None,
    access="public",
    roles=(),
)
NOW = Snapshot(
    config=Config(),
    components=Components(**dict.fromkeys(Components.__struct_fields__, FINE)),
    topics=(replace(ALONE, state=TopicState.JOINED),),
    connected=2,
    inbound=1,
    dht_requests_served=0,
    dht_good_nodes=20,
    public={False: 4433},
    has_public_address=False,
    interfaces=1,
    bound=(SocketAddr("0.0.0.0", 4433),),
    limits={"max_peers": (2, 50), "topics": (1, 64)},
)


def hosts(*v4: Reach, v6: tuple[Reach, ...] = ()) -> DhtHosts:
    return DhtHosts(v4, v6, v4)


def found(now: dict[str, Any] | None = None, **changes: Any) -> Found:
    """Return the evidence of a healthy node with some changes."""
    healthy: dict[str, Any] = {
        "dht_hosts": hosts(GOOD, GOOD, GOOD),
        "resolver": Resolver(GOOD),
        "relays": (Relay(GOOD, 0.5),),
        "carriers": (Carrier(GOOD),),
        "peers": (BootstrapPeer(None),),
        "own_record": OwnRecord(is_published=True, is_found=True),
        "disk": Disk(None, 1 << 30),
        "alive": GOOD,
    }
    return Found(replace(NOW, **(now or {})), **{**healthy, **changes})


def claims(evidence: Found) -> list[str]:
    """Return the advice ids, the most likely cause first."""
    results = by_cause([(check.id, check.judge(evidence)) for check in CHECKS])
    return [str(verdict.advice_id) for _, verdict in results if verdict.status in ("warn", "fail")]


def component(name: str, **fields: Any) -> dict[str, Any]:
    parts = {one: getattr(NOW.components, one) for one in Components.__struct_fields__}
    return {
        "components": Components(**{**parts, name: Component(**{"since_ms": 0, "detail": "x", **fields})})
    }


DEAD = hosts(SILENT, SILENT, SILENT)
OFF = Config(enable_dht=False)
ONLY = Config(relay=RelayConfig(mode="only"))

CASES: list[tuple[Found, list[str]]] = [
    (found(), []),
    (Found(NOW), []),  # no probe succeeded, so no conclusion is possible
    (found({"interfaces": 0}, dht_hosts=hosts(), alive=None), ["offline"]),
    (found({"interfaces": 0, "is_listing_forbidden": True}), ["interfaces_forbidden"]),
    (
        found({"interfaces": 0, "is_listing_forbidden": True}, dht_hosts=hosts(Reach.NO_ROUTE), alive=None),
        ["udp_blocked"],  # the sandbox does not hide a worse fault
    ),
    (found(dht_hosts=hosts(Reach.NO_ROUTE), alive=None, relays=(Relay(SILENT),)), ["offline"]),
    (found(dht_hosts=hosts(Reach.NO_ROUTE), alive=None), ["udp_blocked"]),  # a proxy is the only way out
    (found(dht_hosts=DEAD, alive=None, peers=()), ["udp_blocked", "use_invitation"]),
    (found({"config": ONLY}, dht_hosts=None, peers=()), ["use_invitation"]),
    (found({"config": ONLY, "meets_at_pkarr": True}, dht_hosts=None, peers=()), []),
    *((found(carriers=(Carrier(SILENT, obstacle=one),)), [one.name.lower()]) for one in Obstacle),
    (found(relays=(Relay(SILENT, obstacle=Obstacle.PROXY_LOGIN),)), ["proxy_login"]),
    (found({"unusable_proxies": ("ALL_PROXY",)}), ["proxy_unusable"]),
    (found({"unusable_proxies": ("ALL_PROXY",)}, carriers=(Carrier(SILENT),)), ["proxy_unusable"]),
    (found(dht_hosts=hosts(Reach.FORBIDDEN, Reach.FORBIDDEN), alive=None), ["udp_blocked_locally"]),
    (found(dht_hosts=hosts(), alive=Reach.FORBIDDEN), ["udp_blocked_locally"]),
    (found(dht_hosts=hosts(SILENT, SILENT), alive=None), ["udp_blocked"]),
    (found(dht_hosts=hosts(SILENT), alive=None), ["dht_hosts_dead"]),  # one host may be dead, but hardly both
    (found(dht_hosts=DEAD, alive=SILENT), ["udp_blocked"]),
    (found(dht_hosts=DEAD, alive=GOOD), ["dht_hosts_dead"]),  # UDP works, but the hosts are dead
    (found({"dht_good_nodes": 0}, dht_hosts=hosts(Reach.REFUSED)), ["dht_hosts_dead"]),
    (
        found(dht_hosts=DEAD, alive=None, resolver=Resolver(SILENT), relays=(Relay(SILENT),)),
        ["no_internet"],
    ),
    (found(resolver=Resolver(SILENT)), ["dns_dead"]),
    (found(dht_hosts=DhtHosts((), (), (Reach.NO_NAME,)), resolver=Resolver(SILENT)), ["dns_dead"]),
    (found(dht_hosts=DhtHosts((), (), (Reach.NO_NAME,))), ["dns_blocks_names"]),
    (found(relays=(Relay(Reach.ODD, is_portal=True),)), ["captive_portal"]),
    (found(relays=(Relay(Reach.ODD, certificate="untrusted"),)), ["captive_portal"]),
    (found(relays=(Relay(Reach.ODD, certificate="date"),)), ["clock_wrong", "pkarr_dead"]),
    (found(relays=(Relay(GOOD, MAX_SKEW_S),)), []),
    (found(relays=(Relay(GOOD, MAX_SKEW_S + 0.1),)), ["clock_wrong"]),
    (found(relays=(Relay(GOOD, -MAX_SKEW_S - 0.1),)), ["clock_wrong"]),
    (found({"ahead_of_peers_s": (MAX_PEER_SKEW_S, -MAX_PEER_SKEW_S)}, relays=()), []),
    (found({"ahead_of_peers_s": (MAX_PEER_SKEW_S + 0.1,)}, relays=()), ["clocks_differ"]),
    (found({"ahead_of_peers_s": (-100, -100, 0)}, relays=()), ["clock_wrong"]),
    (found({"ahead_of_peers_s": (100, 100, 0, 0)}, relays=()), ["clocks_differ"]),
    (found({"ahead_of_peers_s": (100, -100)}, relays=()), ["clocks_differ"]),
    (found({"ahead_of_peers_s": (100, 100)}), ["clocks_differ"]),  # the servers agree with our clock
    (found({"copy_reports": 1}), ["identity_copied"]),
    (found({"declining_peers": 1}), ["peer_declines"]),
    (found({"copied_peers": 1}), ["peer_identity_copied"]),
    (found(relays=(Relay(SILENT), Relay(GOOD))), []),  # one working relay is enough
    (found(relays=(Relay(SILENT),)), ["pkarr_dead"]),
    (found(carriers=()), []),
    (found(carriers=(Carrier(GOOD), Carrier(SILENT))), ["relay_dead"]),
    (found(carriers=(Carrier(SILENT), Carrier(Reach.REFUSED, is_refusal=True))), ["relay_refuses"]),
    (found({"config": ONLY}, carriers=(Carrier(SILENT),), peers=(BootstrapPeer("offline"),)), ["relay_dead"]),
    (found(disk=Disk("No space left on device", 0)), ["disk_unwritable"]),
    (found(disk=Disk(None, MIN_FREE_BYTES)), []),
    (found(disk=Disk(None, MIN_FREE_BYTES - 1)), ["disk_unwritable"]),
    (found(peers=(BootstrapPeer("dial_timeout"),)), ["peer_offline"]),
    (
        found(peers=(BootstrapPeer("dial_timeout"), BootstrapPeer("identity_mismatch"))),
        ["peer_wrong_identity"],
    ),
    (found(peers=(BootstrapPeer("refused"),)), ["peer_refused"]),
    (found(peers=(BootstrapPeer("no_addresses"),)), ["peer_unknown_place"]),
    (found(peers=(BootstrapPeer("no_addresses", has_foreign_relay=True),)), ["foreign_relay"]),
    (found(peers=(BootstrapPeer("handshake_failed", has_other_alpn=True),)), ["peer_other_protocol"]),
    (found(peers=(BootstrapPeer("limit_reached"),)), ["max_peers_reached"]),
    (found({"limits": {"max_peers": (50, 50), "topics": (1, 64)}}), []),  # full, but every peer is connected
    (found({"limits": {"max_peers": (2, 50), "topics": (63, 64)}}), []),
    (found({"limits": {"max_peers": (2, 50), "topics": (64, 64)}}), ["limit_reached"]),
    (found({"topics": (ALONE,)}), ["compare_topic_ids"]),
    (found({"topics": (ALONE,), "connected": 0}, peers=()), ["no_bootstrap"]),
    (found({"config": OFF}, dht_hosts=None), []),  # peers were found without it
    (found({"config": OFF, "connected": 0, "topics": ()}, dht_hosts=None), ["dht_off"]),
    (found({"is_multicast_port_taken": True}), ["multicast_port_taken"]),
    (found(component("local", state="degraded", last_error=None)), ["multicast_dead"]),
    (found({"is_local_network_forbidden": True}), ["local_network_forbidden"]),
    (
        found({"is_local_network_forbidden": True}, peers=(BootstrapPeer("offline"),)),
        ["local_network_forbidden"],  # not the peer's fault: it is on that network
    ),
    (
        found({"is_local_network_forbidden": True}, peers=(BootstrapPeer("dial_timeout"),)),
        ["peer_offline", "local_network_forbidden"],
    ),
    (found(peers=(BootstrapPeer("offline"),)), ["peer_offline"]),
    (found(component("messages", state="degraded", last_error="limit_reached")), ["host_reads_slowly"]),
    (found(component("messages", state="degraded", last_error="rate_limited")), ["publishes_too_fast"]),
    (found({"public": {False: None}}), ["nat_symmetric"]),
    (found({"public": {False: None}, "is_port_mapped": True}), []),
    (found(dht_hosts=hosts(GOOD, GOOD, v6=(SILENT, SILENT))), ["ipv6_broken"]),
    (found(dht_hosts=hosts(GOOD, GOOD, v6=(SILENT,))), []),
    (found(own_record=OwnRecord(is_published=True)), ["dht_record_missing"]),
]


@pytest.mark.parametrize(("evidence", "wanted"), CASES)
def test_the_causes_in_order_and_nothing_else(evidence: Found, wanted: list[str]) -> None:
    assert claims(evidence) == wanted


def test_every_advice_is_given_by_some_case() -> None:
    """Each advice comes from a case above, or from the command line when the node could not start."""
    given = {advice for _, wanted in CASES for advice in wanted}
    assert given | {
        "port_taken",
        "profile_in_use",
        "profile_locked",
        "profile_too_new",
        "identity_corrupt",
    } == set(ADVICE)


def test_the_contract_names_the_same_checks() -> None:
    assert [check.id for check in CHECKS] == [*get_args(common_types.CheckId)]


@pytest.mark.parametrize(
    ("skew_s", "ending"),
    [
        (MAX_SKEW_S, "1 peer"),
        (MAX_SKEW_S + 1, "the scheme tracker"),
        (ALWAYS_MEET_S - 1, "the scheme tracker"),
        (-ALWAYS_MEET_S, "only at some hours"),
        (NEVER_MEET_S - 2, "only at some hours"),
        (NEVER_MEET_S, "cannot meet by name through the DHT"),
    ],
)
def test_the_clock_check_says_whether_members_meet_by_name(skew_s: float, ending: str) -> None:
    assert clock_skew(found({"ahead_of_peers_s": (skew_s,)}, relays=())).evidence.endswith(ending)
    shared = {bool({*epochs_at(at)} & {*epochs_at(at + abs(skew_s))}) for at in range(EPOCH_S, 2 * EPOCH_S)}
    assert shared == ({False} if "cannot" in ending else {True, False} if "hours" in ending else {True})
