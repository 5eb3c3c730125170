"""What a store keeps, evicts and says of itself."""

from collections import Counter
from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kukuri_sidecar.proto.history.answers import missing
from kukuri_sidecar.proto.history.limits import MAX_TOMBSTONES, MS_PER_HOUR, HistoryLimits
from kukuri_sidecar.proto.history.store import END
from kukuri_sidecar.rooms.history.ledger import ALONE
from kukuri_sidecar.rooms.history.store import BURST_ROWS, OVERFILL_BYTES, OVERFILL_ROWS
from kukuri_sidecar.wire.history import MAX_RANGES, HistoryRequest
from kukuri_sidecar.wire.reconcile import SUM_MODULUS, Kind, term_of
from rooms.history.stores import NOW_MS, add, kept, new_store, position, positions, settle, source, store_of

DAY_MS = 24 * MS_PER_HOUR
NUMBER = st.tuples(st.integers(0, 3), st.integers(1, 12))
NUMBERS = st.sets(NUMBER)
EITHER_LIMIT = pytest.mark.parametrize("limits", [HistoryLimits(1, 6, 999), HistoryLimits(1, 999, 6)])
LIMITS = st.sampled_from(
    [HistoryLimits(1, 7, 30), HistoryLimits(1, 3, 99), *map(HistoryLimits.forever, (40, 90))]
)


def lacking(store, asker):
    limits, after = asker.limits, asker.floor(Kind.MESSAGE).ljust(46, b"\0")
    request = HistoryRequest(
        bytes(32), 1, after, NOW_MS, limits.max_messages, limits.max_bytes, 99, asker.held()
    )
    return [one for one, _ in missing(store, request)]


def at(store, wall_ms):
    store.wall_ms = lambda: wall_ms
    return store


def check_summaries(store):
    """Every summary must equal what the rows give."""
    query, totals = store.database.query, store.totals
    rows = query("SELECT kind, position, rank, length(envelope) FROM entries")
    rolling = [row for row in rows if row[2] is not None]
    assert (totals.count, totals.size_bytes) == (len(rows), sum(row[3] for row in rows))
    assert (totals.rolling_count, totals.rolling_bytes) == (len(rolling), sum(row[3] for row in rolling))
    assert dict(query("SELECT author, count FROM shares")) == Counter(row[1][6:38] for row in rolling)
    assert dict(query("SELECT source, count FROM sources WHERE count")) == Counter(
        row[1][6:42] for row in rows
    )
    for name, low, high in query("SELECT source, low, high FROM sources"):
        numbers = [int.from_bytes(row[1][42:]) for row in rows if row[1][6:42] == name]
        assert (low, high) == (min(numbers, default=0), max(numbers, default=0))
    assert [(totals.tombstones,)] == query("SELECT count(*) FROM sources WHERE evicted")
    for kind in Kind:
        ours = [row[1] for row in rows if row[0] == kind]
        ((count, total),) = store.sums(kind, [b"", END])
        assert (count, total % SUM_MODULUS) == (len(ours), sum(map(term_of, ours)) % SUM_MODULUS)


@settings(max_examples=40)
@given(NUMBERS, NUMBERS)
def test_exactly_the_difference_is_missing(ours, theirs):
    wanted = [position(*number) for number in sorted(ours - theirs, reverse=True)]
    assert lacking(store_of(ours), store_of(theirs)) == wanted


@settings(max_examples=60)
@given(
    LIMITS,
    st.lists(
        st.tuples(NUMBER, st.integers(1, 9), st.sampled_from(Kind), st.booleans()) | LIMITS, max_size=60
    ),
)
def test_any_arrivals_and_changes_of_limits_keep_the_summaries_right(limits, steps):
    store, seen = new_store(limits), set()
    for step in steps:
        if isinstance(step, HistoryLimits):
            settle(store)
            if step.forever_bytes > store.limits.forever_bytes:  # There is room for evicted ones again.
                seen = {number for number in seen if store.kind_of(position(*number)[6:]) is not None}
            store.limits, store.is_untrimmed = step, True
            settle(store)
            continue
        number, size, kind, is_saved = step
        is_new = store.add(kind, position(*number), bytes(size), 0) is not None
        assert not (is_new and kind == Kind.MESSAGE and number in seen)
        seen |= {number} if is_new else set()
        if is_saved:
            settle(store)
            assert store.size_bytes <= store.limits.capacity_bytes
            assert store.limits.forever_bytes or len(store) <= store.limits.max_messages
    settle(store)
    check_summaries(store)
    restarted = new_store(store.limits, store.database)
    assert not any(restarted.is_new(Kind.MESSAGE, position(*number)) for number in seen)


@pytest.mark.parametrize("step_ms", [0, 100, 200], ids=["shuffled", "nearly in order", "in order"])
def test_sums_of_any_ranges_follow_inserts_and_deletions(rng, monkeypatch, step_ms):
    monkeypatch.setattr("kukuri_sidecar.rooms.replication.sums.BLOCK_ROWS", 8)
    store = new_store(HistoryLimits(1, 300, 1 << 20))
    for seq in range(1, 700):
        time_ms = NOW_MS - (700 - seq) * step_ms - rng.randrange(200)
        store.add(Kind.MESSAGE, position(rng.randrange(5), seq, time_ms), b"x", 0)
        if rng.random() < 0.2:
            settle(store)
    settle(store)
    check_summaries(store)
    every = positions(store)
    blocks = store.database.query("SELECT start, count FROM blocks ORDER BY start")
    for (low, count), (high, _) in pairwise([*blocks, (END, 0)]):
        assert count == sum(low <= one < high for one in every)
    for _ in range(30):
        bounds = sorted({one[: rng.choice((6, 46))] for one in rng.sample(every, 5)})
        parts = [[one for one in every if low <= one < high] for low, high in pairwise(bounds)]
        found = [(count, total % SUM_MODULUS) for count, total in store.sums(Kind.MESSAGE, bounds)]
        assert found == [(len(part), sum(map(term_of, part)) % SUM_MODULUS) for part in parts]
        for low in (b"", *bounds, END):
            assert store.count_from(Kind.MESSAGE, low) == sum(low <= one for one in every)
    monkeypatch.setattr(store, "commit", lambda: None)  # The next row stays unsaved.
    store.add(Kind.MESSAGE, position(6, 1), b"x", 0)
    assert store.count_from(Kind.MESSAGE, b"") == len(every) + 1


def test_sums_follow_the_removal_of_the_newest_row(monkeypatch):
    monkeypatch.setattr("kukuri_sidecar.rooms.replication.sums.BLOCK_ROWS", 8)
    store = new_store(HistoryLimits(1, 300, 1 << 20))
    for seq in range(1, 7):
        store.add(Kind.MESSAGE, position(1, seq), b"x", 0)
    settle(store)
    store.remove(position(1, 6))
    settle(store)
    assert len(store) == 5
    check_summaries(store)


@EITHER_LIMIT
def test_a_chatty_author_evicts_its_own_messages_whatever_its_sessions(limits):
    store = at(new_store(limits), NOW_MS + 99)
    for number in [(1, 1), (1, 2), *((2, seq, NOW_MS + seq, seq) for seq in range(1, 51))]:
        add(store, *number)
    assert kept(store) == [(1, 1), (1, 2), (2, 47), (2, 48), (2, 49), (2, 50)]


def test_the_limit_that_is_exceeded_decides_who_takes_most():
    store = new_store(HistoryLimits(1, 5, 24))
    for author, seq, size in [(1, 1, 1), (1, 2, 1), (1, 3, 1), (2, 1, 11), (2, 2, 11)]:
        add(store, author, seq, content=bytes(size))
    assert kept(store) == [(1, 1), (1, 2), (1, 3), (2, 2)]
    for seq in (1, 2):
        add(store, 3, seq)
    assert kept(store) == [(1, 2), (1, 3), (2, 2), (3, 1), (3, 2)]


@EITHER_LIMIT
def test_a_requester_with_less_room_gets_a_fair_part(limits):
    keeper = store_of([(1, 1), (1, 2), *((2, seq) for seq in range(1, 51))])
    wanted = [*(position(2, seq) for seq in (50, 49, 48, 47)), position(1, 2), position(1, 1)]
    assert lacking(keeper, new_store(limits)) == wanted


@EITHER_LIMIT
def test_a_date_in_the_future_gives_no_advantage(limits):
    store = new_store(limits)
    for seq in range(1, 7):
        add(store, 1, seq, NOW_MS + DAY_MS)
    for number in [(2, 1), (2, 2), (2, 3), (1, 11, NOW_MS + 1, 1), (1, 12, NOW_MS + 1, 1)]:
        add(at(store, NOW_MS + 1), *number)
    assert kept(store) == [(1, 6), (1, 11), (1, 12), (2, 1), (2, 2), (2, 3)]


def test_a_flood_by_many_keys_erases_nothing_before_it_and_news_still_get_in(rng):
    years = [(1, seq, NOW_MS - (400 - seq) * 3 * DAY_MS) for seq in range(1, 400)]
    store = store_of(years, HistoryLimits.forever(1_000))
    for author in range(2, 3_000):  # Their dates are spread over those years too.
        store.add(Kind.MESSAGE, position(author, 1, NOW_MS - rng.randrange(1, 1_200 * DAY_MS)), b"x", 0)
    settle(store)
    assert add(store, 1, 400)
    assert (kept(store)[:400], len(store)) == ([(1, seq) for seq in range(1, 401)], 1_000)
    check_summaries(store)


@pytest.mark.parametrize("count", [89, 90, 91, 100, 101])
def test_the_last_tenth_rolls_until_the_limit_is_raised(count):
    store = store_of(((1, seq) for seq in range(1, count + 1)), HistoryLimits.forever(100))
    assert store.totals.rolling_count == min(10, max(0, count - 90))
    assert [seq for _, seq in kept(store)] == [
        seq for seq in range(1, count + 1) if (seq, count) != (91, 101)
    ]
    store.limits, store.is_untrimmed = HistoryLimits.forever(200), True
    settle(store)
    assert (store.totals.rolling_count, store.wanted(Kind.MESSAGE, [position(1, 91)])[0]) == (
        0,
        count in (89, 90, 101),
    )


def test_ending_for_ever_trims_in_steps_and_fairly():
    store = store_of([(1, 1), *((2, seq) for seq in range(1, 3_501))], HistoryLimits.forever())
    store.limits, store.is_untrimmed = HistoryLimits(1, 3, 99), True
    store.commit()
    assert len(store) > 2_000
    settle(store)
    assert kept(store) == [(1, 1), (2, 3_499), (2, 3_500)]


@pytest.mark.parametrize("wrong_ms", [NOW_MS + 2 * DAY_MS, DAY_MS])
@pytest.mark.parametrize("confirmed_ms", [None, NOW_MS])
def test_a_wrong_date_deletes_nothing(wrong_ms, confirmed_ms):
    store = store_of([(1, 1), (1, 2), (1, 3)], HistoryLimits(1, 2, 99))
    at(store, wrong_ms).expire(confirmed_ms and min(confirmed_ms, wrong_ms), 0)
    settle(store)
    if wrong_ms > NOW_MS:
        assert kept(store) == list(store.numbered(source(1), 0, 9)) == lacking(store, new_store()) == []
    assert kept(at(store, NOW_MS)) == [(1, 2), (1, 3)]


@pytest.mark.parametrize("beyond", [-1, 0, 1])
@pytest.mark.parametrize("way", ["confirmed", "held"])
def test_old_messages_are_deleted_without_a_trace(way, beyond):
    store = at(store_of([(1, 1)]), NOW_MS + DAY_MS)
    store.expire(*((None, store.last - 1 + beyond) if way == "held" else (NOW_MS + MS_PER_HOUR + beyond, 0)))
    settle(store)
    assert len(store) == (beyond <= 0)
    assert at(store, NOW_MS).wanted(Kind.MESSAGE, [position(1, 1)])[0] == (beyond > 0)


def test_hidden_messages_make_room_first():
    later_ms = NOW_MS + DAY_MS
    store = at(store_of([(1, 1)], HistoryLimits(1, 2, 99)), later_ms)
    for seq in (1, 2):
        add(store, 2, seq, later_ms)
    assert (kept(store), store.totals.tombstones) == ([(2, 1), (2, 2)], 0)


@pytest.mark.parametrize("beyond", [-1, 0, 1])
@pytest.mark.repeated
def test_the_bounds_of_age_ranges_and_tombstones(beyond, monkeypatch):
    most = 100 if beyond < 0 else MAX_TOMBSTONES  # The other cases fill the real bound.
    if beyond < 0:
        monkeypatch.setattr("kukuri_sidecar.rooms.history.retention.MAX_TOMBSTONES", most)
    store = store_of((1, 2 * seq + 1) for seq in range(MAX_RANGES + beyond))
    assert len(store.held()) == MAX_RANGES + min(0, beyond)
    store = store_of(((author, 1) for author in range(most + beyond + 1)), HistoryLimits(1, 1, 9))
    assert store.totals.tombstones == most + min(0, beyond)
    assert not any(store.wanted(Kind.MESSAGE, [position(author, 1)])[0] for author in range(5))
    assert len(kept(at(store, NOW_MS + MS_PER_HOUR + beyond))) == (beyond <= 0)


def test_messages_are_found_by_number_whether_saved_or_not():
    store = store_of([(1, 9), (1, 2), (2, 3), (1, 2**32 - 1)])
    store.add(Kind.MESSAGE, position(1, 5), b"x", 0)
    store.add(Kind.RETRACTION, position(1, 9), b"r", 0)
    for _ in ("unsaved", "saved"):
        assert list(store.numbered(source(1), 3, 2**32)) == [(5, b"x"), (9, b""), (2**32 - 1, b"x")]
        assert [row.content for row in store.rows(Kind.MESSAGE, b"", END, 9) if row.content] == [b"x"] * 4
        assert not store.is_new(Kind.MESSAGE, position(1, 9))
        settle(store)


def test_only_a_deleted_message_without_a_mark_is_lost():
    store = new_store(HistoryLimits(1, 1, 99))
    store.shared(store.add(Kind.MESSAGE, position(1, 1), b"sent", ALONE))
    store.acked.add(position(1, 1)[6:])
    for seq, content in ((2, b"unsent"), (3, b"kept")):
        store.add(Kind.MESSAGE, position(1, seq), content, ALONE)
    settle(store)
    assert store.lost == [b"unsent"]


@pytest.mark.parametrize("beyond", [-1, 0, 1])
@pytest.mark.parametrize(
    ("limits", "size", "full", "spare"),
    [
        (HistoryLimits(1, 80, 999), 1, 80, 10),
        (HistoryLimits(1, 999, 80), 1, 80, 10),
        (HistoryLimits(1, 2_000, 9_999), 1, 2_000, OVERFILL_ROWS),
        (HistoryLimits(1, 999, 1 << 20), 4_096, 256, OVERFILL_BYTES // 4_096),
    ],
)
def test_a_burst_overfills_a_store_a_little_until_the_next_commit(limits, size, full, spare, beyond):
    store, count = new_store(limits), full + spare + beyond
    for seq in range(1, count + 1):
        store.add(Kind.MESSAGE, position(1, seq), bytes(size), 0)
        if seq == full:
            settle(store)
    store.commit(may_overfill=True)
    assert (len(store), store.is_saved) == ((full, True) if beyond > 0 else (count, False))
    store.commit(may_overfill=True)
    assert store.is_saved
    assert kept(store) == [(1, seq) for seq in range(count - full + 1, count + 1)]
    check_summaries(store)


@pytest.mark.parametrize("count", [BURST_ROWS - 1, BURST_ROWS, BURST_ROWS + 1])
def test_a_few_messages_evict_at_once(count):
    store = store_of([(1, seq) for seq in range(1, 81)], HistoryLimits(1, 80, 999))
    for seq in range(count):
        store.add(Kind.MESSAGE, position(2, seq + 1), b"x", 0)
    store.commit(may_overfill=True)
    assert len(store) == (80 if count < BURST_ROWS else 80 + count)


def test_a_tombstone_has_the_highest_number_and_the_latest_date_of_what_was_evicted():
    store = store_of([(1, 1, NOW_MS - 5), (1, 2, NOW_MS - 9), (1, 3, NOW_MS)], HistoryLimits(1, 1, 999))
    assert store.database.query("SELECT evicted, evicted_time FROM sources") == [(2, NOW_MS - 5)]


@pytest.mark.parametrize("max_bytes", [39, 40, 41])
def test_only_a_raised_limit_asks_for_the_evicted_again(max_bytes):
    numbers = [(1, seq, NOW_MS - 100 + seq) for seq in range(1, 61)]
    store = store_of(numbers, HistoryLimits.forever(40))
    evicted = sorted({position(*one) for one in numbers} - set(positions(store)))
    store = new_store(HistoryLimits.forever(max_bytes), store.database)
    settle(store)
    assert set(store.wanted(Kind.MESSAGE, evicted)) == {max_bytes > 40}
    assert (store.floor(Kind.MESSAGE) <= evicted[0]) == (max_bytes > 40)


def test_an_empty_store_is_compared_without_reading_its_file(monkeypatch):
    store = new_store()
    settle(store)
    with monkeypatch.context() as patch:
        patch.setattr(store.database, "query", lambda *_: pytest.fail("the file was read"))
        assert (positions(store), store.sums(Kind.MESSAGE, [b"", b"a", END])) == ([], [(0, 0), (0, 0)])
    store.add(Kind.RETRACTION, position(1, 1), b"x", 0)
    assert positions(store, Kind.RETRACTION) == [position(1, 1)]
    assert store.sums(Kind.RETRACTION, [b"", END])[0][0] == 1
