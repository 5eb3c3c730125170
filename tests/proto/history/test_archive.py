import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.proto.history.archive import MS_PER_HOUR, Archive
from kukuri_sidecar.proto.history.limits import MAX_MESSAGES, MAX_TOMBSTONES, HistoryLimits
from kukuri_sidecar.wire.history import MAX_RANGES, HistoryRequest, position_at

NOW_MS = 1_700_000_000_000
NUMBERS = st.sets(st.tuples(st.integers(0, 2), st.integers(1, 12)))


def position(session: int, seq: int) -> bytes:
    return NOW_MS.to_bytes(6) + session.to_bytes(36) + seq.to_bytes(4)


def archive_of(numbers, most: int = MAX_MESSAGES) -> Archive:
    archive = Archive(HistoryLimits(1, most, 1 << 20), 120_000)
    for number in numbers:
        assert archive.add(position(*number), b"x", NOW_MS)
    return archive


@given(NUMBERS, NUMBERS)
def test_exactly_the_difference_is_missing(ours: set, theirs: set) -> None:
    request = HistoryRequest(bytes(32), 1, position_at(0), NOW_MS, 99, 99, 99, archive_of(theirs).ranges())
    wanted = [position(*number) for number in sorted(ours - theirs, reverse=True)]
    assert list(archive_of(ours).missing(request)) == wanted


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_the_bounds_of_age_ranges_and_tombstones(beyond: int) -> None:
    archive = archive_of((1, 2 * seq) for seq in range(MAX_RANGES + beyond))
    assert len(archive.ranges()) == MAX_RANGES + min(0, beyond)
    archive = archive_of(((1, seq) for seq in range(MAX_TOMBSTONES + beyond + 1)), most=1)
    assert len(archive.tombstones) == MAX_TOMBSTONES + min(0, beyond)
    archive.trim(NOW_MS + MS_PER_HOUR + beyond)
    assert (len(archive), len(archive.tombstones)) == (beyond <= 0, 1)


def test_messages_are_kept_again_after_the_clock_was_set_back() -> None:
    archive, true_ms = archive_of([(1, 1), (1, 2)], most=1), NOW_MS - MS_PER_HOUR
    archive.trim(true_ms)
    archive.add(position_at(true_ms), b"current", true_ms)
    assert list(archive.newest_first()) == [(position_at(true_ms), b"current")]


def test_a_message_that_is_too_old_to_keep_is_new_once() -> None:
    archive = archive_of([(1, 2), (1, 3)], most=1)
    assert [archive.add(position(1, seq), b"x", NOW_MS) for seq in (1, 1, 2, 3)] == [
        True,
        False,
        False,
        False,
    ]
