"""DHT records by which topic members find each other, as in the Rust crate distributed-topic-tracker 0.3.

A topic gets a new BEP 44 item, called a slot, every minute. Every member can derive the slot's signing key
and write a record there. All writers use the maximum sequence number, so no record counts as newer than
another. Each DHT node breaks the tie in its own way.

A record consists of:

     32 bytes  topic id
      8 bytes  minutes since 1970, little-endian
     32 bytes  the publisher's endpoint id
    160 bytes  up to 5 ids of active peers, zero-padded
    160 bytes  up to 5 message hashes, zero-padded
     64 bytes  the publisher's Ed25519 signature over the preceding fields

The BEP 44 value holds the record, encrypted with HPKE:

      4 bytes  length of the next field, little-endian
      n bytes  the record, encrypted to a one-time key
     88 bytes  the seed of the one-time key, encrypted to a key that all members share

Source: distributed-topic-tracker 0.3.5 src/crypto/{keys,record}.rs, src/gossip/mod.rs.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire import bencode, hpke
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId, TopicId
from kukuri_sidecar.wire.keys import SIGNATURE_BYTES, SecretKey, is_valid_endpoint_id, verify
from kukuri_sidecar.wire.mutable_item import MAX_SEQ, MAX_VALUE_BYTES, MutableItem, sign_item

SLOT_S = 60
# Every DHT record uses the highest possible BEP 44 sequence number, as in the Rust crate
# distributed-topic-tracker (record.rs ``next_seq_num``).
SEQ = MAX_SEQ
# Number of peer ids in a DHT record, fixed by the Rust crate distributed-topic-tracker (lib.rs).
MAX_RECORD_PEERS = 5
MAX_MESSAGE_HASHES = 5
CONTENT_BYTES = ID_BYTES * (MAX_RECORD_PEERS + MAX_MESSAGE_HASHES)

SEAL_RANDOM_BYTES = 3 * hpke.KEY_BYTES

# Record header fields: topic id, timestamp (minutes since 1970), publisher's endpoint id.
_HEAD = struct.Struct("<32sQ32s")
_LENGTH = struct.Struct("<I")
_KEY_BYTES = hpke.KEY_BYTES + hpke.OVERHEAD_BYTES
_NOBODY = bytes(ID_BYTES)


@dataclass(frozen=True, slots=True)
class Slot:
    """The keys that sign and encrypt one topic's DHT records during one Unix minute."""

    topic_id: TopicId
    minute: int
    owner: SecretKey
    """The key that signs the DHT item. Everybody who knows the topic can derive this key."""
    salt: bytes
    seed: bytes = field(repr=False)
    """The seed of the HPKE key pair that encrypts the records. It is derived from the topic's secret."""


class TrackerRecord(NamedTuple):
    """A DHT record that advertises a topic member.

    The publisher lists some of its neighbors and the hashes of recent messages. We have verified its
    signature, but cannot tell whether these lists are true.
    """

    publisher: EndpointId
    active_peers: tuple[EndpointId, ...] = ()
    message_hashes: tuple[bytes, ...] = ()


def slot_at(topic_id: TopicId, secret: bytes | None, minute: int) -> Slot:
    """Derive the keys that sign and encrypt a topic's DHT records during ``minute`` (Unix seconds // 60).

    ``secret`` is None for a topic without a secret. To match the Rust crate ``distributed-topic-tracker``, we
    hash ``minute`` as little-endian for the signing key and salt, but as big-endian for the encryption key.
    """
    little = minute.to_bytes(8, "little")
    proof = _sha512(secret or b"")
    return Slot(
        topic_id,
        minute,
        SecretKey(_sha512(topic_id + little)),
        _sha512(b"salt" + topic_id + little),
        _sha512(topic_id + minute.to_bytes(8, "big") + proof),
    )


def sign_record(
    slot: Slot, publisher: SecretKey, peers: Sequence[EndpointId], hashes: Sequence[bytes]
) -> bytes:
    """Encode and sign the DHT record that advertises ``publisher`` as a topic member.

    The format has room for five peers and five message hashes. The rest are dropped.
    """
    signed = _HEAD.pack(slot.topic_id, slot.minute, publisher.endpoint_id) + b"".join(
        b"".join(ids[:count]).ljust(ID_BYTES * count, b"\x00")
        for ids, count in ((peers, MAX_RECORD_PEERS), (hashes, MAX_MESSAGE_HASHES))
    )
    return signed + publisher.sign(signed)


def parse_record(slot: Slot, data: bytes) -> TrackerRecord:
    """Parse a decrypted DHT record and verify its signature. Invalid peer ids are skipped.

    Records written by other software may lack the lists of peers and message hashes. We then return only the
    publisher.

    Raises DecodeError if the signature is invalid, or if the record's topic or timestamp does not match
    ``slot``.
    """
    if len(data) < _HEAD.size + SIGNATURE_BYTES:
        raise _bad(len(data), "too short")
    topic_id, minute, publisher = _HEAD.unpack_from(data)
    if (topic_id, minute) != (slot.topic_id, slot.minute):
        raise _bad(0, "of another topic or minute")
    signed, signature = data[:-SIGNATURE_BYTES], data[-SIGNATURE_BYTES:]
    if not verify(EndpointId(publisher), signed, signature):
        raise _bad(len(signed), "bad signature")
    content = signed[_HEAD.size :]
    if len(content) < CONTENT_BYTES:
        return TrackerRecord(EndpointId(publisher))
    places = [content[start : start + ID_BYTES] for start in range(0, CONTENT_BYTES, ID_BYTES)]
    peers = [EndpointId(place) for place in places[:MAX_RECORD_PEERS] if place != _NOBODY]
    hashes = [place for place in places[MAX_RECORD_PEERS:] if place != _NOBODY]
    return TrackerRecord(
        EndpointId(publisher), tuple(peer for peer in peers if is_valid_endpoint_id(peer)), tuple(hashes)
    )


def seal_record(slot: Slot, record: bytes, randomness: bytes) -> bytes:
    """Encrypt a signed DHT record with the key in ``slot``.

    ``randomness`` must be fresh, secret and ``SEAL_RANDOM_BYTES`` long.
    """
    size = hpke.KEY_BYTES
    one_time, first, second = (randomness[i : i + size] for i in range(0, SEAL_RANDOM_BYTES, size))
    sealed = hpke.seal(one_time, record, first)
    return _LENGTH.pack(len(sealed)) + sealed + hpke.seal(slot.seed, one_time, second)


def open_record(slot: Slot, sealed: bytes) -> bytes:
    """Decrypt a DHT record with the key in ``slot``. Raises DecodeError("tracker_record") on failure."""
    if len(sealed) > MAX_VALUE_BYTES:
        raise _bad(MAX_VALUE_BYTES, "longer than a DHT item")
    if len(sealed) < _LENGTH.size + _KEY_BYTES:
        raise _bad(len(sealed), "too short")
    (size,) = _LENGTH.unpack_from(sealed)
    if size != len(sealed) - _LENGTH.size - _KEY_BYTES:
        raise _bad(0, f"length {size} in {len(sealed)} bytes")
    try:
        one_time = hpke.open_sealed(slot.seed, sealed[-_KEY_BYTES:])
        return hpke.open_sealed(one_time, sealed[_LENGTH.size : -_KEY_BYTES])
    except DecodeError as error:
        raise error.named("tracker_record") from None


def record_item(slot: Slot, sealed: bytes) -> MutableItem:
    """Wrap an encrypted topic discovery record in a signed BEP 44 item."""
    return sign_item(slot.owner, bencode.Encoded(bencode.encode(sealed)), SEQ, slot.salt)


def record_in(slot: Slot, item: MutableItem) -> TrackerRecord:
    """Decrypt, verify and parse the record in a DHT item. Raises DecodeError if any step fails."""
    try:
        sealed = bencode.decode(item.value)
    except DecodeError as error:
        raise error.named("tracker_record") from None
    if not isinstance(sealed, bytes):
        raise _bad(0, "not a byte string")
    return parse_record(slot, open_record(slot, sealed))


def _sha512(data: bytes) -> bytes:
    return hashlib.sha512(data).digest()[:ID_BYTES]


def _bad(offset: int, reason: str) -> DecodeError:
    return DecodeError("tracker_record", offset, reason)
