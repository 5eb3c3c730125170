"""A DHT item (BEP 44) that lists a topic's most recent members. Any topic member may update this "roster".

The item's value is a list of up to four 32-byte endpoint ids, newest first, encrypted with HPKE (RFC 9180).

All members derive the same signing and encryption keys from the topic id, the topic's optional secret and the
time. The keys change every six hours. The format is our own; docs/wire/dht.md specifies it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, field

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire import bencode, hpke
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey, is_valid_endpoint_id
from kukuri_sidecar.wire.mutable_item import MutableItem, sign_item
from kukuri_sidecar.wire.rendezvous_key import key_material

# The DHT item lists at most this many topic members. A longer list would not help: a joining node contacts
# only this many peers per attempt, and each stale entry wastes an address lookup.
MAX_MEMBERS = 4
_CONTEXT = b"kukuri-sidecar/rendezvous/roster/1\x00"


@dataclass(frozen=True, slots=True)
class RosterKeys:
    """The cryptographic keys for the DHT item that lists a topic's members.

    ``owner`` is the signing key. The encryption key is derived from ``seed``.
    """

    owner: SecretKey
    seed: bytes = field(repr=False)


def roster_keys(topic_id: TopicId, secret: bytes | None, epoch: int) -> RosterKeys:
    """Derive the keys that sign and encrypt a topic's member list during the six-hour period ``epoch``."""
    seeds = hashlib.sha512(_CONTEXT + key_material(topic_id, secret, epoch)).digest()
    return RosterKeys(SecretKey(seeds[:32]), seeds[32:])


def roster_item(keys: RosterKeys, members: Sequence[EndpointId], seq: int, ephemeral: bytes) -> MutableItem:
    """Return a signed, encrypted DHT item that lists up to ``MAX_MEMBERS`` topic members.

    ``ephemeral`` must be 32 fresh random bytes, which become the HPKE ephemeral key.
    """
    sealed = hpke.seal(keys.seed, b"".join(members[:MAX_MEMBERS]), ephemeral)
    return sign_item(keys.owner, bencode.Encoded(bencode.encode(sealed)), seq)


def members_in(keys: RosterKeys, item: MutableItem) -> list[EndpointId]:
    """Decrypt a topic's member list and return up to ``MAX_MEMBERS`` valid ids. Raises DecodeError."""
    sealed = bencode.decode(item.value)
    if not isinstance(sealed, bytes):
        raise DecodeError("roster", 0, "not a byte string")
    data = hpke.open_sealed(keys.seed, sealed)[: MAX_MEMBERS * ID_BYTES]
    if len(data) % ID_BYTES:
        raise DecodeError("roster", len(data), "incomplete id")
    ids = (EndpointId(data[start : start + ID_BYTES]) for start in range(0, len(data), ID_BYTES))
    return [member for member in ids if is_valid_endpoint_id(member)]
