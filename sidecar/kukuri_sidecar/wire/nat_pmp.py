"""Codec for NAT-PMP (RFC 6886 section 3), the predecessor of PCP that many routers still use."""

from __future__ import annotations

import ipaddress
import struct
from dataclasses import dataclass

from kukuri_sidecar.errors import DecodeError

VERSION = 0
ADDRESS_REQUEST = bytes([VERSION, 0])

_ADDRESS, _MAP_UDP, _IS_RESPONSE = 0, 1, 0x80
# Mapping request fields: version, opcode, reserved, internal port, external port, lifetime.
_REQUEST = struct.Struct("!BBHHHI")
# Response header fields: version, opcode, result code, epoch.
_HEAD = struct.Struct("!BBHI")
# Mapping response fields after the header: internal port, external port, lifetime.
_MAPPED = struct.Struct("!HHI")


@dataclass(frozen=True, slots=True)
class Refusal:
    """The router refused the request. ``result`` is the result code (RFC 6886 section 3.5)."""

    result: int


@dataclass(frozen=True, slots=True)
class ExternalAddress:
    """A NAT-PMP response with the router's public IP address. ``host`` is None if the router has none."""

    host: str | None


@dataclass(frozen=True, slots=True)
class NatPmpMapping:
    """The router forwards UDP from ``external_port`` to ``internal_port``."""

    internal_port: int
    external_port: int
    lifetime_s: int


Response = Refusal | ExternalAddress | NatPmpMapping


def encode_request(port: int, lifetime_s: int, wanted_port: int) -> bytes:
    """Encode a request to map the router's UDP port ``wanted_port`` to our ``port``.

    To delete the mapping, pass 0 for ``lifetime_s`` and ``wanted_port`` (RFC 6886 section 3.4).
    """
    return _REQUEST.pack(VERSION, _MAP_UDP, 0, port, wanted_port, lifetime_s)


def decode_response(data: bytes) -> Response:
    """Parse a NAT-PMP response. Raises DecodeError("nat-pmp") if it is malformed."""
    if len(data) < _HEAD.size:
        raise DecodeError("nat-pmp", len(data), "size")
    version, opcode, result, _ = _HEAD.unpack_from(data)
    if version != VERSION or not opcode & _IS_RESPONSE:
        raise DecodeError("nat-pmp", 0, "no answer")
    if result:
        return Refusal(result)
    body = data[_HEAD.size :]
    if opcode == _ADDRESS | _IS_RESPONSE and len(body) == 4:
        host = ipaddress.IPv4Address(body)
        return ExternalAddress(str(host) if int(host) else None)
    if opcode == _MAP_UDP | _IS_RESPONSE and len(body) == _MAPPED.size:
        return NatPmpMapping(*_MAPPED.unpack(body))
    raise DecodeError("nat-pmp", 1, "opcode or size")


def announced_epoch_s(data: bytes) -> int | None:
    """Return the seconds since the router reset its port mappings (its "epoch").

    Returns None unless ``data`` is an address announcement (RFC 6886 section 3.2.1).
    """
    if len(data) != _HEAD.size + 4:
        return None
    version, opcode, result, epoch_s = _HEAD.unpack_from(data)
    return int(epoch_s) if (version, opcode, result) == (VERSION, _ADDRESS | _IS_RESPONSE, 0) else None
