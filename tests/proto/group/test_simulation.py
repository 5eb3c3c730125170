"""A few seeds of `make sim-groups`, and that it notices each broken rule."""

import pytest

from kits.cases import slow
from sim.group_breaks import BREAKS
from sim.groups import notice, run

# Seeds that show the rarer faults soon; `make sim-groups ARGS=--break` finds them anew.
FIRST = {"admins-invite": 5, "signatures": 5, "quota": 19}
FIRST |= {"epoch-after-ends": 3, "epoch-counts": 64, "epoch-bound-to-past": 61}
FIRST |= {"missing-boxes": 25, "bad-boxes": 25, "chain": 886}
FIRST |= {"recalls": 46, "strangers-listed": 20, "knocks": 83, "known-links": 102}
FIRST |= {"strangers-heard": 20, "expiry": 4, "recalls-only-named": 7}
FIRST |= {"recalls-linked": 7, "refusals": 7, "sent-for-recalled": 7}
FIRST |= {"epoch-after-doubts": 7, "older-invitations": 7, "sent-by-maker": 7}
FIRST |= {"earlier-owners": 38, "resigned-owners": 128}
FIRST |= {"strangers-only-admit": 7, "missed-removals": 6, "referrals": 10}


@pytest.mark.parametrize("seed", [*range(9), 18, 100, 568, 2008])
def test_the_invariants_hold(seed):
    run(seed)


@pytest.mark.long
@pytest.mark.parametrize("rule", [*(rule for rule in BREAKS if rule not in FIRST), *slow(*FIRST)])
def test_a_broken_rule_is_noticed(rule):
    first = FIRST.get(rule, 0)
    assert notice(rule, range(first, first + 300))
