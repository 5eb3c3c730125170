from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.history import (
    MAX_PAGE_MESSAGES,
    MAX_RANGES,
    HistoryPage,
    HistoryRequest,
    decode_history,
    encode_history,
)

TOPIC = b"t" * 32


def request(ranges: int) -> HistoryRequest:
    return HistoryRequest(TOPIC, 1, b"p" * 46, 2, 3, 4, 5, ((b"s" * 36, 6, 7),) * ranges)


def page(messages: int) -> HistoryPage:
    return HistoryPage(TOPIC, 1, False, (b"e" * 128,) * messages)


def test_the_documented_layout() -> None:
    bounds = "0000000000000002 00000003 00000004 00000005"
    assert encode_history(request(1)) == bytes.fromhex(
        f"00 {TOPIC.hex()} 00000001 {'70' * 46} {bounds} {'73' * 36} 00000006 00000007"
    )
    assert encode_history(page(1)) == bytes.fromhex(f"01 {TOPIC.hex()} 00000001 00 8001 {'65' * 128}")


@pytest.mark.parametrize(("make", "bound"), [(request, MAX_RANGES), (page, MAX_PAGE_MESSAGES)])
def test_bounds(make, bound: int) -> None:
    for count in (bound - 1, bound):
        assert decode_history(encode_history(make(count))) == make(count)
    with pytest.raises(DecodeError, match="too many"):
        decode_history(encode_history(make(bound + 1)))


@given(st.integers(0, 2), st.binary(max_size=300))
def test_any_bytes_are_decoded_skipped_or_refused(kind: int, rest: bytes) -> None:
    with suppress(DecodeError):
        assert (decode_history(bytes([kind]) + rest) is None) == (kind == 2)
