"""The requests of docs/wire/enrolment.md."""

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.enrolment import (
    Request,
    Step,
    decode_request,
    encode_request,
    hash_key,
    key_proof,
    make_claim,
    open_claim,
)
from kukuri_sidecar.wire.ids import EndpointId, TopicId

GROUP, KEY, SEED, CALLER = TopicId(b"\1" * 32), b"\2" * 32, b"\3" * 32, EndpointId(b"\4" * 32)
# From `openssl dgst -sha256 -mac HMAC`.
PROOF = bytes.fromhex("9707be888419f070df263ef40799e3f37a8728c7d049495c0a7b4a00cfc99b0d")
# From `openssl dgst` for the hash and the box's key, and then PyNaCl's `SecretBox`.
KEY_HASH = "2d42f49b1daca4a8fa251a6d"
BOX = bytes.fromhex(
    "c36fb747349273e747d4a042e50f5d0d0ba52f7d79cd21c773eb02a3e292c8469b7e7818549213a44ceb4a8c3935d816"
)


@pytest.mark.parametrize(
    ("request_", "payload"),
    [
        (Request(Step.ASK, GROUP), b"\0" + GROUP),
        (Request(Step.OFFER, GROUP, KEY, SEED), b"\1" + GROUP + KEY + SEED),
        (Request(Step.CHECK, GROUP), b"\2" + GROUP),
        (Request(Step.CHECK, GROUP, proof=PROOF), b"\2" + GROUP + PROOF),
        (Request(Step.CLAIM, GROUP, box=BOX), b"\3" + GROUP + BOX),
    ],
)
def test_layout(request_: Request, payload: bytes) -> None:
    assert (encode_request(request_), decode_request(payload)) == (payload, request_)


@pytest.mark.parametrize(("size", "proof"), [(1, b""), (31, b""), (32, PROOF), (33, PROOF)])
def test_only_a_whole_proof_is_one(size: int, proof: bytes) -> None:
    assert decode_request(b"\2" + GROUP + (PROOF + b"\0")[:size]) == Request(Step.CHECK, GROUP, proof=proof)


def test_only_a_check_has_a_proof() -> None:
    assert decode_request(b"\0" + GROUP + PROOF) == Request(Step.ASK, GROUP)
    assert decode_request(b"\1" + GROUP + KEY + SEED + PROOF) == Request(Step.OFFER, GROUP, KEY, SEED)


@pytest.mark.parametrize(
    "payload",
    [b"", b"\4" + GROUP + BOX, b"\3" + GROUP + BOX[1:], b"\2" + GROUP[1:], b"\1" + GROUP + KEY + SEED[1:]],
)
def test_a_short_or_unknown_request_is_refused(payload: bytes) -> None:
    with pytest.raises(DecodeError):
        decode_request(payload)


def test_a_proof_holds_for_one_key_and_one_caller() -> None:
    assert key_proof(KEY, CALLER) == PROOF
    assert PROOF not in (key_proof(SEED, CALLER), key_proof(KEY, EndpointId(SEED)))


def test_a_claim_opens_only_with_the_marks_hash_and_for_its_caller() -> None:
    claim = make_claim(GROUP, KEY, hash_key(GROUP, KEY), CALLER)
    assert decode_request(b"\3" + GROUP + BOX + b"\0") == claim
    tries = (KEY_HASH, CALLER), (hash_key(GROUP, SEED), CALLER), (KEY_HASH, EndpointId(SEED))
    assert [open_claim(claim, *one) for one in tries] == [KEY, None, None]


def test_a_request_prints_no_secret() -> None:
    assert repr(Request(Step.CHECK, GROUP, KEY, SEED, PROOF)) == "Request(CHECK)"
