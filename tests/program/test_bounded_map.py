"""The dict that drops its oldest entry."""

import pytest

from kukuri_sidecar.bounded_map import BoundedMap


@pytest.mark.parametrize(
    ("written", "added", "renewed"),
    [
        ("ab", "ab", "ab"),
        ("abc", "abc", "abc"),
        ("abcd", "bcd", "bcd"),
        ("abcb", "abc", "acb"),
        ("abcad", "bcd", "cad"),
    ],
)
def test_the_oldest_entry_goes(written, added, renewed):
    for write, kept in ((BoundedMap.add, added), (BoundedMap.renew, renewed)):
        entries = BoundedMap(3)
        for number, key in enumerate(written):
            assert write(entries, key, number) == number
        assert list(entries.items()) == [(key, written.rindex(key)) for key in kept]
