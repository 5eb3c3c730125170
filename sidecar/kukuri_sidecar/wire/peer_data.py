"""Codec for peer data, the opaque field in gossip messages that carries a peer's addresses.

The encoding is iroh-gossip's ``AddrInfo`` in postcard (src/net.rs:903-934). iroh-gossip forwards any trailing
bytes without reading them, so we append our extensions there.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError, LocalProtocolError
from kukuri_sidecar.wire.addr import SocketAddr, is_relay_url
from kukuri_sidecar.wire.postcard import (
    encode_option_bytes,
    encode_socket_addr,
    encode_varint,
    read_option,
    read_socket_addr,
    read_str,
    read_varint,
)

# Other nodes forward our addresses in Shuffle messages, which describe up to 8 peers. These limits keep a
# Shuffle below 4,096 bytes. An iroh-gossip node that tries to send a larger one stops sending altogether.
MAX_OWN_ADDRESSES = 8
MAX_OWN_BYTES = 256
MAX_EXTENSION_BYTES = 32
MAX_KEPT_ADDRESSES = 32  # limit on the addresses kept per peer; a machine with many interfaces has about 20


class PeerData(NamedTuple):
    """The addresses that a peer claims to have. They are unverified."""

    relay_url: str | None = None
    addresses: tuple[SocketAddr, ...] = ()
    extension: bytes = b""


def encode_peer_data(relay_url: str | None, addrs: Iterable[SocketAddr], extension: bytes = b"") -> bytes:
    """Encode our addresses for the peer data field of gossip messages: at most 8 addresses and 256 bytes.

    Space goes first to ``extension`` (opaque trailing bytes), then to the relay URL, then to ``addrs`` in
    order. Raises LocalProtocolError if ``extension`` exceeds 32 bytes.
    """
    if len(extension) > MAX_EXTENSION_BYTES:
        raise LocalProtocolError(f"extension of {len(extension)} bytes")
    room = MAX_OWN_BYTES - len(extension) - 1  # one byte holds the number of addresses
    relay = encode_option_bytes(None if relay_url is None else relay_url.encode("ascii"))
    if len(relay) > room:
        relay = encode_option_bytes(None)
    room -= len(relay)
    chosen: dict[SocketAddr, bytes] = {}
    for addr in addrs:
        encoded = encode_socket_addr(addr)
        if addr not in chosen and len(encoded) <= room:
            chosen[addr] = encoded
            room -= len(encoded)
        if len(chosen) == MAX_OWN_ADDRESSES:
            break
    in_order = [chosen[addr] for addr in sorted(chosen, key=lambda addr: addr.wire_order)]
    return relay + encode_varint(len(in_order)) + b"".join(in_order) + extension


def decode_peer_data(data: bytes) -> PeerData:
    """Parse a peer's encoded addresses; empty input is valid. Raises DecodeError("peer_data").

    Only the first 32 addresses are kept. An unusable relay URL becomes None.
    """
    if not data:
        return PeerData()
    try:
        return _decode(data)
    except DecodeError as error:
        raise error.named("peer_data") from None


def _decode(data: bytes) -> PeerData:
    relay_url, offset = read_option(data, 0, read_str)
    if relay_url is not None and not is_relay_url(relay_url):
        relay_url = None
    count, offset = read_varint(data, offset)
    addresses: dict[SocketAddr, None] = {}
    # ``count`` needs no limit: each entry consumes input, so a forged count fails at the end of the data.
    for _ in range(count):
        addr, offset = read_socket_addr(data, offset)
        if len(addresses) < MAX_KEPT_ADDRESSES:
            addresses[addr] = None
    return PeerData(relay_url, tuple(addresses), data[offset:])
