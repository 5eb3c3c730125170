"""Random lives with two keepers, and proof that their checks notice an app that breaks a promise."""

import pytest
from anyio import sleep

from kits.operator_kit import hurry
from kukuri_sidecar.rooms.account.account import Account
from kukuri_sidecar.rooms.enrolment import choice
from kukuri_sidecar.rooms.enrolment.roll import Roll
from kukuri_sidecar.rooms.enrolment.service import SETTLE_S
from sim.town.keeper_lives import MISHAPS, tell

IN_EVERY_LIFE = {*MISHAPS, "away", "OFFER", "message compared", "state compared", "copies counted"}
FORMER, ALONE = "recovers from a former keeper", "kept without an admin"
# Odd numbers have two copies. A change of the product can shift what a life has: then choose another.
LIVES = [
    pytest.param(1, 0, {"removes", "a note", ALONE}, marks=pytest.mark.long),
    pytest.param(2, 0, {"recovers", FORMER}, marks=pytest.mark.long),
    pytest.param(3, 4, {"recovers", "drops the account's keeper", "unlocks"}, marks=pytest.mark.long),
    *(pytest.param(number, 4, set(), marks=pytest.mark.slow) for number in range(4, 24)),
]


def test_a_short_life_keeps_its_promises(monkeypatch):
    """It has no full or dead keeper, as their retries take long."""
    hurry(monkeypatch)
    seen = tell(0, script=lambda life: life.live(0, MISHAPS[:3]))
    assert (IN_EVERY_LIFE | {"removes", "recovers"}) - seen.keys() == {"full", "dead"}


@pytest.mark.parametrize(("number", "extras", "covered"), LIVES)
def test_a_life_keeps_its_promises(number, extras, covered):
    assert (IN_EVERY_LIFE | covered) - tell(number, extras).keys() == set()


async def nothing_is_offered_again(life, patch):
    patch.setattr(Roll, "is_in_doubt", lambda *_: False)
    await life.write()
    for keeper in life.keepers:
        await life.happen("wiped", keeper)
    await life.check()


async def no_note_is_given(life, patch):
    patch.setattr(Account, "_keeper_note", lambda _: None)
    for keeper in life.keepers:
        await life.happen("full", keeper)
    await life.check()
    await life.check()  # By now all have met the keepers again.
    await life.recover()


async def a_removal_is_ignored(life, patch):
    choose = choice.choose
    patch.setattr(choice, "choose", lambda group, keeper: choose(group, keeper._replace(was_removed=False)))
    patch.setattr(choice, "_is_welcome", lambda *_: True)
    await life.happen("removes")
    await sleep(3 * SETTLE_S)  # Only the next survey invites the keeper again.
    await life.check()


async def nothing_moves(life, patch):
    patch.setattr(choice.GroupFacts, "follows", False)
    for keeper in life.keepers[:2]:
        await life.happen("replaced", keeper)
    await life.check()


FAULTS = {
    nothing_is_offered_again: "lost: ",
    no_note_is_given: "secret: ",
    a_removal_is_ignored: "unwanted: ",
    nothing_moves: "too few: ",
}


@pytest.mark.long
@pytest.mark.parametrize("fault", FAULTS)
def test_a_life_notices_a_fault(fault, monkeypatch):
    async def script(life):
        life.pauses_s = life.pauses_s[:4]  # Waiting for retries would only cost time.
        await fault(life, monkeypatch)

    with pytest.raises(ExceptionGroup) as caught:
        tell(1, script=script)
    assert caught.group_contains(AssertionError, match=FAULTS[fault])
