from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kukuri_sidecar.proto.history.archive import MS_PER_HOUR, Archive

from kukuri_sidecar.proto.history.limits import MAX_HOLES, MAX_MESSAGES, MAX_TOMBSTONES, HistoryLimits
from kukuri_sidecar.wire.history import MAX_RANGES, HistoryRequest, numbering_of, position_at

NOW_MS = 1_700_000_000_000
DAY_MS = 24 * MS_PER_HOUR
NUMBER = st.tuples(st.integers(0, 3), st.integers(1, 12))
NUMBERS = st.sets(NUMBER)
EITHER_LIMIT = pytest.mark.parametrize("limits", [HistoryLimits(1, 6, 999), HistoryLimits(1, 999, 6)])


def source(author: int, session: int = 0) -> bytes:
    return author.to_bytes(32) + session.to_bytes(4)


def position(author: int, seq: int, time_ms: int = NOW_MS, session: int = 0) -> bytes:
    return time_ms.to_bytes(6) + source(author, session) + seq.to_bytes(4)


def add(archive: Archive, *number: int, content: bytes = b"x", wall_ms: int = NOW_MS) -> bool:
    return archive.add(position(*number), content, 0.0, wall_ms)


def archive_of(numbers, most: int = MAX_MESSAGES) -> Archive:
    archive = Archive(HistoryLimits(1, most, 1 << 20))
    for number in numbers:
        assert add(archive, *number)
    return archive


def restarted(archive: Archive) -> Archive:
    other = Archive(archive.limits)
    other.merge(archive.rows, 0.0, NOW_MS)
    return other


def kept(archive: Archive) -> list[tuple[int, int]]:
    numbers = (numbering_of(one) for one, _ in archive.newest_first())
    return sorted((int.from_bytes(name[:32]), seq) for name, seq in numbers)


def request_of(archive: Archive) -> HistoryRequest:
    most, size = archive.limits.max_messages, archive.limits.max_bytes
    return HistoryRequest(bytes(32), 1, archive.floor(NOW_MS), NOW_MS, most, size, 99, archive.ranges())


@given(NUMBERS, NUMBERS)
def test_exactly_the_difference_is_missing(ours: set, theirs: set) -> None:
    wanted = [position(*number) for number in sorted(ours - theirs, reverse=True)]
    assert archive_of(ours).missing(request_of(archive_of(theirs))) == wanted


@given(st.lists(st.tuples(NUMBER, st.integers(1, 9), st.booleans()), max_size=80))
def test_any_arrivals_are_new_once_stay_in_the_limits_and_are_saved(arrivals: list) -> None:
    archive, seen, file = Archive(HistoryLimits(1, 7, 30)), set(), {}
    for number, size, is_saved in [*arrivals, ((9, 1), 1, True)]:
        before = Counter(author for author, _ in kept(archive))
        assert add(archive, *number, content=bytes(size)) == (number not in seen)
        seen.add(number)
        assert len(archive) <= 7
        assert archive.size_bytes == sum(map(len, archive.rows.values())) <= 30
        if sum(before.values()) < 7 and archive.size_bytes <= 21:
            assert not before - Counter(author for author, _ in kept(archive)), "evicted without need"
        if is_saved:
            added, removed = archive.take_changes()
            for one in removed:
                del file[one]
            file |= added
            assert file == archive.rows
    archive = restarted(archive)
    assert not any(add(archive, *number) for number in seen)
    assert archive_of(seen).missing(request_of(archive)) == []


@EITHER_LIMIT
def test_a_chatty_author_evicts_its_own_messages_whatever_its_sessions(limits: HistoryLimits) -> None:
    archive = Archive(limits)
    for number in [(1, 1), (1, 2), *((2, seq, NOW_MS + seq, seq) for seq in range(1, 51))]:
        add(archive, *number, wall_ms=NOW_MS + 99)
    assert kept(archive) == [(1, 1), (1, 2), (2, 47), (2, 48), (2, 49), (2, 50)]


def test_the_limit_that_is_exceeded_decides_who_takes_most() -> None:
    archive = Archive(HistoryLimits(1, 5, 24))
    for author, seq, size in [(1, 1, 1), (1, 2, 1), (1, 3, 1), (2, 1, 11), (2, 2, 11)]:
        add(archive, author, seq, content=bytes(size))
    assert kept(archive) == [(1, 1), (1, 2), (1, 3), (2, 2)]
    for seq in (1, 2):
        add(archive, 3, seq)
    assert kept(archive) == [(1, 2), (1, 3), (2, 2), (3, 1), (3, 2)]


@EITHER_LIMIT
def test_a_requester_with_less_room_gets_a_fair_part(limits: HistoryLimits) -> None:
    keeper = archive_of([(1, 1), (1, 2), *((2, seq) for seq in range(1, 51))])
    wanted = [*(position(2, seq) for seq in (50, 49, 48, 47)), position(1, 2), position(1, 1)]
    assert keeper.missing(request_of(Archive(limits))) == wanted


@EITHER_LIMIT
def test_a_date_in_the_future_gives_no_advantage(limits: HistoryLimits) -> None:
    archive = Archive(limits)
    for seq in range(1, 7):
        add(archive, 1, seq, NOW_MS + DAY_MS)
    for number in [(2, 1), (2, 2), (2, 3), (1, 11, NOW_MS + 1, 1), (1, 12, NOW_MS + 1, 1)]:
        add(archive, *number, wall_ms=NOW_MS + 1)
    assert kept(archive) == [(1, 6), (1, 11), (1, 12), (2, 1), (2, 2), (2, 3)]


@pytest.mark.parametrize("wrong_ms", [NOW_MS + 2 * DAY_MS, DAY_MS])
@pytest.mark.parametrize("confirmed_ms", [None, NOW_MS])
def test_a_wrong_date_deletes_nothing(wrong_ms: int, confirmed_ms: int | None) -> None:
    archive = archive_of([(1, 1), (1, 2), (1, 3)], most=2)
    rows = dict(archive.rows)
    archive.expire(3599.0, wrong_ms, confirmed_ms and min(confirmed_ms, wrong_ms))
    assert archive.rows == rows
    if wrong_ms > NOW_MS:
        assert kept(archive) == list(archive.numbered(source(1), 0, 9)) == []
        assert archive.missing(request_of(archive_of([]))) == []
    archive.trim(NOW_MS)
    assert kept(archive) == [(1, 2), (1, 3)]


@pytest.mark.parametrize("beyond", [-1, 0, 1])
@pytest.mark.parametrize("way", ["confirmed", "held"])
def test_old_messages_are_deleted_without_a_trace(way: str, beyond: int) -> None:
    archive, wall_ms = archive_of([(1, 1)]), NOW_MS + DAY_MS
    if way == "held":
        archive.expire(3599.0 + beyond, wall_ms, None)
    else:
        archive.expire(0.0, wall_ms, NOW_MS + MS_PER_HOUR + beyond)
    assert len(archive) == (beyond <= 0)
    assert len(archive_of([(1, 1)]).missing(request_of(restarted(archive)))) == (beyond > 0)


def test_hidden_messages_make_room_first() -> None:
    archive, later_ms = archive_of([(1, 1)], most=2), NOW_MS + DAY_MS
    for seq in (1, 2):
        add(archive, 2, seq, later_ms, wall_ms=later_ms)
    assert (kept(archive), len(archive.tombstones)) == ([(2, 1), (2, 2)], 0)


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_the_bounds_of_age_ranges_and_tombstones(beyond: int) -> None:
    archive = archive_of((1, 2 * seq + 1) for seq in range(MAX_RANGES + beyond))
    assert len(archive.ranges()) == MAX_RANGES + min(0, beyond)
    archive = archive_of(((author, 1) for author in range(MAX_TOMBSTONES + beyond + 1)), most=1)
    assert len(archive.tombstones) == MAX_TOMBSTONES + min(0, beyond)
    assert not restarted(archive).wants(position(0, 1), NOW_MS + 1)
    archive.trim(NOW_MS + MS_PER_HOUR + beyond)
    assert len(kept(archive)) == (beyond <= 0)


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_a_delayed_message_is_new_however_many_holes_there_are(beyond: int) -> None:
    count = MAX_HOLES + beyond
    archive = archive_of(((1, 2 * seq) for seq in range(1, count + 2)), most=1)
    assert all(add(archive, 1, 2 * seq - 1) for seq in range(count, 0, -1))
    assert add(archive, 1, 2) == (beyond > 0)


def test_the_newest_tombstone_of_a_released_sidecar_holds_for_all_sources() -> None:
    archive = archive_of([])
    archive.merge({position(1, 1, NOW_MS - 5): b"", position(2, 1): b"x"}, 0.0, NOW_MS)
    assert (kept(archive), restarted(archive).floor(NOW_MS)) == ([(2, 1)], position_at(NOW_MS - 5))


def test_rows_that_come_and_go_between_two_saves_are_never_written() -> None:
    added, removed = archive_of(((1, seq) for seq in range(1, 100)), most=1).take_changes()
    assert (added, removed) == ({position_at(0): b"", position(1, 98): b"", position(1, 99): b"x"}, [])


def test_messages_are_found_by_number() -> None:
    archive = archive_of([(1, 9), (1, 2), (2, 3), (1, 5), (1, 2**32 - 1)])
    assert [seq for seq, _ in archive.numbered(source(1), 3, 2**32)] == [5, 9, 2**32 - 1]
    assert [archive.holds(source(author), 3) for author in (1, 2, 3)] == [False, True, False]
