"""A few lives with an outsider. `make town ARGS="--only leaks"` runs more."""

import pytest

from kits.named_rows import table
from sim.town.leak_calls import METHODS, NO_PEER, READS, WAYS
from sim.town.leak_lives import KINDS, LeakLife, tell


def test_each_method_of_the_schema_is_tried_or_reaches_no_peer():
    assert sorted([*WAYS, *NO_PEER]) == sorted(METHODS), "add it to WAYS or NO_PEER of town/leak_calls.py"


@pytest.mark.parametrize("method", WAYS | READS)
def test_a_method_is_tried_with_the_params_of_the_schema(method):
    params = METHODS[method]["params"]
    for given in (WAYS | READS)[method]:
        assert {one["name"] for one in params if one.get("required")} <= given.keys()
        assert given.keys() <= {one["name"] for one in params}


def lives(seed, **options):
    events, broken, counts = tell(seed, **options)
    assert not broken, f"{broken}\n{events}"
    assert counts["new addresses"]
    assert counts["packets that he decrypted"]
    return counts


@table("seed", {"a public room's file": 13, "a restored device": 139})
def test_a_short_life_leaks_nothing(seed):
    lives(seed, rounds=1)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(len(KINDS)))
def test_no_kind_of_outsider_gets_anything(seed):
    lives(seed)


@pytest.mark.long
def test_the_judge_sees_all_that_a_member_gets_who_was_never_removed():
    _, broken, counts = tell(0, LeakLife._admit, rounds=1)
    for what in ("a message", "a value", "a file", "a signal", "a private message", "an answer", "a stream"):
        assert f"gets {what} of" in broken
    assert ", sealed," in broken
    assert "gets a packet from the new address" in broken
    assert "learns the new address" in broken
    assert "is called at his relay" in broken
    assert [one for one in WAYS if not counts[one]] == ["account.join", "account.unlock"], "he has no secret"
