"""Identity rotation: the state that a node hands over to its successor with another key.

Other peers see one endpoint leave and an unknown one join.
"""

from __future__ import annotations

import os
from dataclasses import replace

from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.startup import StartupState
from kukuri_sidecar.node.storage.memory import held_bans
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.wire.ids import DHT_ID_BYTES, DhtNodeId
from kukuri_sidecar.wire.keys import SecretKey


def begin_anew(
    ours: StartupState, secret: SecretKey, topics: Topics, peers: PeerPool, dht: Dht
) -> StartupState:
    """Return the successor's startup state; call this before the node leaves its topics.

    Pass the result to ``hand_over`` after the node has left.
    """
    remembered = topics.remembered(all_of_them=True)
    kept = {topic.topic_id for topic in topics.remembered()}
    return replace(
        ours,
        secret=secret,
        opened=replace(ours.opened, identity="ephemeral" if ours.profile is None else "created"),
        topics=remembered,
        transient_topics=frozenset(topic.topic_id for topic in remembered) - kept,
        wanted=peers.wanted_by_host,
        kept=tuple(peers.kept),
        dht={  # the same DHT nodes with a new own id: other nodes could recognise the old one
            is_v6: replace(one, node_id=DhtNodeId(os.urandom(DHT_ID_BYTES)))
            for is_v6, one in dht.saved().items()
        },
    )


def hand_over(heirs: StartupState, peers: PeerPool) -> StartupState:
    """Return the startup state with everything learned about other peers up to the shutdown."""
    book, freshness = AddressBook(), Freshness(wall_ms)
    book.adopt(heirs.book)
    freshness.restore(heirs.freshness.newest().items())
    bans = held_bans(peers.reputation, wall_ms)
    return replace(heirs, book=book, freshness=freshness, opinions=peers.opinions.all(), bans=bans)
