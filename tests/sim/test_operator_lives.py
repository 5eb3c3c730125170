"""Random lives with a keeper's operator, and proof that their checks notice a loss."""

import pytest

from kukuri_sidecar.assembly.servers.enrolled_adoption import Unclaimed
from kukuri_sidecar.assembly.servers.limit_guard import LimitGuard
from kukuri_sidecar.rooms.room_files import at_risk
from sim.town.operator_lives import BAD_DAYS, tell

LIVES = [
    *(pytest.param(number, marks=pytest.mark.long) for number in (1, 2)),
    *(pytest.param(number, marks=pytest.mark.slow) for number in range(3, 7)),
]


@pytest.mark.parametrize("day", BAD_DAYS)
def test_what_was_promised_survives_a_bad_day(day):
    seen = tell(0, [day])
    assert seen["a message read"]
    assert seen["a warning of files" if day == "replaced_in_haste" else "a file fetched"]


@pytest.mark.parametrize("number", LIVES)
def test_what_was_promised_survives_each_bad_day_of_a_life(number):
    assert {*BAD_DAYS, "a message read", "a file fetched"} <= tell(number).keys()


@pytest.mark.long
def test_a_life_notices_a_group_that_is_not_served_again(monkeypatch):
    monkeypatch.setattr(Unclaimed, "is_claimed_by", lambda *_: False)
    with pytest.raises(ExceptionGroup) as caught:
        tell(0, ["lost_table"])
    assert caught.group_contains(AssertionError, match="gone: a message")


@pytest.mark.long
@pytest.mark.parametrize("option", ["quota", "files", "expire"])
def test_a_life_notices_a_typo_that_is_applied(monkeypatch, option):
    holds = LimitGuard._holds
    monkeypatch.setattr(
        LimitGuard, "_holds", lambda self, one, *rest: one != option and holds(self, one, *rest)
    )
    with pytest.raises(ExceptionGroup) as caught:
        tell(0, ["typos"])
    assert caught.group_contains(AssertionError, match="gone: a")


@pytest.mark.long
def test_a_life_notices_a_removal_that_loses_files_without_a_warning(monkeypatch):
    async def no(*_):
        return False

    monkeypatch.setattr(at_risk, "may_hold_files", no)
    with pytest.raises(ExceptionGroup) as caught:
        tell(0, ["replaced_in_haste"])
    assert caught.group_contains(AssertionError, match="gone: a file")
