"""Parses the peer strings that users enter: endpoint ids, ``<id>@host:port`` and iroh tickets.

Each DecodeError names the invalid part: ``endpoint_id``, ``address`` or ``ticket``. The RPC error
``invalid_peer`` reports that name in its ``segment`` field. Ids are checked only for syntax; use
``keys.is_valid_endpoint_id`` to validate the public key.
"""

from __future__ import annotations

from kukuri_sidecar.errors import DecodeError, LocalProtocolError
from kukuri_sidecar.wire.addr import EndpointAddr, HostPort, PeerHint, SocketAddr, is_relay_url
from kukuri_sidecar.wire.base_n import decode_base32, encode_base32
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId
from kukuri_sidecar.wire.postcard import (
    encode_bytes,
    encode_socket_addr,
    encode_varint,
    read_exact,
    read_socket_addr,
    read_str,
    read_tag,
    read_varint,
)

TICKET_PREFIX = "endpoint"
# Limit on a ticket's length, enough for 300 addresses. Two relays and 20 addresses take 800 characters.
MAX_TICKET_CHARS = 4_096

# This version tag starts a ticket's payload. iroh-tickets 1.0.0 defines no other version (src/endpoint.rs).
_VARIANT_1 = b"\x00"
# The variant tags of iroh-base's TransportAddr enum. A ticket lists its addresses in this order.
_RELAY, _IP, _CUSTOM = range(3)
_HEX_CHARS = 2 * ID_BYTES
# Every ticket has one of these prefixes. We use them to avoid mistaking a truncated ticket for a 52-character
# base32 id.
_TICKET_STARTS = tuple(f"{TICKET_PREFIX}a{char}" for char in "abcd")


def parse_endpoint_id(text: str) -> EndpointId:
    """Parse an endpoint id. Raises DecodeError("endpoint_id") if it is malformed.

    As in iroh, an id is either 64 lower-case hex digits or 52 case-insensitive base32 characters.
    """
    if len(text) == _HEX_CHARS:
        return EndpointId.from_hex(text)
    if len(text) != len(encode_base32(bytes(ID_BYTES))):
        reason = f"64 hex digits or 52 base32 characters expected, {len(text)} given: copy all of it"
        raise DecodeError("endpoint_id", len(text), reason)
    try:
        return EndpointId(decode_base32(text))
    except DecodeError as error:
        raise error.named("endpoint_id") from None


def parse_peer(text: str) -> PeerHint:
    """Parse ``<id>``, ``<id>@host:port`` (IPv6 in brackets, names allowed) or an iroh ticket.

    Raises DecodeError("endpoint_id" | "address" | "ticket"). Addresses with port 0 in a ticket are left out.
    """
    has_id_length = len(text) == len(encode_base32(bytes(ID_BYTES)))
    if text.startswith(_TICKET_STARTS if has_id_length else TICKET_PREFIX):
        if sum(map(text.count, _TICKET_STARTS)) > 1:
            raise DecodeError("ticket", 0, "several tickets in one text: give each one separately")
        addr = decode_ticket(text)
        hosts = tuple(HostPort(direct.host, direct.port) for direct in addr.direct if direct.port)
        return PeerHint(addr.endpoint_id, hosts, addr.relay_urls)
    id_text, at, address = text.partition("@")
    if not at and ":" in text:
        raise DecodeError("endpoint_id", 0, "a ticket, an id or <id>@host:port expected")
    endpoint_id = parse_endpoint_id(id_text)
    return PeerHint(endpoint_id, (HostPort.parse(address),) if at else ())


def encode_ticket(addr: EndpointAddr) -> str:
    """Return the iroh ticket of ``addr``. Its addresses are sorted and deduplicated, as in iroh.

    Raises LocalProtocolError if a relay URL fails ``is_relay_url`` or the ticket exceeds 4,096 characters.
    """
    relays = sorted(set(addr.relay_urls))
    if not all(map(is_relay_url, relays)):
        raise LocalProtocolError(f"no relay URLs: {relays}")
    direct = sorted(set(addr.direct), key=lambda addr: addr.wire_order)
    entries = [bytes((_RELAY,)) + encode_bytes(url.encode("ascii")) for url in relays]
    entries += [bytes((_IP,)) + encode_socket_addr(addr) for addr in direct]
    raw = _VARIANT_1 + addr.endpoint_id + encode_varint(len(entries)) + b"".join(entries)
    text = TICKET_PREFIX + encode_base32(raw)
    if len(text) > MAX_TICKET_CHARS:
        raise LocalProtocolError(f"{len(entries)} addresses do not fit a ticket")
    return text


def decode_ticket(text: str) -> EndpointAddr:
    """Parse an iroh ticket: the prefix ``endpoint`` and case-insensitive base32.

    As in iroh, trailing bytes are ignored, and addresses may be unsorted or repeated. Unusable relay URLs are
    skipped. Raises DecodeError("ticket").

    Parsing stops at the first custom transport address, because its encoding changed between iroh 1.0.3 and
    1.2 (iroh #4465). iroh sorts those addresses last, so no IP address or relay is lost.
    """
    if len(text) > MAX_TICKET_CHARS:
        raise DecodeError("ticket", MAX_TICKET_CHARS, f"more than {MAX_TICKET_CHARS} characters")
    if not text.startswith(TICKET_PREFIX):
        raise DecodeError("ticket", 0, f"{TICKET_PREFIX!r} expected")
    try:
        return _decode_addr(decode_base32(text.removeprefix(TICKET_PREFIX)))
    except DecodeError as error:
        reason = f"cut short or altered ({error.reason}): copy all of it"
        raise DecodeError("ticket", error.offset, reason) from None


def _decode_addr(raw: bytes) -> EndpointAddr:
    _, offset = read_tag(raw, 0, 1)
    id_bytes, offset = read_exact(raw, offset, ID_BYTES)
    count, offset = read_varint(raw, offset)
    direct: dict[SocketAddr, None] = {}
    relay_urls: dict[str, None] = {}
    # ``count`` needs no limit: each entry consumes input, so a forged count fails at the end of the data.
    for _ in range(count):
        kind, offset = read_tag(raw, offset, 3)
        if kind == _IP:
            addr, offset = read_socket_addr(raw, offset)
            direct[addr] = None
        elif kind == _RELAY:
            url, offset = read_str(raw, offset)
            if is_relay_url(url):
                relay_urls[url] = None
        elif kind == _CUSTOM:
            break
    return EndpointAddr(EndpointId(id_bytes), tuple(direct), tuple(relay_urls))
