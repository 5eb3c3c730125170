"""Requests and tickets of iroh-blobs 0.104 (docs/wire/blobs.md)."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import accumulate, dropwhile, pairwise
from typing import NamedTuple, cast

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
# Ours: a sidecar answers this selection of a child with the size alone. Rust takes it for the last chunk.
SIZE_ONLY = ((1 << 64) - 2,)

_GET = _VERSION = b"\x00"
_SOCKET_ADDR_BYTES = 6  # at least

Run = tuple[int, tuple[int, ...]]
"""An index and the edges that hold from there to the next run. Index i is the blob's i-th hash, from 1."""


class Get(NamedTuple):
    """A request for the chunks that ``edges`` selects. Rust ignores the ``proof`` that may follow it."""

    hash: BlobHash
    edges: tuple[int, ...]
    proof: bytes = b""
    children: tuple[Run, ...] = ()

    def selected(self, count: int) -> Iterator[Run]:
        """Yield index and edges of what is selected of the blob and its ``count`` children."""
        runs = ((0, self.edges), (1, ()), *self.children, (count + 1, ()))
        for (start, edges), (end, _) in pairwise(runs):
            for index in range(start, min(end, count + 1)) if edges else ():
                yield index, edges


def encode_get(get: Get) -> bytes:
    """Return the request. Rust refuses one that repeats a selection or begins with an empty one."""
    specs, at, last = [], 0, cast("tuple[int, ...]", ())
    for index, edges in ({0: get.edges, 1: ()} | dict(get.children)).items():
        if edges != last:
            widths = [encode_varint(end - start) for start, end in pairwise((0, *edges))]
            specs.append(encode_varint(index - at) + encode_varint(len(widths)) + b"".join(widths))
            at, last = index, edges
    return _GET + get.hash + encode_varint(len(specs)) + b"".join(specs) + get.proof


def decode_get(data: bytes) -> Get:
    """Parse a request. Raises DecodeError unless it is a Get."""
    try:
        _, offset = read_tag(data, 0, 1)
        raw_hash, offset = read_exact(data, offset, ID_BYTES)
        specs, offset = read_seq(data, offset, _read_spec, 2)
    except DecodeError as error:
        raise error.named("blob_request") from None
    runs = dict(zip(accumulate(distance for distance, _ in specs), (one for _, one in specs), strict=True))
    edges = runs.pop(0, ())
    children = tuple(dropwhile(lambda run: not run[1], ({1: edges} | runs).items()))
    return Get(BlobHash(raw_hash), edges, data[offset:], children)


def encode_blob_ticket(addr: EndpointAddr, blob_hash: BlobHash, *, is_collection: bool = False) -> str:
    """Return the ticket of a blob. It has room for one relay."""
    relay = encode_option_bytes(addr.relay_urls[0].encode() if addr.relay_urls else None)
    direct = sorted(set(addr.direct), key=lambda one: one.wire_order)
    addresses = encode_varint(len(direct)) + b"".join(map(encode_socket_addr, direct))
    content = bytes([is_collection]) + blob_hash
    return TICKET_PREFIX + encode_base32(_VERSION + addr.endpoint_id + relay + addresses + content)


def names_collection(ticket: str) -> bool:
    """Return whether a ticket that ``decode_blob_ticket`` has accepted is that of a collection."""
    return bool(decode_base32(ticket.removeprefix(TICKET_PREFIX))[-ID_BYTES - 1])


def decode_blob_ticket(text: str) -> tuple[EndpointAddr, BlobHash]:
    """Parse a ticket. Raises DecodeError."""
    if len(text) > MAX_TICKET_CHARS:
        raise DecodeError("blob_ticket", MAX_TICKET_CHARS, f"more than {MAX_TICKET_CHARS} characters")
    if not text.startswith(TICKET_PREFIX):
        raise DecodeError("blob_ticket", 0, f"the ticket of a file begins with {TICKET_PREFIX!r}")
    try:
        raw = decode_base32(text.removeprefix(TICKET_PREFIX))
        addr, blob_hash, offset = _read_ticket(raw)
    except DecodeError as error:
        reason = f"cut short or altered ({error.reason}): copy all of it"
        raise DecodeError("blob_ticket", error.offset, reason) from None
    if offset < len(raw):
        raise DecodeError("blob_ticket", offset, "more text follows the ticket: give it alone")
    return addr, blob_hash


def leading_ticket(text: str) -> str:
    """Return as much of a run of base32 as the ticket at its start takes. Raises DecodeError."""
    digits = text.removeprefix(TICKET_PREFIX)
    *_, size = _read_ticket(decode_base32(digits + "a" * (-len(digits) % 8)))
    return text[: len(TICKET_PREFIX) + (8 * size + 4) // 5]


def _read_ticket(raw: bytes) -> tuple[EndpointAddr, BlobHash, int]:
    _, offset = read_tag(raw, 0, 1)
    raw_id, offset = read_exact(raw, offset, ID_BYTES)
    relay, offset = read_option(raw, offset, read_str)
    direct, offset = read_seq(raw, offset, read_socket_addr, _SOCKET_ADDR_BYTES)
    _, offset = read_tag(raw, offset, 2)
    raw_hash, offset = read_exact(raw, offset, ID_BYTES)
    relays = (relay,) if relay and is_relay_url(relay) else ()
    return EndpointAddr(EndpointId(raw_id), direct, relays), BlobHash(raw_hash), offset


def _read_spec(data: bytes, offset: int) -> tuple[tuple[int, tuple[int, ...]], int]:
    distance, offset = read_varint(data, offset)
    widths, offset = read_seq(data, offset, read_varint, 1)
    if not all(widths[1:]) or sum(widths) >> U64_BITS:
        raise DecodeError("postcard", offset, "ranges are empty or beyond 64 bits")
    return (distance, tuple(accumulate(widths))), offset
