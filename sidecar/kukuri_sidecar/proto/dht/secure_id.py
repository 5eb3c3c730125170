"""Node ids that are bound to IP addresses (BEP 42).

An id starts with 21 bits of ``hash(address, r)``, where ``r`` is a random number from 0 to 7. One address
thus has only 8 possible prefixes, so an attacker cannot place nodes next to a chosen target.

We prefer nodes that follow this rule, but we serve the others too.
"""

from __future__ import annotations

import ipaddress

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.dht.distance import ID_BITS, node_id_of
from kukuri_sidecar.proto.dht.subnets import is_local
from kukuri_sidecar.wire.ids import DhtNodeId

BOUND_BITS = 21

_MASK_V4 = 0x030F3FFF
# BEP 42 applies this mask to the first 8 bytes of an IPv6 address.
_MASK_V6 = 0x0103070F1F3F7FFF
_CASTAGNOLI = 0x82F63B78  # the CRC-32C polynomial, bits reversed


def _table() -> tuple[int, ...]:
    entries = []
    for entry in range(256):
        for _ in range(8):
            entry = entry >> 1 ^ (_CASTAGNOLI if entry & 1 else 0)
        entries.append(entry)
    return tuple(entries)


_TABLE = _table()


def crc32c(data: bytes) -> int:
    """Return the CRC-32C (Castagnoli) of ``data``, as in RFC 3720."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ _TABLE[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def is_secure(node_id: DhtNodeId, host: str) -> bool:
    """Return whether BEP 42 allows ``node_id`` at ``host``. Local addresses allow any id."""
    prefix = int.from_bytes(node_id[:3], "big") >> 24 - BOUND_BITS
    return is_local(host) or prefix == _bound_prefix(host, node_id[-1])


def make_node_id(host: str | None, rng: Rng) -> DhtNodeId:
    """Return a random id, which complies with BEP 42 if a public ``host`` is given."""
    key = rng.getrandbits(ID_BITS)
    if host is not None and not is_local(host):
        free = ID_BITS - BOUND_BITS
        key = _bound_prefix(host, key & 0xFF) << free | key & (1 << free) - 1
    return node_id_of(key)


def _bound_prefix(host: str, last_byte: int) -> int:
    if ":" in host:
        packed, mask = ipaddress.IPv6Address(host).packed[:8], _MASK_V6
    else:
        packed, mask = bytes(map(int, host.split("."))), _MASK_V4
    size = len(packed)
    masked = int.from_bytes(packed, "big") & mask | (last_byte & 7) << 8 * size - 3
    return crc32c(masked.to_bytes(size, "big")) >> 32 - BOUND_BITS
