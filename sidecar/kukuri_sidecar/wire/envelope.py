"""Signed envelope v1, which wraps a gossip payload with its author, timestamp and sequence number.

    offset  size
         0     4  magic f5 53 47 31; f5 is invalid in UTF-8, so no text or JSON begins like this
         4     1  flags; see the ``FLAG_*`` constants
         5    32  the author's public key
        37     6  the author's clock, Unix ms
        43     4  session id, chosen at random when the process starts
        47     4  sequence number; starts at 1 for each author, topic and session
        51     n  payload
      51+n    64  Ed25519 signature

The signature covers, in this order: the NUL-terminated string "iroh-sidecar/gossip-envelope/1", the topic id,
and the envelope's first 51+n bytes. An envelope is therefore valid in only one topic.

Integers are big-endian. The receiver must check the timestamp and detect replays. The format is our own.
"""

from __future__ import annotations

import struct
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError, LocalProtocolError
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SIGNATURE_BYTES, SecretKey, verify

# The envelope's header and signature add this many bytes. A default-size gossip frame then has room for 3,942
# bytes of payload.
OVERHEAD_BYTES = 115
# A reader may ignore these three flags, but must reject one that it does not know.
FLAG_SEALED = 0x01  # The payload is that of a private topic.
FLAG_LOGGED = 0x02  # The author keeps its recent messages for repair, and reports its progress.
FLAG_LIVE_ONLY = 0x04  # No history is to keep the message.
FLAG_GROUP = 0x08  # The payload is that of a group.

MAGIC = b"\xf5SG1"
_CONTEXT = b"iroh-sidecar/gossip-envelope/1\x00"
_KNOWN_FLAGS = FLAG_SEALED | FLAG_LOGGED | FLAG_LIVE_ONLY | FLAG_GROUP
# Fields: magic, flags, author, timestamp (high 16 bits), timestamp (low 32 bits), session, sequence number.
_HEADER = struct.Struct(">4sB32sHIII")


class Envelope(NamedTuple):
    """A parsed envelope. It is unverified until ``verify_envelope`` returns True."""

    flags: int
    author: EndpointId
    ts_ms: int
    session: int
    seq: int
    payload: bytes
    signed: bytes
    """The header and payload bytes, which the signature covers."""
    signature: bytes

    @property
    def session_key(self) -> bytes:
        """The author's id and the session id, which together name a series of sequence numbers."""
        return self.author + self.session.to_bytes(4)

    @property
    def person(self) -> bytes | None:
        """The key of the author's person, in a group."""
        return self.payload[:32] if self.flags & FLAG_GROUP else None


def seal(
    secret: SecretKey,
    topic_id: TopicId,
    payload: bytes,
    *,
    ts_ms: int,
    session: int,
    seq: int,
    flags: int = 0,
) -> bytes:
    """Wrap ``payload`` in a signed envelope that is valid only in the topic ``topic_id``.

    Raises LocalProtocolError unless ``ts_ms`` (Unix time) fits 48 bits and ``session`` and ``seq`` fit 32
    bits.
    """
    if flags & ~_KNOWN_FLAGS or ts_ms >> 48 or session >> 32 or seq >> 32:
        raise LocalProtocolError(f"envelope fields out of range: {flags=} {ts_ms=} {session=} {seq=}")
    signed = _head(secret.endpoint_id, flags, ts_ms, session, seq) + payload
    return signed + secret.sign(_CONTEXT + topic_id + signed)


def unsigned(author: EndpointId, payload: bytes, *, ts_ms: int, session: int, seq: int, flags: int) -> bytes:
    """Return an envelope with an empty signature, for a row that something else vouches for."""
    return _head(author, flags, ts_ms, session, seq) + payload + bytes(SIGNATURE_BYTES)


def _head(author: EndpointId, flags: int, ts_ms: int, session: int, seq: int) -> bytes:
    return _HEADER.pack(MAGIC, flags, author, ts_ms >> 32, ts_ms & 0xFFFFFFFF, session, seq)


def parse_envelope(content: bytes) -> Envelope | None:
    """Parse an envelope, our signed wrapper around a gossip payload, without checking the signature.

    Returns None if ``content`` is not an envelope. Raises DecodeError for unknown flags, which mean a newer
    version. The caller must neither deliver nor forward a message with unknown flags.
    """
    if len(content) < OVERHEAD_BYTES or not content.startswith(MAGIC):
        return None
    _, flags, author, ts_high, ts_low, session, seq = _HEADER.unpack_from(content)
    if flags & ~_KNOWN_FLAGS:
        raise DecodeError("envelope", len(MAGIC), f"unknown flags {flags:#04x}")
    signed = content[:-SIGNATURE_BYTES]
    ts_ms, payload, signature = ts_high << 32 | ts_low, signed[_HEADER.size :], content[-SIGNATURE_BYTES:]
    # The header has fixed the author's length, and the usual constructors would double the time.
    author = bytes.__new__(EndpointId, author)
    return tuple.__new__(Envelope, (flags, author, ts_ms, session, seq, payload, signed, signature))


def verify_envelope(envelope: Envelope, topic_id: TopicId) -> bool:
    """Return whether the author's signature is valid for ``topic_id``.

    Verification takes 55 us, so callers should deduplicate and rate-limit messages first.
    """
    return verify(envelope.author, _CONTEXT + topic_id + envelope.signed, envelope.signature)
