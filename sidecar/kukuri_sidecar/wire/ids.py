"""Identifiers of 32 or 20 bytes, each kind a subclass of ``bytes`` so that type checkers keep them apart."""

from __future__ import annotations

from typing import ClassVar, Self

from kukuri_sidecar.errors import DecodeError

ID_BYTES = 32
DHT_ID_BYTES = 20
SHORT_HEX_DIGITS = 10  # logs abbreviate ids to this length, as iroh-base does


class _Id(bytes):
    """Base class: bytes of a fixed size."""

    __slots__ = ()
    _codec: ClassVar[str] = "id"
    _size: ClassVar[int] = ID_BYTES

    def __new__(cls, raw: bytes) -> Self:
        """Raise DecodeError unless ``raw`` has the size of this kind of id."""
        if len(raw) != cls._size:
            raise DecodeError(cls._codec, len(raw), f"{cls._size} bytes expected, {len(raw)} given")
        return super().__new__(cls, raw)

    @classmethod
    def from_hex(cls, text: str) -> Self:
        """Parse lower-case hex digits, the only form in our JSON. Raises DecodeError for anything else."""
        if len(text) != 2 * cls._size or not set(text) <= set("0123456789abcdef"):
            raise DecodeError(cls._codec, 0, f"{2 * cls._size} lower-case hex digits expected")
        return cls(bytes.fromhex(text))

    def short(self) -> str:
        """Return the first ten hex digits, for logs."""
        return self.hex()[:SHORT_HEX_DIGITS]

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.short()})"

    __str__ = __repr__


class EndpointId(_Id):
    """The Ed25519 public key that names an iroh endpoint."""

    __slots__ = ()
    _codec = "endpoint_id"


class TopicId(_Id):
    """The id of a gossip topic."""

    __slots__ = ()
    _codec = "topic_id"

    def short(self) -> str:
        """Return two hex digits: a longer part would let a reader of the log test guesses of a password."""
        return self.hex()[:2]


class MessageId(_Id):
    """BLAKE3-256 of a gossip message's content (iroh-gossip v0.101.0 src/proto/plumtree.rs:35)."""

    __slots__ = ()
    _codec = "message_id"


class BlobHash(_Id):
    """BLAKE3-256 of a blob's content."""

    __slots__ = ()
    _codec = "blob_hash"


class DhtNodeId(_Id):
    """The 160-bit id of a Mainline DHT node (BEP 5, BEP 42)."""

    __slots__ = ()
    _codec = "dht_node_id"
    _size = DHT_ID_BYTES


class Target(_Id):
    """The key of a DHT look-up: an infohash (BEP 5), or the SHA-1 under which an item is stored (BEP 44)."""

    __slots__ = ()
    _codec = "target"
    _size = DHT_ID_BYTES
