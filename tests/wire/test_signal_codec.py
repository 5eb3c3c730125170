"""The bytes of signals, as docs/wire/signals.md has them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kits.named_rows import table
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire import signals
from kukuri_sidecar.wire.signals import LiveValue, decode_value, encode_value

START = bytes.fromhex("e2 0102030405060708")
HEAD = START + bytes(8)


def test_the_example_of_the_manual():
    data = START + bytes.fromhex("0a0b0c0d 00000007 01 63 5b332c345d")
    value = LiveValue(0x0A0B0C0D, 7, "c", b"[3,4]")
    assert (decode_value(data), signals.tag_of(data), START + encode_value(value)) == (value, START[1:], data)
    assert signals.encode_repeat(258, data) == b"\1\2" + data
    assert signals.split_repeat(b"\1\2" + data) == (258, data)


def test_the_largest_signal_fits_a_frame():
    value = LiveValue(signals.NUMBERS - 1, signals.NUMBERS - 1, "k" * 64, bytes(1_024))
    assert decode_value(START + encode_value(value)) == value
    assert len(signals.encode_repeat(60_000, START + encode_value(value))) == signals.MAX_REPEAT_BYTES


@table(
    "data",
    {
        "no length of the key": HEAD,
        "another first byte": b"\xe1" + HEAD[1:] + b"\0",
        "the key is cut off": HEAD + b"\2k",
        "the key is too long": HEAD + b"\x41" + b"k" * 65,
        "the payload is too long": HEAD + bytes(1 + 1_025),
        "the key is no text": HEAD + b"\1\xff",
    },
)
def test_what_is_refused(data):
    with pytest.raises(DecodeError):
        decode_value(data)


@given(st.binary(max_size=100))
def test_any_bytes_are_refused_or_read_whole(rest):
    try:
        value = decode_value(START + rest)
    except DecodeError:
        return
    assert encode_value(value) == rest
