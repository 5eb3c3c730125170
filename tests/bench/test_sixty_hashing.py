"""Argon2's memory is excused only while it is mapped."""

import pytest

from bench.sixty_hashing import Sample, peaks

BEFORE, AFTER = [Sample(60, 80), Sample(68, 81)], [Sample(68, 82)]
HASHING = [Sample(102, 90), Sample(102, 115), Sample(68, 115)]


def test_the_hashing_has_a_peak_of_its_own():
    assert peaks([*BEFORE, *HASHING, *AFTER]) == (82, 115)


def test_as_much_memory_at_another_time_is_not_excused():
    assert peaks([*BEFORE, *HASHING, *HASHING, *AFTER]) == (115, 115)
    assert peaks([Sample(30, 70), Sample(68, 110), *HASHING, *AFTER]) == (110, 115)


def test_memory_that_is_mapped_but_not_used_is_not_taken_for_the_hashing():
    assert peaks([*BEFORE, Sample(102, 81), Sample(68, 81), *HASHING, *AFTER]) == (82, 115)


@pytest.mark.parametrize("samples", [BEFORE + AFTER, BEFORE + HASHING[:2]])
def test_a_backup_without_a_whole_hashing_gives_no_figure(samples):
    with pytest.raises(RuntimeError, match="Argon2"):
        peaks(samples)
