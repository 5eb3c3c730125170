"""Derives the infohash under which the members of a topic announce themselves in the DHT.

    SHA-1( "kukuri-sidecar/rendezvous/announce/1" 00 | topic id[32] | proof[32] | epoch u64 BE )

``proof`` is SHA-512(secret)[:32], or 32 zero bytes if the topic has no secret. Hashing hides the topic id
from outsiders. The epoch changes every six hours, so they cannot track one infohash for long. This is our own
format, used by the rendezvous scheme ``announce``.
"""

from __future__ import annotations

import hashlib

from kukuri_sidecar.wire.ids import Target, TopicId

# A topic's infohash changes at this interval. That is well above the 30 minutes for which DHT nodes store
# peers, yet short enough to hinder tracking.
EPOCH_S = 6 * 3600
# To tolerate clock skew, we use the infohashes of both epochs for this long before and after an epoch change.
EPOCH_OVERLAP_S = 3600.0
# Members publish under the next key this much earlier, so that it is stored when the overlap begins.
EPOCH_LEAD_S = 300.0
_CONTEXT = b"kukuri-sidecar/rendezvous/announce/1\x00"


def announce_key(topic_id: TopicId, secret: bytes | None, epoch: int) -> Target:
    """Return the topic's DHT infohash for one rotation period. ``epoch`` is Unix seconds // EPOCH_S."""
    data = _CONTEXT + key_material(topic_id, secret, epoch)
    return Target(hashlib.sha1(data, usedforsecurity=False).digest())


def key_material(topic_id: TopicId, secret: bytes | None, epoch: int) -> bytes:
    """Return the input for key derivation: the topic id, a hash of the topic's secret, and the epoch."""
    proof = bytes(32) if secret is None else hashlib.sha512(secret).digest()[:32]
    return topic_id + proof + epoch.to_bytes(8, "big")


def epochs_at(unix_s: float) -> list[int]:
    """Return the epochs that are valid at ``unix_s``, the current epoch first.

    A topic's DHT infohash changes every six hours, and each such period is an epoch. Near a boundary, the
    adjacent epoch is valid too, to tolerate clock skew.
    """
    epoch = int(unix_s // EPOCH_S)
    epochs = [epoch]
    if epoch and unix_s - epoch * EPOCH_S < EPOCH_OVERLAP_S:
        epochs.append(epoch - 1)
    if (epoch + 1) * EPOCH_S - unix_s < EPOCH_OVERLAP_S:
        epochs.append(epoch + 1)
    return epochs


def nearest_other_epoch(unix_s: float) -> int:
    """Return the previous epoch during the first half of the current one, and then the next."""
    return max(0, int(unix_s // EPOCH_S) + (-1 if unix_s % EPOCH_S < EPOCH_S / 2 else 1))
