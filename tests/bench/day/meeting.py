"""The time until a message passes again between a laptop that waited and a friend who comes back."""

import signal
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from itertools import product
from math import inf

import anyio

from bench.day.cases import Case, Trial
from bench.day.town import (
    OURS,
    PATIENCE_S,
    RELEASED,
    ROOM,
    SET_UP_S,
    Town,
    core_percent,
    enter,
    heard,
    new_room,
)
from peers.sidecar import Json, Sidecar

NEW_PORT, SAME_PORT, KEEPER = RESTARTS = "restart on a new port", "restart on the same port", "keeper restart"
OUTAGE, CUT, NEW_ADDRESS = FAULTS = "outage upstream", "cut path", "new public address"
WAKING = "waking"
MIXED = f"ours, friend on {RELEASED}"
SECONDS, CPU = "s", "% of a core afterwards"
QUICK_S, SLOW_S = 5, 30
MOST_CPU_PERCENT = 10  # far below a loop that spins, even on a busy machine
TOGETHER_S = 15.0  # for a direct path and published addresses
ALONE_S = 1.5
CPU_S = 5.0
WITHOUT_DHT = {"no DHT": {"enable_dht": False}, "relay only": {"relay": {"mode": "only"}}}


def cases(versions: Sequence[str], away_s: float, wakings: int) -> Iterator[Case]:
    for kind, has_relay, version in product((*RESTARTS, WAKING, *FAULTS), (True, False), (*versions, MIXED)):
        if version == MIXED and kind in FAULTS:
            continue
        budgets: dict[str, float | None] = {SECONDS: QUICK_S if has_relay and kind not in FAULTS else SLOW_S}
        if kind == WAKING:
            budgets[CPU] = MOST_CPU_PERCENT if version == OURS else None
        repeats = wakings if (kind, has_relay, version) == (WAKING, False, OURS) else 1
        name = f"{kind}, {'with' if has_relay else 'no'} relay"
        yield Case(name, version, budgets, partial(measure, kind, has_relay, away_s), repeats)
    for (name, config), version in product(WITHOUT_DHT.items(), versions):
        yield Case(f"late inviter, {name}", version, {SECONDS: SLOW_S}, partial(late_inviter, config, away_s))


async def late_inviter(config: Json, away_s: float, town: Town, case: Case) -> Trial:
    """The inviter quits before it has ever heard of its guest."""
    config = config | {"relay": town.config["relay"] | config.get("relay", {})}
    figures = {SECONDS: inf}
    async with AsyncExitStack() as stack:
        async with town.turn:
            here, there = (town.laptop(f"{case} {one}", case.version, config) for one in ("waits", "returns"))
            async with there.app() as inviter:
                await inviter.wait("node.changed", relay_url=config["relay"]["urls"][0])
                topic = await enter(inviter, new_room())
                invitation = (await inviter.call("topic.invite", topic_id=topic))["invitation"]
            guest = await stack.enter_async_context(here.app())
            await enter(guest, ROOM | {"invitation": invitation})
        await anyio.sleep(away_s)
        async with town.turn:
            began, there.port = anyio.current_time(), there.port + 1
            inviter = await stack.enter_async_context(there.app())
        with anyio.move_on_after(PATIENCE_S):
            await heard(guest, inviter, topic)
            figures[SECONDS] = anyio.current_time() - began
    return Trial(figures)


async def measure(kind: str, has_relay: bool, away_s: float, town: Town, case: Case) -> Trial:
    versions = (OURS, RELEASED) if case.version == MIXED else (case.version, case.version)
    config: Json = {} if has_relay else {"relay": {"urls": []}}
    room = new_room() | ({"history": {}} if kind == KEEPER else {})

    async def start_friend(stack: AsyncExitStack) -> Sidecar | None:
        if kind == KEEPER:
            return await stack.enter_async_context(there.keeper(invitation))
        started = await stack.enter_async_context(there.app())
        await enter(started, room)
        return started

    async with AsyncExitStack() as own, AsyncExitStack() as other:
        async with town.turn:
            here = town.laptop(f"{case} waits", versions[0], config)
            there = town.laptop(f"{case} returns", versions[1], config)
            me = await own.enter_async_context(here.app())
            topic = await enter(me, room)
            if kind == KEEPER:
                invitation = (await me.call("topic.invite", topic_id=topic, role="keeper"))["invitation"]
            friend = await start_friend(other)
        with anyio.fail_after(SET_UP_S):
            await heard(me, friend, topic)
        await anyio.sleep(TOGETHER_S)

        sleeper = friend if kind == WAKING else None
        ends = (there.host, here.host) if kind == CUT else (there.host,)
        if kind in RESTARTS:
            await other.aclose()
            there.port += kind != SAME_PORT
        else:
            town.net.block(*ends)
        if sleeper:
            sleeper.process.send_signal(signal.SIGSTOP)
        await anyio.sleep(away_s)

        figures = {SECONDS: inf}
        async with AsyncExitStack() as turn:
            await turn.enter_async_context(town.turn)
            began = anyio.current_time()
            if kind in RESTARTS:
                friend = await start_friend(other)
            else:
                if kind == NEW_ADDRESS:
                    town.net.restart_router(there.host)
                town.net.unblock(*ends)
            if sleeper:
                sleeper.process.send_signal(signal.SIGCONT)
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(pass_on, turn)
                with anyio.move_on_after(PATIENCE_S):
                    await heard(me, friend, topic)
                    figures[SECONDS] = anyio.current_time() - began
                tasks.cancel_scope.cancel()
        if sleeper:
            figures[CPU] = await core_percent(sleeper, CPU_S)
    return Trial(figures, there.host.public if town.logs else "")


async def pass_on(turn: AsyncExitStack) -> None:
    """Let the next case go ahead, as a meeting that takes longer only waits."""
    await anyio.sleep(ALONE_S)
    await turn.aclose()
