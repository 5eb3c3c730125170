"""The list from which a connected sidecar can tell the topics that we have in common, and no others."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence

from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.rendezvous_key import key_material

TAGS_STREAM = TopicId(b"kukuri-sidecar/topics/1".ljust(32, b"\0"))
PREFIX = b"\x01\x03\x00\xe1ST"  # An empty IHave, which other programs ignore, and our magic.
SALT_BYTES, TAG_BYTES = 16, 8
PADDED_TO = 32  # The list has a multiple of this many tags, so that its length says little.
LISTED_TOPICS = 480  # This many tags fit into a frame of the default size.
FRAME_BYTES = 4_096
_TAGS_AT = len(PREFIX) + SALT_BYTES

Topic = tuple[TopicId, bytes | None]
"""A topic's id and its rendezvous secret."""


def encode_tags(
    topics: Sequence[Topic], sender: EndpointId, receiver: EndpointId, random_bytes: Callable[[int], bytes]
) -> bytes:
    """Return the frame that lists the last ``LISTED_TOPICS`` of ``topics``."""
    salt = random_bytes(SALT_BYTES)
    tags = [_tag(topic, salt, sender, receiver) for topic in topics[-LISTED_TOPICS:]]
    padding = random_bytes(-len(tags) % PADDED_TO * TAG_BYTES)
    tags += [padding[at : at + TAG_BYTES] for at in range(0, len(padding), TAG_BYTES)]
    return PREFIX + salt + b"".join(sorted(tags))


def lists(body: bytes, topic: Topic, sender: EndpointId, receiver: EndpointId) -> bool:
    """Return whether a received frame lists the topic."""
    return body.startswith(PREFIX) and _tag(topic, body[len(PREFIX) : _TAGS_AT], sender, receiver) in body


def _tag(topic: Topic, salt: bytes, sender: EndpointId, receiver: EndpointId) -> bytes:
    data = b"kukuri-sidecar/topic-tag/1\x00" + salt + sender + receiver + key_material(*topic, 0)
    return hashlib.sha256(data).digest()[:TAG_BYTES]
