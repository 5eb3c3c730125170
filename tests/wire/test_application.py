"""That docs/wire/join-requests.md suffices to read the vectors."""

import hmac

import msgspec
from nacl import bindings as sodium

from kukuri_sidecar.wire.hashes import content_hash
from samples.vector_files import load
from wire.join_request_vectors import vectors

CONTEXT = b"kukuri-sidecar/group/1/"
pack, unpack = msgspec.msgpack.encode, msgspec.msgpack.decode


def key_pair(secret, label):
    return sodium.crypto_sign_seed_keypair(hmac.digest(secret, CONTEXT + label, "sha256"))


def test_the_code_writes_the_vectors():
    assert vectors() == load("join_requests")


def test_the_page_suffices_to_check_an_application_and_read_its_greeting():
    vector = load("join_requests")
    group_id, secret, salt = (bytes.fromhex(vector[name]) for name in ("group_id", "first_secret", "salt"))
    frames = {name: unpack(bytes.fromhex(one)[6:]) for name, one in vector["frames"].items()}
    request, door, date, greeting, signature = application = frames["hello"][6]
    key, device, person, nonce, signatures = request
    assert frames["hello"] == [0, True, [], [], [], b"", application]
    assert frames["again"] == [0, False, [], [], [], b"", None, True]
    assert frames["knock"] == [2, [bytes(32), device, b"", b"", []], None, application]
    assert all(frames[reason] == [3, reason, key] for reason in ("held", "busy", "declined"))
    public, private = key_pair(secret, b"door" + salt)
    assert (door, key) == (public, key_pair(door, b"applicant" + nonce)[0])
    request_id = content_hash(CONTEXT + b"device" + pack([key, device, person, nonce, []]))
    for signer, one in zip((key, device, person), signatures, strict=True):
        sodium.crypto_sign_open(one + CONTEXT + b"request" + group_id + request_id, signer)
    unsigned = pack([request, door, date, greeting, b""])
    sodium.crypto_sign_open(signature + CONTEXT + b"application" + group_id + unsigned, device)
    opener = sodium.crypto_sign_ed25519_sk_to_curve25519(private)
    plain = sodium.crypto_box_open(greeting[32:], bytes(24), greeting[:32], opener)
    assert plain == vector["greeting"].encode().ljust(256, b"\0")
