from __future__ import annotations

from contextlib import suppress
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kits.calls import calls_of
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.bencode import (
    MAX_BYTES,
    MAX_DEPTH,
    MAX_DIGITS,
    MAX_ITEMS,
    Encoded,
    decode,
    encode,
)
from samples import dht_strategies as ds
from samples.vector_files import mainline
from samples.wire_strategies import damaged


def plain(value: Any) -> Any:
    """Write a value as the vectors do: keys as text, strings as hex."""
    if isinstance(value, dict):
        return {key.decode(): plain(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [plain(inner) for inner in value]
    return value if isinstance(value, int) else {"hex": value.hex()}


@pytest.mark.parametrize("vector", mainline("krpc_messages"))
def test_messages_of_the_beps(vector: Any) -> None:
    data = bytes.fromhex(vector["bytes"])
    assert plain(decode(data)) == vector["decoded"]
    assert encode(decode(data)) == data


@pytest.mark.parametrize("vector", mainline("krpc_captured"))
def test_datagrams_of_real_peers_are_canonical(vector: Any) -> None:
    for data in (bytes.fromhex(vector["query"]), bytes.fromhex(vector["reply"])):
        assert encode(decode(data)) == data


@given(ds.bencodables)
def test_what_is_written_is_read(value: Any) -> None:
    assert decode(encode(value)) == value


@given(st.binary(max_size=60) | damaged(ds.bencodables.map(encode)))
def test_one_value_has_one_form(data: bytes) -> None:
    try:
        value = decode(data)
    except DecodeError:
        return
    assert encode(value) == data


@pytest.mark.parametrize(
    ("data", "offset"),
    [
        (b"", 0),
        (b"x", 0),
        (b"i1", 0),
        (b"ie", 0),
        (b"i-0e", 0),
        (b"i01e", 0),
        (b"i+1e", 0),
        (b"i1_0e", 0),
        (b"i 1e", 0),
        (b"i--1e", 0),
        (b"01:a", 0),
        (b"1_0:aaaaaaaaaa", 0),
        (b"-1:", 0),
        (b"2:a", 2),
        (b"99999:a", 0),
        (b"1:ab", 3),
        (b"i1ei2e", 3),
        (b"l", 1),
        (b"li1e", 4),
        (b"d", 1),
        (b"di1ei2ee", 1),
        (b"d1:a", 4),
        (b"d1:ae", 4),
        (b"d1:ai1e1:ai2ee", 7),
        (b"d1:bi1e1:ai2ee", 7),
        (b"d1:ai1e0:i2ee", 7),
        (b"e", 0),
    ],
)
def test_what_is_refused_and_where(data: bytes, offset: int) -> None:
    with pytest.raises(DecodeError) as caught:
        decode(data)
    assert (caught.value.codec, caught.value.offset) == ("bencode", offset)


def test_keys_are_sorted_as_bytes_and_encoded_parts_stay() -> None:
    assert encode({b"b": 1, b"a": (b"x", 2), b"B": {}}) == b"d1:Bde1:al1:xi2ee1:bi1ee"
    assert encode({b"v": Encoded(b"i7e")}) == b"d1:vi7ee"


@pytest.mark.parametrize(("over", "fits"), [(-1, True), (0, True), (1, False)])
def test_limits(over: int, fits: bool) -> None:
    size = MAX_BYTES + over - len(b"2043:")
    depth, items, digits = MAX_DEPTH + over, MAX_ITEMS + over, MAX_DIGITS + over
    for data in (
        b"%d:" % size + bytes(size),
        b"l" * depth + b"e" * depth,
        b"l" + b"0:" * (items - 1) + b"e",
        b"i" + b"9" * digits + b"e",
        b"i-" + b"9" * digits + b"e",
    ):
        if fits:
            assert encode(decode(data)) == data
        else:
            with pytest.raises(DecodeError):
                decode(data)


@pytest.mark.parametrize(
    "bomb",
    [
        b"l" * MAX_BYTES,
        b"d0:" * (MAX_BYTES // 3),
        b"l" + b"le" * (MAX_BYTES // 2 - 1),
        b"i" + b"9" * (MAX_BYTES - 2) + b"e",
        b"d" + b"".join(b"4:%04di1e" % i for i in range(200)) + b"e",
        b"1" * MAX_BYTES,
        b"l" * 10_000_000,
    ],
)
def test_a_bomb_costs_a_few_calls_for_each_byte_that_is_allowed(bomb: bytes) -> None:
    def attempt() -> None:
        with suppress(DecodeError):
            decode(bomb)

    assert calls_of(attempt) < 2 * MAX_BYTES
