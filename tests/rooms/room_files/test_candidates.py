"""How the records of the store and of the index become the facts about a pin, and where a scanner resumes."""

from kits.named_rows import table
from kukuri_sidecar.proto.pins import Cause, PinKind
from kukuri_sidecar.rooms.blobs.records import Held, Pin
from kukuri_sidecar.rooms.room_files.candidates import facts_of
from kukuri_sidecar.rooms.room_files.mentions import Ending, Retracted
from kukuri_sidecar.rooms.room_files.scanner import earliest

ADDED, FETCHED, MIRRORED, _, SPARE = PinKind
ADMIN = Cause.RETRACTED_BY_ADMIN


@table(
    ("kind", "ending", "is_overdue", "found"),
    {
        "named": (FETCHED, None, None, (FETCHED, None)),
        "never named": (FETCHED, Ending(None), None, (FETCHED, None)),
        "a spare copy that nothing is known of": (SPARE, Ending(None), None, (SPARE, Cause.REPLACED)),
        "replaced": (FETCHED, Ending(Retracted.NO), None, (FETCHED, Cause.REPLACED)),
        "expired": (FETCHED, Ending(Retracted.NO, True), False, (FETCHED, Cause.EXPIRED)),
        "moderated": (FETCHED, Ending(Retracted.BY_OTHER), None, (FETCHED, ADMIN)),
        "added before 0.11.0": (FETCHED, Ending(Retracted.BY_OTHER, is_added=True), None, (ADDED, ADMIN)),
        "also a spare copy": (SPARE, Ending(Retracted.BY_OTHER, is_added=True), None, (SPARE, ADMIN)),
        "retracted under 0.3.0": (FETCHED, Ending(Retracted.BY_UNKNOWN), None, (ADDED, ADMIN)),
        "in the trash of 0.11.0": (FETCHED, Ending(Retracted.NO), False, (ADDED, ADMIN)),
        "a spare copy in that trash": (SPARE, Ending(Retracted.NO), False, (SPARE, Cause.REPLACED)),
    },
)
def test_the_kind_and_the_cause_of_a_pin(kind, ending, is_overdue, found):
    assert facts_of(Pin("room", kind), ending, is_overdue)[:2] == found


def test_a_time_that_is_up_counts_only_in_the_trash():
    pins = [Pin("room", ADDED, is_trashed) for is_trashed in (False, True)]
    assert [facts_of(pin, Ending(Retracted.BY_OTHER), True).is_overdue for pin in pins] == [False, True]


def test_each_pin_survives_the_disk():
    pins = [
        Pin(f"{kind}{at}", kind, at) for kind in (ADDED, FETCHED, MIRRORED, SPARE) for at in (False, True)
    ]
    held = Held(1, 0, None, ("public",), tuple(pins))
    assert held.stored().held() == held


AHEAD = {b"m": 9, b"M": 9, b"s": 9, b"P": 1}


@table(
    ("other", "resumed"),
    {
        "equal": (AHEAD, AHEAD),
        "new": ({}, {}),
        "behind": ({b"m": 2, b"M": 2, b"s": 3, b"P": 7}, {b"m": 2, b"M": 2, b"s": 3, b"P": 7}),
        "moved by 0.3.0": (AHEAD | {b"M": 4}, {b"s": 9, b"P": 1}),
        "at another write of that number": (AHEAD | {b"P": 2}, {b"m": 9, b"M": 9, b"s": 9}),
        "with doubts": (AHEAD | {b"F": 1, b"C": 1, b"L": 3}, AHEAD | {b"F": 1, b"C": 1, b"L": 3}),
    },
)
def test_a_scanner_resumes_where_neither_reader_misses_anything(other, resumed):
    for saved in ([AHEAD, other], [other, AHEAD]):
        assert {key: number for key, number in earliest(saved).items() if number} == resumed


def test_rows_that_were_locked_under_different_secrets_are_read_again():
    assert earliest([{b"L": 2}, {b"L": 3}])[b"L"] not in (0, 2, 3)
