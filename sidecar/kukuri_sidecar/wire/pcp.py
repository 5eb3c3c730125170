"""Codec for the PCP MAP opcode, which asks a router to forward a UDP port (RFC 6887 sections 7 and 11)."""

from __future__ import annotations

import ipaddress
import struct
from dataclasses import dataclass

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.addr import SocketAddr

VERSION = 2
NONCE_BYTES = 12
MAX_BYTES = 1_100  # maximum size of a PCP message (RFC 6887 section 7)
ANNOUNCE, MAP = 0, 1
UDP = 17

_IS_RESPONSE = 0x80
# Request header fields: version, opcode, reserved, lifetime, client address.
_REQUEST = struct.Struct("!BBHI16s")
# Response header fields: version, opcode, reserved, result code, lifetime, epoch, reserved.
_RESPONSE = struct.Struct("!BBBBII12s")
# MAP payload fields: nonce, protocol, internal port, external port, external address.
_MAP = struct.Struct("!12sB3xHH16s")


@dataclass(frozen=True, slots=True)
class PcpMapping:
    """A PCP MAP response.

    A non-zero ``result`` is an error code (RFC 6887 section 7.4), and makes the other fields meaningless.
    """

    result: int
    lifetime_s: int
    nonce: bytes
    internal_port: int
    external: SocketAddr | None  # None if the router has no public address


def encode_request(own_host: str, port: int, nonce: bytes, lifetime_s: int, wanted: SocketAddr) -> bytes:
    """Encode a PCP request to map the external UDP address ``wanted`` to our ``port``.

    A zero host or port in ``wanted`` leaves that choice to the router. ``own_host`` is the request's IPv4
    source address. A lifetime of 0 deletes the mapping.
    """
    header = _REQUEST.pack(VERSION, MAP, 0, lifetime_s, _packed(own_host))
    return header + _MAP.pack(nonce, UDP, port, wanted.port, _packed(wanted.host))


def decode_response(data: bytes) -> PcpMapping:
    """Parse a PCP MAP response, ignoring any trailing options. Raises DecodeError("pcp")."""
    if len(data) < _RESPONSE.size + _MAP.size or len(data) > MAX_BYTES or len(data) % 4:
        raise DecodeError("pcp", len(data), "size")
    version, opcode, _, result, lifetime_s, _, _ = _RESPONSE.unpack_from(data)
    if version != VERSION:
        raise DecodeError("pcp", 0, "version")
    if opcode != MAP | _IS_RESPONSE:
        raise DecodeError("pcp", 1, "no answer to a MAP")
    nonce, protocol, internal_port, port, packed = _MAP.unpack_from(data, _RESPONSE.size)
    if protocol != UDP:
        raise DecodeError("pcp", _RESPONSE.size + NONCE_BYTES, "protocol")
    host = ipaddress.IPv6Address(packed).ipv4_mapped
    external = SocketAddr(str(host), port) if host and int(host) and port else None
    return PcpMapping(result, lifetime_s, nonce, internal_port, external)


def announced_epoch_s(data: bytes) -> int | None:
    """Return the seconds since the router reset its port mappings (its "epoch").

    Returns None unless ``data`` is a PCP ANNOUNCE (RFC 6887 section 14.1).
    """
    if len(data) < _RESPONSE.size:
        return None
    version, opcode, _, result, _, epoch_s, _ = _RESPONSE.unpack_from(data)
    return int(epoch_s) if (version, opcode, result) == (VERSION, ANNOUNCE | _IS_RESPONSE, 0) else None


def _packed(host: str) -> bytes:
    """Return an IPv4 address as an IPv4-mapped IPv6 address, which PCP requires (RFC 6887 section 5)."""
    return bytes(10) + b"\xff\xff" + ipaddress.IPv4Address(host).packed
