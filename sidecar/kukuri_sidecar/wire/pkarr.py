"""pkarr packets: DNS records that the owner of an Ed25519 key signs and publishes under that key.

    32 bytes  public key
    64 bytes  signature
     8 bytes  timestamp, big-endian microseconds since 1970
     n bytes  DNS message, at most 1,000 bytes

A packet is signed like a BEP 44 mutable item, so the DHT can store it. The item's seq is the timestamp, its
value is the DNS message, and it has no salt.

A pkarr relay's HTTP body is the packet without the public key. The relay specification is inconsistent about
a DNS message of exactly 1,000 bytes; we accept that size. Sources: the pkarr design documents; iroh 1.0.3
iroh-dns/src/pkarr.rs.
"""

from __future__ import annotations

from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError, LocalProtocolError
from kukuri_sidecar.wire import bencode
from kukuri_sidecar.wire.base_n import decode_zbase32
from kukuri_sidecar.wire.bencode import Encoded
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId
from kukuri_sidecar.wire.keys import SIGNATURE_BYTES, SecretKey
from kukuri_sidecar.wire.mutable_item import MAX_SEQ, MAX_VALUE_BYTES, MutableItem, sign_item

# This is the largest DNS message that fits a 1,000-byte DHT value, as bencoding adds 4 bytes.
MAX_DNS_BYTES = 996
MAX_READ_DNS_BYTES = 1_000  # received DNS messages may be this large, because pkarr relays allow it

_TIMESTAMP_BYTES = 8
_HEADER_BYTES = SIGNATURE_BYTES + _TIMESTAMP_BYTES

MAX_PAYLOAD_BYTES = _HEADER_BYTES + MAX_READ_DNS_BYTES  # the largest HTTP body to or from a pkarr relay


class SignedPacket(NamedTuple):
    """A packet with a valid signature. Its DNS message is not parsed yet."""

    public_key: EndpointId
    signature: bytes
    timestamp_us: int
    dns: bytes

    def to_bytes(self) -> bytes:
        """Return the canonical form: key, signature, timestamp, DNS message."""
        return self.public_key + self.to_relay_payload()

    def to_relay_payload(self) -> bytes:
        """Return the HTTP body for a pkarr relay: the packet without its public key."""
        return self.signature + self.timestamp_us.to_bytes(_TIMESTAMP_BYTES, "big") + self.dns

    def to_item(self) -> MutableItem:
        """Convert the packet to a BEP 44 item. Raises LocalProtocolError if it is too large for the DHT."""
        value = _value(self.dns)
        if len(value) > MAX_VALUE_BYTES:
            raise LocalProtocolError(f"the DHT takes no DNS message of {len(self.dns)} bytes")
        return MutableItem(self.public_key, self.timestamp_us, value, self.signature)

    def is_newer_than(self, other: SignedPacket) -> bool:
        """Say whether this packet replaces ``other``, which has the same key.

        As in iroh, the later timestamp wins. On a tie, the lexicographically greater ``dns`` wins.
        """
        return (self.timestamp_us, self.dns) > (other.timestamp_us, other.dns)


def sign_packet(secret: SecretKey, dns: bytes, timestamp_us: int) -> SignedPacket:
    """Sign the DNS message ``dns``. Never use the same timestamp twice with one key.

    Raises LocalProtocolError if ``dns`` is longer than ``MAX_DNS_BYTES``, or if the timestamp is not a valid
    BEP 44 seq.
    """
    item = sign_item(secret, _value(dns), timestamp_us)
    return SignedPacket(secret.endpoint_id, item.signature, timestamp_us, dns)


def decode_signed_packet(data: bytes) -> SignedPacket:
    """Parse a packet that starts with its public key, and verify it. Raises DecodeError("pkarr")."""
    if len(data) < ID_BYTES:
        raise DecodeError("pkarr", len(data), "ends inside the key")
    return _decode(EndpointId(data[:ID_BYTES]), data[ID_BYTES:], ID_BYTES)


def decode_relay_payload(public_key: EndpointId, payload: bytes) -> SignedPacket:
    """Parse a pkarr relay's HTTP body and verify it against ``public_key``. Raises DecodeError("pkarr")."""
    return _decode(public_key, payload, 0)


def parse_key(text: str) -> EndpointId:
    """Parse a public key in z-base-32, the form in URLs and DNS names. Raises DecodeError."""
    return EndpointId(decode_zbase32(text))


def packet_from_item(item: MutableItem) -> SignedPacket:
    """Convert a BEP 44 item to a pkarr packet. The caller must verify the item's signature first.

    Raises DecodeError("pkarr") if the item has a salt or its value is not a byte string.
    """
    if item.salt:
        raise DecodeError("pkarr", 0, "a pkarr item has no salt")
    try:
        dns = bencode.decode(item.value)
    except DecodeError as error:
        raise error.named("pkarr") from None
    if not isinstance(dns, bytes):
        raise DecodeError("pkarr", 0, "the item's value is no byte string")
    return SignedPacket(item.public_key, item.signature, item.seq, dns)


def _decode(public_key: EndpointId, payload: bytes, offset: int) -> SignedPacket:
    if len(payload) < _HEADER_BYTES:
        raise DecodeError("pkarr", offset + len(payload), "ends inside signature or timestamp")
    if len(payload) > _HEADER_BYTES + MAX_READ_DNS_BYTES:
        raise DecodeError("pkarr", offset + _HEADER_BYTES, f"more than {MAX_READ_DNS_BYTES} bytes of DNS")
    signature, dns = payload[:SIGNATURE_BYTES], payload[_HEADER_BYTES:]
    timestamp_us = int.from_bytes(payload[SIGNATURE_BYTES:_HEADER_BYTES], "big")
    if (
        timestamp_us > MAX_SEQ
        or not MutableItem(public_key, timestamp_us, _value(dns), signature).has_valid_signature()
    ):
        raise DecodeError("pkarr", offset, "not signed by this key")
    return SignedPacket(public_key, signature, timestamp_us, dns)


def _value(dns: bytes) -> Encoded:
    return Encoded(bencode.encode(dns))
