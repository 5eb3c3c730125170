"""Helpers for sending direct messages, which have their own QUIC stream on a gossip connection."""

from __future__ import annotations

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.direct.header import DIRECT_STREAM
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.topics.topic import MAX_PAYLOAD_BYTES
from kukuri_sidecar.wire.direct import DirectFrame, DirectMessage, encode_direct
from kukuri_sidecar.wire.gossip_messages import max_content_bytes


def max_payload_bytes(config: Config) -> int:
    """Return the payload limit for direct messages, which is derived from the gossip message size limit."""
    return min(max_content_bytes(config.gossip.max_message_bytes), MAX_PAYLOAD_BYTES)


def write(link: Link, frame: DirectFrame) -> bool:
    """Send a frame; return False if the connection is closed or its send queue is full.

    Direct messages share the send queue with gossip payloads.
    """
    return link.write(DIRECT_STREAM, encode_direct(frame), is_payload=isinstance(frame, DirectMessage))
