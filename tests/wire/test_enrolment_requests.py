"""The requests of docs/wire/enrolment.md."""

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.enrolment import Request, Step, decode_request, encode_request, key_proof
from kukuri_sidecar.wire.ids import EndpointId, TopicId

GROUP, KEY, SEED, CALLER = TopicId(b"\1" * 32), b"\2" * 32, b"\3" * 32, EndpointId(b"\4" * 32)
# From `openssl dgst -sha256 -mac HMAC`.
PROOF = bytes.fromhex("9707be888419f070df263ef40799e3f37a8728c7d049495c0a7b4a00cfc99b0d")


@pytest.mark.parametrize(
    ("request_", "payload"),
    [
        (Request(Step.ASK, GROUP), b"\0" + GROUP),
        (Request(Step.OFFER, GROUP, KEY, SEED), b"\1" + GROUP + KEY + SEED),
        (Request(Step.CHECK, GROUP), b"\2" + GROUP),
        (Request(Step.CHECK, GROUP, proof=PROOF), b"\2" + GROUP + PROOF),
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


@pytest.mark.parametrize("payload", [b"", b"\3" + GROUP, b"\2" + GROUP[1:], b"\1" + GROUP + KEY + SEED[1:]])
def test_a_short_or_unknown_request_is_refused(payload: bytes) -> None:
    with pytest.raises(DecodeError):
        decode_request(payload)


def test_a_proof_holds_for_one_key_and_one_caller() -> None:
    assert key_proof(KEY, CALLER) == PROOF
    assert PROOF not in (key_proof(SEED, CALLER), key_proof(KEY, EndpointId(SEED)))


def test_a_request_prints_no_secret() -> None:
    assert repr(Request(Step.CHECK, GROUP, KEY, SEED, PROOF)) == "Request(CHECK)"
