"""The privacy report, which lists what each service reveals about us, to whom and for how long."""

from __future__ import annotations

from msgspec import Struct

from kukuri_sidecar.assembly.insight.insight import NodeView
from kukuri_sidecar.node.config.fields import Scheme
from kukuri_sidecar.node.discovery.publisher import SinkDisclosure
from kukuri_sidecar.wire.ids import TopicId

PEERS_SEE = "peers that we connect to see our endpoint id and IP address"
KNOWN_PEERS_SEE = (
    "peers that we connect to see our endpoint id; our IP address only if they share a topic with us, were "
    "named by the host, use a ticket or a listener for everybody, or call that address, as from our record"
)
RELAYED_PEERS_SEE = "peers that we connect to see our endpoint id and our relay, not our IP address"
OWN_RELAY_SEES = (
    "peers that we connect to see our endpoint id and our relay; as `relay.allow_foreign` is on, a peer who "
    "names a relay of their own also sees our IP address there"
)
SIDECARS_SEE = "sidecars among them also see our clock and whether we have restarted"
MEMBERS_SEE = "members of our topics learn our endpoint id and our addresses, and tell other members"
RELAYED_MEMBERS_SEE = "members of our topics learn our endpoint id and our relay, and tell other members"


class Privacy(Struct, frozen=True):
    """The privacy report. ``topics`` lists each joined topic with the methods used to find its members."""

    published: tuple[SinkDisclosure, ...]
    observable: tuple[str, ...]
    topics: tuple[tuple[TopicId, tuple[Scheme, ...]], ...]
    at_pkarr: frozenset[TopicId]


def describe(node: NodeView) -> Privacy:
    """Build the privacy report from what each service says it reveals about us."""
    published, _ = node.discovery.disclosed()
    schemes = node.rendezvous.disclosed()
    joined = [topic.topic_id for topic in node.topics.list(None)]
    config = node.context.config
    is_hidden = config.relay.mode == "only"
    peers_see = KNOWN_PEERS_SEE if node.peers.exposure.hides else PEERS_SEE
    observable = [RELAYED_PEERS_SEE if is_hidden else peers_see]
    if is_hidden and config.relay.allow_foreign and not config.net.proxy_url:
        observable = [OWN_RELAY_SEES]
    if config.gossip.announce_capabilities:
        observable[0] += f"; {SIDECARS_SEE}"
    if joined:
        observable.append(RELAYED_MEMBERS_SEE if is_hidden else MEMBERS_SEE)
    for service in node.context.services:
        observable += service.observable()
    return Privacy(
        published=(*published, *node.discovery.outdated(node.context.wall_ms())),
        observable=tuple(observable),
        topics=tuple((topic_id, schemes.get(topic_id, ())) for topic_id in joined),
        at_pkarr=frozenset(filter(pkarr.serves, joined) if (pkarr := node.rendezvous.pkarr) else ()),
    )
