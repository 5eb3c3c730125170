"""The table of what a member does about a keeper, and its invariants over all cases."""

from itertools import product

import pytest

from kukuri_sidecar.rooms.enrolment.choice import Choice, GroupFacts, KeeperFacts, choose

LEAVE_ALONE, CHECK, INVITE, CALL, CALL_ONCE = Choice
BARE = GroupFacts(missing=1)
ELSEWHERE = BARE._replace(has_any=True)
SHORT = ELSEWHERE._replace(has_listed=True)
FULL = SHORT._replace(missing=0)
OPTED_OUT = SHORT._replace(has_removed=True, has_opted_out=True)
NEW, FORMER, REMOVED = KeeperFacts(), KeeperFacts(is_current=False), KeeperFacts(was_removed=True)
IN, IN_DOUBT = KeeperFacts(is_in=True), KeeperFacts(is_in=True, is_in_doubt=True)


def admin(group):
    return group._replace(can_invite=True)


def wished(group):
    return admin(group)._replace(is_marked=True, is_wished=True)


def home(group):
    return wished(group)._replace(is_home=True)


def declined(group):
    return group._replace(is_declined=True)


CASES = {
    "a keeper that shows the group": (FULL, IN, LEAVE_ALONE),
    "one that does not": (FULL, IN_DOUBT, CHECK),
    "a former one that does not": (SHORT, IN_DOUBT._replace(is_current=False), CHECK),
    "an enrolment ends with a check": (wished(FULL), IN, CHECK),
    "but not of a former keeper": (wished(SHORT), IN._replace(is_current=False), LEAVE_ALONE),
    "enough copies": (wished(FULL), NEW, LEAVE_ALONE),
    "a new group": (wished(BARE), NEW, INVITE),
    "a new group and a former keeper": (wished(BARE), FORMER, LEAVE_ALONE),
    "an admin moves a group": (admin(SHORT), NEW, INVITE),
    "a member follows": (SHORT, NEW._replace(was_tried=True), CALL),
    "also if the old keeper is in no list": (ELSEWHERE, NEW, CALL),
    "which no admin moves unasked": (admin(ELSEWHERE), NEW, CALL),
    "a member and a former keeper": (SHORT, FORMER, LEAVE_ALONE),
    "a group without a keeper": (admin(BARE), NEW, CALL_ONCE),
    "and a second time": (BARE, NEW._replace(was_tried=True), LEAVE_ALONE),
    "keeper: false": (declined(BARE), NEW, LEAVE_ALONE),
    "keeper: false, with a keeper of its own": (declined(ELSEWHERE), NEW, LEAVE_ALONE),
    "keeper: false, and enrolled later": (declined(SHORT), NEW, CALL),
    "a removed keeper": (admin(SHORT), REMOVED, LEAVE_ALONE),
    "a removed keeper that was the only one": (BARE._replace(has_removed=True), REMOVED, LEAVE_ALONE),
    "a removal stops the adding": (admin(OPTED_OUT), NEW, CALL),
    "until an admin enrols again": (wished(OPTED_OUT), REMOVED, INVITE),
    "a removal ends an earlier wish": (admin(OPTED_OUT)._replace(is_marked=True), REMOVED, LEAVE_ALONE),
    "a new account": (home(BARE), NEW, INVITE),
    "an account and a removed keeper": (home(SHORT), REMOVED, LEAVE_ALONE),
    "an account with a keeper of its own": (home(ELSEWHERE), NEW, CALL),
}


@pytest.mark.parametrize("case", CASES)
def test_the_table(case):
    group, keeper, wanted = CASES[case]
    assert choose(group, keeper) is wanted


def test_the_invariants_hold_in_every_case():
    keepers = [KeeperFacts(*flags) for flags in product((False, True), repeat=len(KeeperFacts._fields))]
    for missing, *flags in product((0, 1), *[(False, True)] * (len(GroupFacts._fields) - 1)):
        group = GroupFacts(missing, *flags)
        for keeper in keepers:
            choice = choose(group, keeper)
            assert choice is not CHECK or keeper.is_in
            if choice in (INVITE, CALL, CALL_ONCE):
                assert (missing, keeper.is_current, keeper.is_in) == (1, True, False)
                assert not keeper.was_removed or (choice is INVITE and group.is_wished and not group.is_home)
                assert choice is not INVITE or group.can_invite
