"""What an app sends to a keeper to have a group kept (docs/wire/enrolment.md)."""

from __future__ import annotations

from enum import IntEnum
from hashlib import sha256
from hmac import digest
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId, TopicId
from kukuri_sidecar.wire.keys import BOX_TAG_BYTES, open_secret_box, seal_secret_box

KEY_HASH_BYTES = 12  # Ours: nobody finds a second key with this hash, and the path stays short for Windows.


class Step(IntEnum):
    """The kinds of request, in the order of an enrolment. A claim is no part of one."""

    ASK = 0
    OFFER = 1
    CHECK = 2
    CLAIM = 3


class Request(NamedTuple):
    """Only an offer has the group's access key and an invitation's seed. There is no place for an address."""

    step: Step
    group_id: TopicId
    access_key: bytes = b""
    seed: bytes = b""
    proof: bytes = b""  # Only in a check.
    box: bytes = b""  # Only in a claim.

    def __repr__(self) -> str:
        return f"Request({self.step.name})"


def encode_request(request: Request) -> bytes:
    """Return the payload of a direct message."""
    fields = request.group_id, request.access_key, request.seed, request.proof, request.box
    return bytes([request.step]) + b"".join(fields)


def decode_request(payload: bytes) -> Request:
    """Parse a payload, ignoring what a newer version has appended. Raises DecodeError("enrolment")."""
    if not payload or payload[0] >= len(Step):
        raise DecodeError("enrolment", 0, "unknown request")
    step = Step(payload[0])
    end = 1 + ID_BYTES + {Step.OFFER: 2 * ID_BYTES, Step.CLAIM: ID_BYTES + BOX_TAG_BYTES}.get(step, 0)
    if len(payload) < end:
        raise DecodeError("enrolment", len(payload), "ends inside a field")
    if step is Step.CLAIM:
        return Request(step, TopicId(payload[1 : 1 + ID_BYTES]), box=payload[1 + ID_BYTES : end])
    group_id, *secrets = (payload[at : at + ID_BYTES] for at in range(1, end, ID_BYTES))
    if step is Step.CHECK and len(payload) >= end + ID_BYTES:
        return Request(step, TopicId(group_id), proof=payload[end : end + ID_BYTES])
    return Request(step, TopicId(group_id), *secrets)


def key_proof(access_key: bytes, caller: EndpointId) -> bytes:
    """Return what shows a keeper whether it has the same access key as its caller."""
    return digest(access_key, b"kukuri-sidecar/enrol/1/check" + caller, "sha256")


def hash_key(group_id: TopicId, access_key: bytes) -> str:
    """Return what recognises an access key, and neither reveals it nor proves it to anybody."""
    return digest(access_key, b"kukuri-sidecar/enrol/1/mark" + group_id, "sha256")[:KEY_HASH_BYTES].hex()


def make_claim(group_id: TopicId, access_key: bytes, key_hash: str, caller: EndpointId) -> Request:
    """Return a request whose access key only a keeper with ``key_hash`` in its mark can read."""
    return Request(Step.CLAIM, group_id, box=seal_secret_box(_claim_key(key_hash, caller), access_key))


def open_claim(claim: Request, key_hash: str, caller: EndpointId) -> bytes | None:
    """Return the access key in a claim, or None. It may be false, as the hash is no secret on the disk."""
    return open_secret_box(_claim_key(key_hash, caller), claim.box)


def _claim_key(key_hash: str, caller: EndpointId) -> bytes:
    return digest(bytes.fromhex(key_hash), b"kukuri-sidecar/enrol/1/claim" + caller, "sha256")


def rank(group_id: TopicId, keeper: EndpointId) -> bytes:
    """Return a keeper's place in a group's order; the lowest is asked first."""
    return sha256(group_id + keeper).digest()
