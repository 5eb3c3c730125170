"""Helpers for sending direct messages, which have their own QUIC stream on a gossip connection."""

from __future__ import annotations

import anyio

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.topics.direct_stream import DIRECT_STREAM
from kukuri_sidecar.node.topics.gossip_link import GossipLink
from kukuri_sidecar.node.topics.topic import MAX_PAYLOAD_BYTES
from kukuri_sidecar.wire.direct import DirectFrame, DirectMessage, encode_direct
from kukuri_sidecar.wire.gossip_messages import LENGTH_BYTES, max_content_bytes


def max_payload_bytes(config: Config) -> int:
    """Return the payload limit for direct messages, which is derived from the gossip message size limit."""
    return min(max_content_bytes(config.gossip.max_message_bytes), MAX_PAYLOAD_BYTES)


def write(link: GossipLink, frame: DirectFrame) -> bool:
    """Send a frame; return False if the connection is closed or its send queue is full.

    Direct messages share the send queue with gossip payloads.
    """
    if link.connection.is_closed:
        return False
    now, body = anyio.current_time(), encode_direct(frame)
    link.flush(now)  # Flush pending gossip first, so that only ``frame`` can increase ``link.dropped`` below.
    dropped, is_payload = link.dropped, isinstance(frame, DirectMessage)
    data = len(body).to_bytes(LENGTH_BYTES) + body
    link.queue(DIRECT_STREAM, data, is_payload=is_payload, passed_on=None, is_last=False, receipts=())
    link.flush(now)
    return link.dropped == dropped
