"""Compact peer and node info (BEP 5 "Contact Encoding", BEP 32): address bytes, then the port, big-endian.

A peer takes 6 bytes on IPv4 and 18 on IPv6; a node has its 20-byte id in front. Port 0 is decoded as it is,
although it cannot be dialled.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import DHT_ID_BYTES, DhtNodeId

PEER_BYTES = 6
PEER6_BYTES = 18
NODE_BYTES = DHT_ID_BYTES + PEER_BYTES
NODE6_BYTES = DHT_ID_BYTES + PEER6_BYTES

_PORT_BYTES = 2


class NodeInfo(NamedTuple):
    """The id and address of a DHT node. They are unverified if they come from another node's response."""

    node_id: DhtNodeId
    addr: SocketAddr


def encode_peer(addr: SocketAddr) -> bytes:
    """Return ``addr`` in compact form: 6 bytes for IPv4, 18 for IPv6."""
    host, port = addr
    # Parsing IPv4 by hand is three times as fast as ``ipaddress``, and this runs eight times per DHT
    # response.
    packed = addr.packed if ":" in host else bytes(map(int, host.split(".")))
    return packed + port.to_bytes(_PORT_BYTES, "big")


def decode_peer(data: bytes) -> SocketAddr:
    """Parse a compact address of 6 bytes (IPv4) or 18 bytes (IPv6). Raises DecodeError("compact")."""
    if len(data) != PEER_BYTES and len(data) != PEER6_BYTES:
        raise DecodeError("compact", len(data), f"{PEER_BYTES} or {PEER6_BYTES} bytes expected")
    return SocketAddr.from_packed(data[:-_PORT_BYTES], int.from_bytes(data[-_PORT_BYTES:], "big"))


def encode_nodes(nodes: Iterable[NodeInfo]) -> bytes:
    """Return ``nodes`` concatenated. All must be of one address family."""
    return b"".join(node_id + encode_peer(addr) for node_id, addr in nodes)


def decode_nodes(data: bytes, size: int) -> tuple[NodeInfo, ...]:
    """Parse a list of DHT nodes in compact form. Raises DecodeError if the last entry is truncated.

    ``size`` is the length of one entry: ``NODE_BYTES`` for IPv4, or ``NODE6_BYTES`` for IPv6.
    """
    if len(data) % size:
        raise DecodeError("compact", len(data) - len(data) % size, f"no multiple of {size} bytes")
    return tuple(
        NodeInfo(DhtNodeId(data[at : at + DHT_ID_BYTES]), decode_peer(data[at + DHT_ID_BYTES : at + size]))
        for at in range(0, len(data), size)
    )
