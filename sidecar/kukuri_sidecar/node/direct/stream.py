"""Sends the frames of direct messages, which have their own QUIC stream on a gossip connection."""

from __future__ import annotations

from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.wire.direct import DirectFrame, DirectMessage, encode_direct
from kukuri_sidecar.wire.ids import TopicId


def write(link: Link, header: TopicId, frame: DirectFrame) -> bool:
    """Send a frame; return False if the connection is closed or its send queue is full.

    Direct messages share the send queue with gossip payloads.
    """
    return link.write(header, encode_direct(frame), is_payload=isinstance(frame, DirectMessage))
