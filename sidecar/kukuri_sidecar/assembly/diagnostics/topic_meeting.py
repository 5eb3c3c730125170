"""Finds why a topic has no neighbour, from its searches, dials to its members and the network checks."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

import anyio
from msgspec import Struct
from msgspec.structs import replace

from kukuri_sidecar.assembly.diagnostics.advice import ADVICE
from kukuri_sidecar.assembly.diagnostics.findings import BootstrapPeer
from kukuri_sidecar.assembly.diagnostics.probes import SETTLE_S
from kukuri_sidecar.assembly.diagnostics.topic_advice import (
    ALONE_IN_GROUP,
    SILENT_ADDRESS,
    Finding,
    finding,
    not_in_group,
    outside_room,
)
from kukuri_sidecar.assembly.insight.insight import NodeView
from kukuri_sidecar.errors import IdentityMismatch, LimitReached, PeerBlocked, Refused
from kukuri_sidecar.events import DiagnosticsResultEvent
from kukuri_sidecar.net.interfaces import local_addresses
from kukuri_sidecar.node.peers.bootstrap import bootstrap_peers
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.wire.ids import EndpointId

# The checks that each way of meeting depends on.
_DHT = ("udp.egress", "dht.bootstrap")
_NEEDS = {"announce": _DHT, "tracker": _DHT, "pkarr": ("captive_portal", "pkarr.relays")}
# These checks matter even if a way of meeting works.
_BARS_MEETING = {"clock.skew", "limits"}
_BARS_CONNECTING = {*_BARS_MEETING, "relay.each"}
_DIAL_CODES = {
    PeerBlocked.kind: "peer_blocked",
    IdentityMismatch.kind: "peer_wrong_identity",
    Refused.kind: "peer_refused",
    LimitReached.kind: "max_peers_reached",
    None: "peer_not_in_room",
}
_RELAY_WORKS = (
    "Ask a member to open the app. If it is open, ask for a new ticket or invitation: this device's relay "
    "works, but the member may use another one, or none."
)


class Search(Struct, frozen=True):
    """What one way of meeting has done for a topic since it was joined."""

    way: str
    lookups: int
    found: int
    announced: bool
    is_delayed: bool = False
    is_resting: bool = False


def searches_of(node: NodeView, topic: Topic) -> list[Search]:
    """Return the ways of meeting that are in use."""
    resting = {"announce"} if node.rendezvous.is_resting(topic.topic_id) else set()
    searches = [
        Search(
            way,
            one.lookups,
            one.candidates,
            bool(one.announces) and not (way in resting and node.rendezvous.only_listens(topic.topic_id)),
            is_resting=way in resting,
        )
        for way, one in node.rendezvous.tried(topic.topic_id).items()
        if _NEEDS.get(way) is not _DHT or node.dht.has_contacts or one.announces
    ]
    if (pkarr := node.rendezvous.pkarr) and pkarr.serves(topic.topic_id):
        relays = pkarr.progress(topic.topic_id).values()
        reads, others = sum(one.reads for one in relays), sum(one.others for one in relays)
        is_listed = any(one.is_listed for one in relays)
        is_delayed = not is_listed and any(one.waits_to_write for one in relays)
        searches.append(Search("pkarr", reads, others, is_listed, is_delayed))
    local, nearby = node.discovery.local_network, node.rendezvous.nearby(topic.topic_id)
    if local and nearby is not None and local.facts().links:
        searches.append(Search("local", 1, nearby, bool(local.facts().heard)))
    return searches


def of_advice(advice_id: str) -> Finding:
    """Return a check's advice as a finding: its first sentence says what is wrong."""
    message, _, remedy = ADVICE[advice_id].partition(". ")
    return Finding(advice_id, f"{message}.", remedy)


def meeting_findings(
    node: NodeView,
    topic: Topic,
    checks: Sequence[DiagnosticsResultEvent],
    dials: Mapping[EndpointId, BootstrapPeer],
) -> Iterator[Finding]:
    """Yield the likeliest first. A fault of the network leads only if nothing gets past it."""
    searches, settings = searches_of(node, topic), topic.settings
    failed = {one.id for one in checks if one.status == "fail"}
    is_findable = any(
        one.announced and one.way != "local" and failed.isdisjoint(_NEEDS.get(one.way, ()))
        for one in searches
    )
    answered = {peer: code for peer, one in dials.items() if (code := _dial_code(one))}
    leading = set() if answered else failed
    outsiders = _outsiders(node, topic, answered)
    answered = {peer: code for peer, code in answered.items() if peer not in outsiders}
    sought = [peer for peer in dials if peer not in outsiders]
    # Anybody can announce an address in the DHT, and monitors do, so that is no sign of a member.
    is_sought = bool(sought) or any(one.found for one in searches if one.way != "announce")
    if is_findable:
        leading &= _BARS_CONNECTING if is_sought else _BARS_MEETING
    elif not answered:  # Only the local network is left, which we cannot search without our addresses.
        leading = leading | {one.id for one in checks if one.advice_id == "interfaces_forbidden"}

    if not topic.keys and settings.name and node.topics.traces.has_private(settings.name):
        yield finding("password_left_out")
    if not answered and node.peers.narrow_paths.is_found():
        yield finding("mtu_too_small")
    yield from (of_advice(one.advice_id) for one in checks if one.advice_id and one.id in leading)
    is_port_taken = _is_port_taken(node, topic)
    port_leads = is_port_taken and not (is_findable or answered)
    if port_leads:
        yield of_advice("multicast_port_taken")
    if not (searches or topic.join.candidates):
        if not is_port_taken:
            yield finding("no_way_to_meet")
        return
    yield from (finding(code, [peer]) for peer, code in answered.items() if code != "peer_not_in_room")
    if not topic.access.is_admitted:
        yield finding("request_unsent" if topic.applicant else "awaiting_admission")
    elif anyio.current_time() < topic.opened_at + SETTLE_S:
        yield finding("searching")
    elif others := [peer for peer, code in answered.items() if code == "peer_not_in_room"]:
        yield not_in_group(others) if topic.access.has_persons else finding("peer_not_in_room", others)
    if not is_findable and any(one.is_delayed for one in searches):
        yield finding("listing_delayed")
    is_shared = _is_address_shared(node, topic)
    # Any other way would get past the router, so with one the address is more likely our own of earlier.
    is_router_likely = is_shared and all(one.way == "announce" for one in searches)
    if is_router_likely:
        yield finding("shared_address")
    if is_sought and not answered:
        yield _unreachable(node, finding("members_unreachable", sought))
    yield from _knock_findings(node, topic)
    if outsiders and not is_findable:
        yield outside_room(outsiders)
    if topic.access.is_admitted and topic.access.has_persons:
        yield ALONE_IN_GROUP
    elif topic.access.is_admitted and (searches or not outsiders):
        yield finding("alone", kind="private room" if topic.keys else "public room, which has no password")
    if outsiders and is_findable:
        yield outside_room(outsiders)
    if is_shared and not is_router_likely:
        yield finding("shared_address")
    if not (is_sought or is_shared) and any(one.found for one in searches):
        yield _unreachable(node, SILENT_ADDRESS)
    yield from (of_advice(one.advice_id) for one in checks if one.advice_id and one.id not in leading)
    if is_port_taken and not port_leads:
        yield of_advice("multicast_port_taken")


def _is_port_taken(node: NodeView, topic: Topic) -> bool:
    """Return whether another program hinders the topic's search of the local network."""
    local = node.discovery.local_network
    return local is not None and local.is_port_taken and node.rendezvous.nearby(topic.topic_id) is not None


def _knock_findings(node: NodeView, topic: Topic) -> Iterator[Finding]:
    if not topic.access.has_persons:
        return
    if node.knocks.health().box == "spoiled":
        yield finding("box_spoiled", whose="this device's")
    if frozen := [*filter(topic.join.has_candidate, node.knocks.frozen())]:
        yield finding("box_spoiled", frozen, whose="a member's")
    if knocked_at := [*filter(topic.join.has_candidate, node.knocks.knocked_at())]:
        yield finding("knocking", knocked_at)


def _unreachable(node: NodeView, found: Finding) -> Finding:
    """Leave the advice to check `relay.urls` to a node that has no working relay."""
    return replace(found, remedy=_RELAY_WORKS) if node.home.facts().home else found


def _outsiders(node: NodeView, topic: Topic, answered: Mapping[EndpointId, str]) -> list[EndpointId]:
    """Return the peers that answer, and were asked only because every topic asks the configured ones."""
    return [
        peer
        for peer in (hint.endpoint_id for hint in bootstrap_peers(node.context.config))
        if answered.get(peer) == "peer_not_in_room"
        and peer not in topic.bootstrap
        and peer not in topic.roles
    ]


def _is_address_shared(node: NodeView, topic: Topic) -> bool:
    """Return whether a silent address of the topic is our router's, and we have no relay to get past it."""
    silent = node.rendezvous.silent_addresses(topic.topic_id)
    if not silent or node.home.url:
        return False
    if node.dht.voted:  # This omits a router that changes ports, whose other ports are our own announcements.
        seen = list(node.dht.public_addresses)
    else:  # The DHT is too small for a vote, but most routers keep our port.
        seen = [one for one in silent if one.port == node.local.port()]
    outer, own = {one.host for one in seen} - set(local_addresses()), {*seen, *node.local.addresses()}
    return any(one.host in outer and one not in own for one in silent)


def _dial_code(dial: BootstrapPeer) -> str | None:
    return "peer_other_protocol" if dial.has_other_alpn else _DIAL_CODES.get(dial.error)
