"""A few lives of files. `make town ARGS="--only files"` runs more."""

from asyncio import sleep

import pytest

from kits.cases import slow
from sim.town.file_lives import tell

# Each further member costs as much as many events, so the first two lives share the four values.
POLICIES = {0: (True, None), 1: (False, "expired")}


def test_forwarded_files_stay_and_all_others_give_their_space_back():
    async def script(life):
        for member in life.members:
            life.in_values = 0
            await life.shares(member)
            (first,) = (one for one in life.named if one.author is member)
            await life.forwards_the_ticket(member, first)
            await sleep(1)
            await life.ends(member, first)
        life.in_values = 1
        for member in life.members:
            await life.shares(member)
        await life.settle()

    events, broken, counts = tell(0, script, policies=(True, "expired"))
    assert not broken, f"{broken}\n{events}"
    assert counts["forwards the ticket"] == 2
    assert counts["stores that were measured"] == 3


@pytest.mark.parametrize("number", [0, 1, pytest.param(2, marks=pytest.mark.long), *slow(3, 4)])
def test_a_life_loses_no_named_file_and_keeps_no_other(number):
    events, broken, counts = tell(number, lambda life: life.live(rounds=1), POLICIES.get(number))
    assert not broken, f"{broken}\n{events}"
    assert counts["looks at named copies"]
