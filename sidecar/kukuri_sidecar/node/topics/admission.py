"""The rule by which every protocol of a topic lets a peer in. Each has its own form of the proof."""

from __future__ import annotations

from hmac import compare_digest

from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.wire.ids import EndpointId


def is_entitled(topic: Topic, peer: EndpointId, *, with_keepers: bool = False) -> bool:
    """Return whether we and a peer that has the key are both members.

    ``with_keepers`` is for sealed data, where either side may be a keeper.
    """
    if with_keepers:
        return topic.access.lets_in(peer)
    return topic.access.name != "keeper" and topic.access.lets_in(peer, to_read=True)


def admits(
    topic: Topic, peer: EndpointId, proof: bytes, expected: bytes | None, *, with_keepers: bool = False
) -> bool:
    """Return whether a peer proves the key and ``is_entitled``. A removed member still has that key."""
    has_key = expected is not None and compare_digest(proof, expected)
    return has_key and is_entitled(topic, peer, with_keepers=with_keepers)
