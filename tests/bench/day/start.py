"""An app that starts with many rooms: the router's table, and a room that the user joins just then."""

from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from math import inf

import anyio

from bench.day.cases import Case, Trial
from bench.day.town import PATIENCE_S, Town, enter, heard, new_room

ROOMS = 64
ENTRIES, SECONDS = "entries in the router", "s to meet in one more room"
AHEAD_S = 30.0  # for the friend to publish its address


def cases(versions: Sequence[str], window_s: float) -> Iterator[Case]:
    for version in versions:
        yield Case(
            f"start with {ROOMS} rooms", version, {ENTRIES: 999, SECONDS: 10}, partial(measure, window_s)
        )


async def measure(window_s: float, town: Town, case: Case) -> Trial:
    room, seconds = new_room(), inf
    async with AsyncExitStack() as stack:
        async with town.turn:
            friend = await stack.enter_async_context(town.laptop(f"{case} friend", case.version).app())
            topic = await enter(friend, room)
        await anyio.sleep(AHEAD_S)
        async with town.turn:
            laptop = town.laptop(f"{case} measured", case.version, {"limits": {"topics": ROOMS + 1}})
            me = await stack.enter_async_context(laptop.app())
            for _ in range(ROOMS):
                await enter(me, new_room())
            began = anyio.current_time()
            await enter(me, room)
        with anyio.move_on_after(PATIENCE_S):
            await heard(friend, me, topic)
            seconds = anyio.current_time() - began
        await anyio.sleep_until(began + window_s)
        reading = town.net.meter(laptop.host)
    note = f"{reading['all_flows']:,} flows in all"
    return Trial({ENTRIES: reading["peak_flows"], SECONDS: seconds}, note)
