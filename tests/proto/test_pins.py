"""The garbage collector's decisions. `sim/test_pin_table.py` has whole nodes make them."""

from itertools import product

import pytest

from kits.named_rows import table
from kukuri_sidecar.proto.pins import Cause, Doubt, Facts, PinKind, Step, decide, deleted_by

KEEP, WAIT, TRASH, RESTORE, DELETE = Step
KINDS = ADDED, FETCHED, MIRRORED, KEPT, SPARE = tuple(PinKind)
US, AUTHOR, ADMIN, REPLACED, EXPIRED, LAPSED, LEFT, OUT_OF_SPACE = Cause
POLICIES = (None, False, True, "expired")
NONE = Doubt.NONE

# The host's pins under each of POLICIES, then a mirror's, a keeper's and a spare one under all but "expired".
STEPS = {
    US: ((TRASH, KEEP, DELETE, DELETE), (TRASH, KEEP, DELETE, DELETE), DELETE, DELETE, DELETE),
    AUTHOR: ((TRASH, KEEP, TRASH, TRASH), (TRASH, KEEP, DELETE, DELETE), DELETE, DELETE, DELETE),
    ADMIN: ((TRASH, KEEP, TRASH, TRASH), (TRASH, KEEP, DELETE, DELETE), TRASH, TRASH, TRASH),
    REPLACED: (KEEP, KEEP, TRASH, TRASH, TRASH),
    EXPIRED: (*[(KEEP, KEEP, KEEP, TRASH)] * 3, KEEP, TRASH),
    LAPSED: (DELETE,) * 5,
    None: (KEEP,) * 5,
}


def cells():
    for (cause, row), (at, policy) in product(STEPS.items(), enumerate(POLICIES)):
        for kind, cell in zip(KINDS, row, strict=True):
            yield Facts(kind, cause, cause is EXPIRED), policy, cell[at] if isinstance(cell, tuple) else cell


def test_each_kind_of_pin_against_each_cause():
    assert [(pin, policy) for pin, policy, step in cells() if decide(pin, policy, NONE) is not step] == []


@pytest.mark.parametrize("doubt", list(Doubt), ids=lambda one: one.name)
def test_each_doubt_holds_back_each_pin_that_would_go(doubt):
    for pin, policy, step in cells():
        assert decide(pin, policy, doubt) is (KEEP if step is KEEP else WAIT), (pin, policy)


def test_a_leave_and_an_eviction_take_none_of_the_hosts_files():
    assert (deleted_by(LEFT), deleted_by(OUT_OF_SPACE)) == (MIRRORED | KEPT | SPARE, MIRRORED | KEPT)


def trashed(kind=FETCHED, cause=ADMIN, **facts):
    return Facts(kind, cause, is_trashed=True, **facts)


@table(
    ("pin", "policy", "doubts", "step"),
    {
        "a private file, by default": (Facts(FETCHED, ADMIN, is_private=True), None, NONE, DELETE),
        "a private file, with false": (Facts(ADDED, US, is_private=True), False, NONE, DELETE),
        "a private file that may come back": (Facts(ADDED, ADMIN, is_private=True), None, NONE, TRASH),
        "the same, with false": (Facts(ADDED, ADMIN, is_private=True), False, NONE, KEEP),
        "an expired message also named it": (Facts(ADDED, US, True), True, NONE, KEEP),
        "the same, on request": (Facts(ADDED, US, True), "expired", NONE, DELETE),
        "the same, of a spare copy": (Facts(SPARE, AUTHOR, True), None, NONE, DELETE),
        "the same, when the group's period ends it": (Facts(ADDED, LAPSED, True), False, NONE, DELETE),
        "a part has no trash": (Facts(SPARE, REPLACED, is_partial=True), None, NONE, DELETE),
        "a part of a named file": (Facts(SPARE, None, is_partial=True), None, NONE, KEEP),
        "in the trash": (trashed(), None, NONE, KEEP),
        "in the trash, while unsure": (trashed(), None, Doubt.UNSOUND, KEEP),
        "its time is up": (trashed(is_overdue=True), None, NONE, DELETE),
        "its time is up, while unsure": (trashed(is_overdue=True), None, Doubt.UNSOUND, WAIT),
        "the option is turned on": (trashed(), True, NONE, DELETE),
        "the option is turned off": (trashed(), False, NONE, RESTORE),
        "named again": (trashed(cause=None), None, Doubt.UNSOUND, RESTORE),
        "named by a value since": (trashed(cause=REPLACED), True, NONE, RESTORE),
        "forwarded": (trashed(), None, Doubt.NAMED_ELSEWHERE, RESTORE),
        "added again": (trashed(), None, Doubt.DRAFT, RESTORE),
        "a mirror's, forwarded": (trashed(MIRRORED, is_overdue=True), None, Doubt.NAMED_ELSEWHERE, WAIT),
    },
)
def test_private_files_parts_and_the_trash(pin, policy, doubts, step):
    assert decide(pin, policy, doubts) is step


@table(
    ("pin", "policy", "doubts", "step"),
    {
        "a replaced value": (Facts(ADDED, REPLACED), True, NONE, DELETE),
        "a replaced value, by default": (Facts(ADDED, REPLACED), None, NONE, KEEP),
        "a named file": (Facts(FETCHED, None), True, NONE, KEEP),
        "an expired message": (Facts(FETCHED, EXPIRED, True), True, NONE, KEEP),
        "the trash": (trashed(), None, NONE, DELETE),
        "on its way to the trash": (Facts(ADDED, ADMIN), True, NONE, DELETE),
        "after a catching up that was cut short": (Facts(ADDED, US), True, Doubt.CUT_SHORT, DELETE),
        "during a catching up": (Facts(ADDED, US), True, Doubt.CATCHING_UP, WAIT),
        "just retracted": (Facts(ADDED, US), True, Doubt.RECENT, WAIT),
        "just replaced": (Facts(ADDED, REPLACED), True, Doubt.RECENT, DELETE),
        "retracted long ago": (trashed(), None, Doubt.RECENT, DELETE),
    },
)
def test_what_gives_way_when_space_is_needed(pin, policy, doubts, step):
    assert decide(pin, policy, doubts, for_space=True) is step
