"""Expected bytes are built here from the formulas of docs/wire/knocks.md, with the libraries alone."""

import hashlib
from contextlib import suppress

import pytest
from blake3 import blake3
from hypothesis import given
from hypothesis import strategies as st
from nacl.public import Box, PrivateKey
from nacl.signing import SigningKey

from kits.knock_kit import ADA, BEN, CEM, box_of, knock_of, sealed
from kits.named_rows import table
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.knock import (
    MAX_ADDRESSES,
    MAX_KNOCKS,
    TAG_BYTES,
    Knock,
    decode_body,
    decode_box,
    group_tag,
    open_knock,
    seal_knock,
)

C = b"kukuri-sidecar/knock/1\x00"
ONE_TIME = bytes(range(32))
V4 = bytes([93, 184, 216, 34, 0x11, 0x51])
V6 = bytes.fromhex("2a00 1450 0000 0000 0000 0000 0000 0001 0007")
ADDRESSES = (SocketAddr("93.184.216.34", 4433), SocketAddr("2a00:1450::1", 7))
KNOCK = Knock(BEN.endpoint_id, 1 << 40, True, ADDRESSES, b"t" * 16, b"hello")


def binary(data):
    return b"\xc4%c%b" % (len(data), data)


def body(sender=BEN.endpoint_id, at_ms=1 << 40, addresses=(V4, V6), tag=b"t" * 16, further=()):
    """Return MessagePack, written out by its specification."""
    listed = bytes([0x90 + len(addresses)]) + b"".join(map(binary, addresses))
    fields = [binary(sender), b"\xcf" + at_ms.to_bytes(8), b"\xc3", listed, binary(tag), binary(b"hello")]
    return bytes([0x96 + len(further)]) + b"".join([*fields, *further])


def boxed(plain, to=ADA):
    key = PrivateKey(ONE_TIME)
    receiver = SigningKey(to.seed).verify_key.to_curve25519_public_key()
    return bytes(key.public_key) + Box(key, receiver).encrypt(plain, bytes(24)).ciphertext


def signed(signer=BEN, to=ADA, context=C):
    return SigningKey(signer.seed).sign(context + to.endpoint_id + body()).signature + body()


def test_a_knock_has_the_documented_bytes():
    assert seal_knock(KNOCK, BEN, ADA.endpoint_id, ONE_TIME) == boxed(signed())
    assert open_knock(boxed(signed()), ADA) == KNOCK


def test_a_box_has_the_documented_bytes():
    key = SigningKey(hashlib.sha512(C + ADA.endpoint_id).digest()[:32])
    signature = key.sign(b"3:seqi7e1:vl3:new5:oldere").signature
    assert box_of(b"new", b"older", seq=7) == (bytes(key.verify_key), 7, b"l3:new5:oldere", signature, b"")


def test_a_tag_has_the_documented_bytes():
    secret = b"i" * 32 + b"k" * 32
    assert group_tag(secret, BEN.endpoint_id) == blake3(C + secret + BEN.endpoint_id).digest()[:16]


@table(
    "data",
    {
        "sealed for another": boxed(signed(), to=CEM),
        "passed on by its receiver": boxed(signed(to=CEM)),
        "signed by another": boxed(signed(signer=CEM)),
        "signed for another purpose": boxed(signed(context=b"")),
        "changed after signing": boxed(signed()[:-1] + b"!"),
        "only a signature": boxed(signed()[:64]),
        "a key of low order": bytes(32) + boxed(signed())[32:],
    },
)
def test_a_false_knock_does_not_open(data):
    with pytest.raises(DecodeError):
        open_knock(data, ADA)


def test_no_cut_or_changed_knock_opens():
    whole = sealed(BEN)
    assert open_knock(whole, ADA) == knock_of(BEN)
    for at in range(len(whole)):
        for data in (whole[:at], whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :]):
            with pytest.raises(DecodeError):
                open_knock(data, ADA)


def test_nothing_is_sealed_for_an_id_that_is_no_key():
    assert seal_knock(KNOCK, BEN, EndpointId(bytes(32)), ONE_TIME) is None


@table(
    ("most", "beyond"),
    {
        "addresses": (body(addresses=[V6] * MAX_ADDRESSES), body(addresses=[V6] * (MAX_ADDRESSES + 1))),
        "an address": (body(addresses=[V6]), body(addresses=[V6 + b"!"])),
        "the tag": (body(tag=bytes(TAG_BYTES)), body(tag=bytes(TAG_BYTES + 1))),
        "the date": (body(at_ms=(1 << 48) - 1), body(at_ms=1 << 48)),
        "a long sender": (body(), body(sender=bytes(33))),
        "a short sender": (body(), body(sender=bytes(31))),
    },
)
def test_a_body_is_bounded(most, beyond):
    assert decode_body(most).hello == b"hello"
    with pytest.raises(DecodeError):
        decode_body(beyond)


def test_further_fields_are_ignored():
    assert decode_body(body(further=[b"\x01", b"\xa1\xff", b"\x91" * 700 + b"\xc0"])) == KNOCK


@table(
    ("value", "count"),
    {
        "empty": (b"le", 0),
        "the most knocks": (b"l" + b"1:k" * MAX_KNOCKS + b"e", MAX_KNOCKS),
        "one knock more": (b"l" + b"1:k" * (MAX_KNOCKS + 1) + b"e", None),
        "1,000 bytes": (b"l994:" + bytes(994) + b"e", 1),
        "one byte more": (b"l995:" + bytes(995) + b"e", None),
        "no list": (b"de", None),
        "a number in it": (b"l1:ki1ee", None),
        "deeply nested": (b"l" * 500 + b"e" * 500, None),
        "cut": (b"l1:k", None),
    },
)
def test_what_is_a_box(value, count):
    if count is None:
        with pytest.raises(DecodeError):
            decode_box(value)
    else:
        assert len(decode_box(value)) == count


@table(
    ("sizes", "kept"),
    {
        "to the last byte": ([500, 490], [500, 490]),
        "one byte more": ([500, 491], [500]),
        "a small one behind a large one": ([600, 500, 200], [600, 200]),
        "one knock too many": (range(MAX_KNOCKS + 1), list(range(MAX_KNOCKS))),
    },
)
def test_a_box_keeps_the_first_knocks_that_fit(sizes, kept):
    assert list(map(len, decode_box(box_of(*map(bytes, sizes)).value))) == kept


@given(st.integers(0, len(body())), st.binary(max_size=6), st.integers(0, 6))
def test_a_damaged_body_is_refused_or_within_its_bounds(at, new, cut):
    with suppress(DecodeError):
        knock = decode_body(body()[:at] + new + body()[at + cut :])
        assert len(knock.sender) == 32
        assert len(knock.addresses) <= MAX_ADDRESSES
