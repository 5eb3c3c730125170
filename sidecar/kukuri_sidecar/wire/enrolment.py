"""What an app sends to a keeper to have a group kept (docs/wire/enrolment.md)."""

from __future__ import annotations

from enum import IntEnum
from hashlib import sha256
from hmac import digest
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId, TopicId


class Step(IntEnum):
    """The kinds of request, in the order of an enrolment."""

    ASK = 0
    OFFER = 1
    CHECK = 2


class Request(NamedTuple):
    """Only an offer has the group's access key and an invitation's seed. There is no place for an address."""

    step: Step
    group_id: TopicId
    access_key: bytes = b""
    seed: bytes = b""
    proof: bytes = b""  # Only in a check, and not in those of 0.7.0 and 0.8.0.

    def __repr__(self) -> str:
        return f"Request({self.step.name})"


def encode_request(request: Request) -> bytes:
    """Return the payload of a direct message."""
    return bytes([request.step]) + request.group_id + request.access_key + request.seed + request.proof


def decode_request(payload: bytes) -> Request:
    """Parse a payload, ignoring what a newer version has appended. Raises DecodeError("enrolment")."""
    if not payload or payload[0] >= len(Step):
        raise DecodeError("enrolment", 0, "unknown request")
    step = Step(payload[0])
    end = 1 + ID_BYTES * (3 if step is Step.OFFER else 1)
    if len(payload) < end:
        raise DecodeError("enrolment", len(payload), "ends inside a field")
    group_id, *secrets = (payload[at : at + ID_BYTES] for at in range(1, end, ID_BYTES))
    if step is Step.CHECK and len(payload) >= end + ID_BYTES:
        return Request(step, TopicId(group_id), proof=payload[end : end + ID_BYTES])
    return Request(step, TopicId(group_id), *secrets)


def key_proof(access_key: bytes, caller: EndpointId) -> bytes:
    """Return what shows a keeper whether it has the same access key as its caller."""
    return digest(access_key, b"kukuri-sidecar/enrol/1/check" + caller, "sha256")


def rank(group_id: TopicId, keeper: EndpointId) -> bytes:
    """Return a keeper's place in a group's order; the lowest is asked first."""
    return sha256(group_id + keeper).digest()
