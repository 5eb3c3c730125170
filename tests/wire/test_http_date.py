from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.http_date import decode_http_date, encode_http_date


@given(st.integers(0, 253_402_300_799))
def test_a_date_is_read_back(unix_s: int) -> None:
    assert decode_http_date(encode_http_date(unix_s)) == unix_s


def test_the_examples_of_rfc_9110() -> None:
    forms = ["Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994"]
    assert encode_http_date(784_111_777) == forms[0]
    assert set(map(decode_http_date, forms)) == {784_111_777}


def test_a_time_beyond_all_calendars_is_the_last_of_them() -> None:
    assert encode_http_date(1 << 62) == "Fri, 31 Dec 9999 23:59:59 GMT"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "Sun, 31 Feb 1994 08:49:37 GMT",
        "Sun, 06 Nov 1994 08:60:37 GMT",
        "Sun, 06 Nov 99999999999999999999 08:49:37 GMT",
    ],
)
def test_what_is_no_date(text: str) -> None:
    with pytest.raises(DecodeError, match="http date"):
        decode_http_date(text)
