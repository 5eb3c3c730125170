"""Rounded deadlines: never early, at most a millisecond late, and exact on uvloop."""

from __future__ import annotations

from math import inf, nextafter

from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.net.clock import Instants, whole_ms


@given(st.floats(0, 1e8))
def test_a_whole_millisecond_is_never_early(moment: float) -> None:
    later = whole_ms(moment)
    assert moment <= later + 1e-8 < moment + 0.0011 + 1e-8
    assert later == round(later * 1000) / 1000, "as `loop.time()` will say it"


def test_what_never_comes_stays_so() -> None:
    assert (whole_ms(inf), whole_ms(-inf)) == (inf, -inf)
    instants = Instants(lambda: 5_000)
    assert (instants.date_ms(inf, 0), instants.date_ms(None, 0), instants.date_ms(1.5, 0)) == (
        None,
        None,
        6_500,
    )


def test_a_whole_millisecond_is_never_before_its_moment() -> None:
    """Otherwise a virtual clock would stop at a deadline that has not been reached."""
    for ms in range(1, 20_000):
        moment = nextafter(ms / 1000, inf)
        assert moment <= whole_ms(moment) < moment + 0.0011
