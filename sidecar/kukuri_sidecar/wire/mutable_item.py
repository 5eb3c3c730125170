"""Items that the DHT stores (BEP 44): their signatures and targets.

Values stay in their canonical bencoding (``Encoded``), because signatures and hashes cover exactly those
bytes. A mutable item also has a key, a sequence number and an optional salt; an immutable item is only a
value.
"""

from __future__ import annotations

import hashlib
from typing import NamedTuple

from kukuri_sidecar.errors import LocalProtocolError
from kukuri_sidecar.wire.bencode import Encoded
from kukuri_sidecar.wire.ids import EndpointId, Target
from kukuri_sidecar.wire.keys import SecretKey, verify

MAX_VALUE_BYTES = 1_000  # BEP 44's limit on the size of a value after bencoding
MAX_SALT_BYTES = 64
MAX_SEQ = (1 << 63) - 1


class MutableItem(NamedTuple):
    """A signed value. It is unverified until ``has_valid_signature`` returns True."""

    public_key: EndpointId
    """The Ed25519 key that signs the item: an endpoint's key (pkarr), or a key derived from a topic."""
    seq: int
    value: Encoded
    signature: bytes
    salt: bytes = b""

    @property
    def target(self) -> Target:
        """The key under which the DHT stores the item."""
        return mutable_target(self.public_key, self.salt)

    def has_valid_signature(self) -> bool:
        """Say whether the signature is valid. Takes 55 microseconds."""
        return verify(self.public_key, signable(self.seq, self.value, self.salt), self.signature)

    def is_newer_than(self, other: MutableItem) -> bool:
        """Say whether this item replaces ``other``. Both must have valid signatures and the same target.

        The higher seq wins. On a tie, the lexicographically greater value wins, so all readers choose the
        same item. iroh has a similar rule (iroh-dns src/pkarr.rs ``more_recent_than``).
        """
        return (self.seq, self.value) > (other.seq, other.value)


def mutable_target(public_key: EndpointId, salt: bytes = b"") -> Target:
    """Return SHA-1(key, salt), the target of a mutable item."""
    return Target(hashlib.sha1(public_key + salt, usedforsecurity=False).digest())


def immutable_target(value: Encoded) -> Target:
    """Return SHA-1(value), the target of an immutable item."""
    return Target(hashlib.sha1(value, usedforsecurity=False).digest())


def signable(seq: int, value: Encoded, salt: bytes = b"") -> bytes:
    """Return the bytes that a mutable item's signature covers. An empty salt is left out."""
    head = b"4:salt%d:%b" % (len(salt), salt) if salt else b""
    return b"%b3:seqi%de1:v%b" % (head, seq, value)


def sign_item(secret: SecretKey, value: Encoded, seq: int, salt: bytes = b"") -> MutableItem:
    """Return the signed item.

    Readers keep the item with the highest ``seq``, so ``seq`` must increase whenever ``value`` changes.
    Raises LocalProtocolError for more than 1,000 value bytes, more than 64 salt bytes or an invalid seq.
    """
    if len(value) > MAX_VALUE_BYTES or len(salt) > MAX_SALT_BYTES or not 0 <= seq <= MAX_SEQ:
        raise LocalProtocolError(f"no BEP 44 item: {len(value)=} {len(salt)=} {seq=}")
    return MutableItem(secret.endpoint_id, seq, value, secret.sign(signable(seq, value, salt)), salt)
