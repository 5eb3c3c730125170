"""When a group's messages are hidden, refused and erased. Times are in hours."""

from kits.named_rows import table
from kukuri_sidecar.proto.history import expiry
from kukuri_sidecar.proto.history.expiry import HOUR_MS, MAX_TERMS, Term
from kukuri_sidecar.wire.rulings import Expiry

OFF = Expiry(False, 87_600, 0)


def term(hours=24, since=100, had=True, own=100, theirs=100):
    return Term(hours, since * HOUR_MS, had, own * HOUR_MS, theirs and theirs * HOUR_MS)


def on(hours, since=100):
    return Expiry(True, hours, since * HOUR_MS)


def fresh(hours, since):
    return term(hours, since, own=500, theirs=None)


@table(
    ("terms", "ruling", "between", "after"),
    {
        "the first": ((), on(24, 1), [], (fresh(24, 1),)),
        "lifted": ((term(),), None, [OFF], ()),
        "shorter": ((term(48),), on(24, 400), [], (term(48), fresh(24, 400))),
        "shorter by a slow clock": ((term(48),), on(24, 1), [], (term(48), fresh(24, 1))),
        "longer": ((term(),), on(48), [], (term(48),)),
        "longer than only the last": ((term(96), term()), on(48), [], (term(96), term(48))),
        "the same with a later date": ((term(),), on(24, 400), [], (fresh(24, 400),)),
        "lifted while away": ((term(),), on(24), [OFF, on(24)], (fresh(24, 100),)),
        "longer while away": ((term(48),), on(24, 400), [on(96)], (term(96), fresh(24, 400))),
    },
)
def test_following_a_ruling(terms, ruling, between, after):
    assert expiry.followed(terms, ruling, between, 500 * HOUR_MS, True) == after


def test_the_terms_are_bounded():
    terms = ()
    for count in range(1, MAX_TERMS + 2):
        terms = expiry.followed(terms, on(100 - count), [], 0, True)
        assert (len(terms), terms[-1].hours) == (min(count, MAX_TERMS), 100 - count)


@table(
    ("terms", "own", "theirs", "hidden", "refused", "erased"),
    {
        "no ruling": ((), 900, 900, 0, 0, 0),
        "within the further period": ((term(),), 123, 123, 0, 0, 0),
        "after it": ((term(),), 124, 124, 100, 100, 100),
        "the admin's clock was behind": ((term(since=1),), 123, 123, 0, 99, 0),
        "the admin's clock was ahead": ((term(since=9_000, had=False),), 124, 124, 100, 100, 100),
        "a newcomer": ((term(since=1, had=False),), 101, 101, 77, 77, 77),
        "a newcomer within the further period": ((term(since=90, had=False),), 101, 101, 0, 0, 0),
        "our clock is ahead": ((term(),), 9_000, 130, 8_976, 8_976, 106),
        "theirs is ahead": ((term(),), 130, 9_000, 106, 106, 106),
        "ours was behind when it came": ((term(own=1),), 110, 110, 86, 86, 0),
        "theirs was behind when it came": ((term(theirs=1),), 110, 110, 0, 0, 0),
        "no neighbour has dated it": ((term(theirs=None),), 900, 900, 876, 876, 0),
        "the replaced ruling ends it sooner": ((term(48, 1, own=1, theirs=1), term()), 110, 110, 62, 62, 62),
    },
)
def test_the_starts(terms, own, theirs, hidden, refused, erased):
    assert expiry.hidden_before(terms, own * HOUR_MS) == hidden * HOUR_MS
    assert expiry.refused_before(terms, own * HOUR_MS) == refused * HOUR_MS
    assert expiry.erased_before(terms, own * HOUR_MS, theirs * HOUR_MS) == erased * HOUR_MS


@table(
    ("terms", "own", "counted", "ran", "erased"),
    {
        "no ruling": ((), 900, 900, 800, 0),
        "less than a period": ((term(),), 900, 900, 23, 0),
        "a whole period": ((term(),), 900, 900, 24, 876),
        "the clock has jumped ahead": ((term(),), 9_000, 900, 24, 876),
        "the clock has been set back": ((term(),), 200, 900, 24, 176),
    },
)
def test_erasing_alone(terms, own, counted, ran, erased):
    times = (one * HOUR_MS for one in (own, counted, ran))
    assert expiry.erased_alone_before(terms, *times) == erased * HOUR_MS


@table(
    ("before", "own", "theirs", "after"),
    {
        "alone": (term(theirs=None), 110, None, term(theirs=None)),
        "the first neighbour": (term(theirs=None), 110, 111, term(theirs=111)),
        "a later one": (term(), 110, 111, term()),
        "our clock was ahead": (term(own=9_000), 110, None, term(own=110)),
        "theirs was ahead": (term(theirs=9_000), 110, 111, term(theirs=111)),
    },
)
def test_dating(before, own, theirs, after):
    assert expiry.dated((before,), own * HOUR_MS, theirs and theirs * HOUR_MS) == (after,)


@table(
    ("clocks", "agreed"),
    {"none": ([], None), "one": ([5], 5), "both of two": ([9, 5], 5), "two of three": ([9, 1, 5], 5)},
)
def test_the_time_of_most_neighbours(clocks, agreed):
    assert expiry.agreed_ms(clocks) == agreed


@table(
    ("clocks", "is_refused"),
    {
        "one neighbour": ([900], False),
        "one of two": ([900, 100], False),
        "half a period": ([112, 112], False),
        "more": ([113, 113], True),
    },
)
def test_publishing_with_a_slow_clock(clocks, is_refused):
    assert expiry.is_too_far_behind(24, 100 * HOUR_MS, [one * HOUR_MS for one in clocks]) is is_refused


@table(
    ("old", "hours", "is_empty", "since", "loses"),
    {
        "new": (None, 24, False, 500, True),
        "new in an empty group": (None, 24, True, 0, False),
        "shorter": (on(48), 24, False, 500, True),
        "longer": (on(48), 96, False, 100, False),
        "lifted": (on(48), None, False, 0, False),
    },
)
def test_a_change(old, hours, is_empty, since, loses):
    assert expiry.since_for(old, hours, 500 * HOUR_MS, is_empty=is_empty) == (since * HOUR_MS, loses)
