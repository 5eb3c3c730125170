from __future__ import annotations

import email.utils
from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.http_date import decode_http_date, encode_http_date


@given(st.integers(0, 253_402_300_799))
def test_dates_are_what_others_write(unix_s: int) -> None:
    at = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(
        seconds=unix_s
    )  # gmtime of Windows ends in the year 3000
    text = email.utils.format_datetime(at, usegmt=True)
    assert encode_http_date(unix_s) == text
    assert decode_http_date(text) == unix_s


def test_a_time_beyond_all_calendars_is_the_last_of_them() -> None:
    assert encode_http_date(1 << 62) == "Fri, 31 Dec 9999 23:59:59 GMT"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "Sunday, 06-Nov-94 08:49:37 GMT",
        "Sun, 06 Nov 1994 08:49:37 CET",
        "Sun, 31 Feb 1994 08:49:37 GMT",
        "Sun, 06 Nov 1994 08:60:37 GMT",
        "Sun, 06 Nov 0000 08:49:37 GMT",
    ],
)
def test_what_is_no_date(text: str) -> None:
    with pytest.raises(DecodeError, match="http date"):
        decode_http_date(text)
