"""Whole nodes keep the places of public posts that are dated ahead, also through another release."""

from asyncio import sleep

import pytest

from kits.dates_kit import listed, started
from sim.town.system import OURS, released_program
from sim.town.town import run

SQUARE = {"topic": "square", "mode": "signed", "history": {"forever": True}, "remember": True}


async def meet(host, *guests):
    topic_id, ticket = await host.join(**SQUARE), (await host.call("node.ticket"))["ticket"]
    for guest in guests:
        await guest.join(**SQUARE, bootstrap=[ticket])
    await sleep(10)
    return topic_id


async def talk(topic_id, *turns):
    for laptop, text in turns:
        await laptop.say(topic_id, text.encode())
        await sleep(3)


@pytest.mark.long
@pytest.mark.last_release
def test_places_outlast_an_upgrade_and_a_downgrade(seed):
    async def switch(laptop, program, *others):
        await laptop.quit()
        laptop.program = program
        await laptop.start()
        await meet(laptop, *others)

    async def story(town):
        ada, ben = await started(town, 0, released_program()), await started(town)
        cy, fast = await started(town), await started(town, 7_200)
        square = await meet(ada, ben, cy, fast)
        await talk(square, (fast, "early"), (ben, "one"))
        assert await listed(ada, square) == ["early", "one"]
        await switch(ada, OURS, ben, cy, fast)
        await sleep(70)
        await talk(square, (ben, "two"))
        assert await listed(ada, square) == ["early", "one", "two"]
        await switch(ada, released_program(), ben, cy, fast)
        await talk(square, (ben, "three"))
        assert await listed(ada, square) == ["early", "one", "two", "three"]
        await switch(ada, OURS)
        assert await listed(ada, square) == ["early", "one", "two", "three"]

    run(story, seed)
