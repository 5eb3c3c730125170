"""What a stream of the host's protocol begins with, and the codes of its resets (docs/wire/streams.md)."""

from __future__ import annotations

import hmac
from enum import IntEnum

from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.private_topic import TopicKeys

# All streams between members share this ALPN, as a handshake shows its ALPN to the network and to strangers.
ROOM_ALPN = "/kukuri-sidecar/streams/1"
OWN_ALPN_PREFIXES = ("/kukuri-sidecar/", "/iroh-gossip/", "/iroh-bytes/", "/iroh-qad/")
TAG_BYTES = 16
HEAD_BYTES = 2 * TAG_BYTES


class Code(IntEnum):
    """Why a stream is reset."""

    ABORTED = 0  # by the local program
    NOT_ADMITTED = 1
    NOT_LISTENING = 2
    NO_SERVICE = 3
    BUSY = 4
    CUT = 5


def proof(keys: TopicKeys, prover: EndpointId, other: EndpointId) -> bytes:
    """Return what shows one peer that another is a member. A listener's answer begins with it."""
    return _tag(keys, prover, other, b"member")


def head(keys: TopicKeys, caller: EndpointId, listener: EndpointId, alpn: str) -> bytes:
    """Return the caller's proof, and what stands for the protocol that it asks for."""
    return proof(keys, caller, listener) + _tag(keys, caller, listener, b"alpn/" + alpn.encode())


def _tag(keys: TopicKeys, prover: EndpointId, other: EndpointId, use: bytes) -> bytes:
    return hmac.digest(keys.member_proof(prover, other), b"kukuri-sidecar/streams/1/" + use, "sha256")[
        :TAG_BYTES
    ]
