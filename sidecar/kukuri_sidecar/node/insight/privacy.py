"""Privacy report: what we disclose, to whom and for how long, as stated by the services that do it."""

from __future__ import annotations

from dataclasses import dataclass

from kukuri_sidecar.net.relay_paths import RelayPaths
from kukuri_sidecar.node.config.fields import Scheme
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.discovery import Discovery
from kukuri_sidecar.node.discovery.publisher import Published
from kukuri_sidecar.node.reachability.port_mapping import PortMapping
from kukuri_sidecar.node.rendezvous.rendezvous import OBSERVABLE, Rendezvous
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.wire.ids import TopicId

PEERS_SEE = "peers that we connect to see our endpoint id and IP address"
RELAYED_PEERS_SEE = "peers that we connect to see our endpoint id and our relay, not our IP address"
MEMBERS_SEE = "members of our topics learn our endpoint id and our addresses, and tell other members"
RELAYED_MEMBERS_SEE = "members of our topics learn our endpoint id and our relay, and tell other members"


@dataclass(frozen=True, slots=True)
class Privacy:
    """``topics`` lists all joined topics, each with the rendezvous schemes that it uses at present."""

    published: tuple[Published, ...]
    observable: tuple[str, ...]
    topics: tuple[tuple[TopicId, tuple[Scheme, ...]], ...]


def describe(
    discovery: Discovery,
    dht: Dht | None,
    relays: RelayPaths,
    mapping: PortMapping,
    rendezvous: Rendezvous,
    topics: Topics,
    *,
    is_hidden: bool,
) -> Privacy:
    """Combine the disclosures of all services. ``is_hidden``: we are in relay-only mode."""
    published, seen = discovery.disclosed()
    schemes = rendezvous.disclosed()
    joined = [topic.topic_id for topic in topics.list(None)]
    in_use = dict.fromkeys(scheme for topic_id in joined for scheme in schemes.get(topic_id, ()))
    observable = [RELAYED_PEERS_SEE if is_hidden else PEERS_SEE]
    if joined:
        observable.append(RELAYED_MEMBERS_SEE if is_hidden else MEMBERS_SEE)
    observable += [f"{url} sees our IP address and whom we reach through it" for url in relays.urls]
    observable += mapping.observable
    if dht:
        observable += dht.observable
    return Privacy(
        published=tuple(published),
        observable=(*observable, *seen, *(OBSERVABLE[scheme] for scheme in in_use)),
        topics=tuple((topic_id, schemes.get(topic_id, ())) for topic_id in joined),
    )
