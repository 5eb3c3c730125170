"""Requests and tickets of iroh-blobs 0.104 (docs/wire/blobs.md)."""

from __future__ import annotations

from itertools import accumulate, pairwise
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.addr import EndpointAddr, is_relay_url
from kukuri_sidecar.wire.base_n import decode_base32, encode_base32
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, EndpointId
from kukuri_sidecar.wire.postcard import (
    U64_BITS,
    encode_option_bytes,
    encode_socket_addr,
    encode_varint,
    read_exact,
    read_option,
    read_seq,
    read_socket_addr,
    read_str,
    read_tag,
    read_varint,
)
from kukuri_sidecar.wire.ticket import MAX_TICKET_CHARS

MAX_REQUEST_BYTES = 16_384  # Enough for thousands of ranges.
TICKET_PREFIX = "blob"
# The codes with which a provider resets a stream. The last is ours, and only sidecars get it.
FORBIDDEN, BUSY, UNAVAILABLE, CHANGED = 1, 2, 3, 0x4B01

_GET = _VERSION = _RAW = b"\x00"
_SOCKET_ADDR_BYTES = 6  # at least


class Get(NamedTuple):
    """A request for the chunks that ``edges`` selects. Rust ignores the ``proof`` that may follow it."""

    hash: BlobHash
    edges: tuple[int, ...]
    proof: bytes = b""


def encode_get(get: Get) -> bytes:
    """Return the request, which must select something."""
    widths = [encode_varint(end - start) for start, end in pairwise((0, *get.edges))]
    spec = encode_varint(len(widths)) + b"".join(widths)
    return _GET + get.hash + b"\x02\x00" + spec + b"\x01\x00" + get.proof


def decode_get(data: bytes) -> Get:
    """Parse a request. Raises DecodeError unless it is a Get of a single blob."""
    try:
        _, offset = read_tag(data, 0, 1)
        raw_hash, offset = read_exact(data, offset, ID_BYTES)
        specs, offset = read_seq(data, offset, _read_spec, 2)
    except DecodeError as error:
        raise error.named("blob_request") from None
    # A selection holds for all children up to the next selection, and the last one for ever.
    indices = list(accumulate(distance for distance, _ in specs))
    edges: tuple[int, ...] = ()
    for (_, selected), until in zip(specs, [*indices[1:], None], strict=False):
        if selected and until != 1:
            raise DecodeError("blob_request", offset, "collections are not served")
        edges = edges or selected
    return Get(BlobHash(raw_hash), edges, data[offset:])


def encode_blob_ticket(addr: EndpointAddr, blob_hash: BlobHash) -> str:
    """Return the ticket of a single blob. It has room for one relay."""
    relay = encode_option_bytes(addr.relay_urls[0].encode() if addr.relay_urls else None)
    direct = sorted(set(addr.direct), key=lambda one: one.wire_order)
    addresses = encode_varint(len(direct)) + b"".join(map(encode_socket_addr, direct))
    return TICKET_PREFIX + encode_base32(_VERSION + addr.endpoint_id + relay + addresses + _RAW + blob_hash)


def decode_blob_ticket(text: str) -> tuple[EndpointAddr, BlobHash]:
    """Parse a ticket. Raises DecodeError, also for that of a collection."""
    if len(text) > MAX_TICKET_CHARS:
        raise DecodeError("blob_ticket", MAX_TICKET_CHARS, f"more than {MAX_TICKET_CHARS} characters")
    if not text.startswith(TICKET_PREFIX):
        raise DecodeError("blob_ticket", 0, f"the ticket of a file begins with {TICKET_PREFIX!r}")
    try:
        raw = decode_base32(text.removeprefix(TICKET_PREFIX))
        _, offset = read_tag(raw, 0, 1)
        raw_id, offset = read_exact(raw, offset, ID_BYTES)
        relay, offset = read_option(raw, offset, read_str)
        direct, offset = read_seq(raw, offset, read_socket_addr, _SOCKET_ADDR_BYTES)
        is_collection, offset = read_tag(raw, offset, 2)
        raw_hash, offset = read_exact(raw, offset, ID_BYTES)
    except DecodeError as error:
        reason = f"cut short or altered ({error.reason}): copy all of it"
        raise DecodeError("blob_ticket", error.offset, reason) from None
    if offset < len(raw):
        raise DecodeError("blob_ticket", offset, "more text follows the ticket: give it alone")
    if is_collection:
        raise DecodeError(
            "blob_ticket", offset, "it names a collection, as sendme makes: ask for a single blob"
        )
    relays = (relay,) if relay and is_relay_url(relay) else ()
    return EndpointAddr(EndpointId(raw_id), direct, relays), BlobHash(raw_hash)


def _read_spec(data: bytes, offset: int) -> tuple[tuple[int, tuple[int, ...]], int]:
    distance, offset = read_varint(data, offset)
    widths, offset = read_seq(data, offset, read_varint, 1)
    if not all(widths[1:]) or sum(widths) >> U64_BITS:
        raise DecodeError("postcard", offset, "ranges are empty or beyond 64 bits")
    return (distance, tuple(accumulate(widths))), offset
