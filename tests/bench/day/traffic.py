"""Bytes at the router and CPU time of a laptop on which nobody does anything."""

import time
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from ipaddress import ip_address
from itertools import pairwise

import anyio
import anyio.to_process

from bench.day.cases import Case, Trial
from bench.day.town import OURS, ROOM, SET_UP_S, Laptop, Town, core_percent, enter, heard, new_room
from kukuri_sidecar.wire.rendezvous_key import EPOCH_S
from lab.wire import WORLD
from peers.sidecar import Sidecar
from sim.town.traffic import DAY_S, LIVES, TOGETHER_S, Life, simulate

MB, APART, CPU, BLOCKED = "MB a day", "% from the simulation", "% of a core", "false udp_blocked"


def cases(settle_s: float, window_s: float) -> Iterator[Case]:
    """The budgets hold for a whole cycle of keys, which only `make town` runs. Here we check its count."""
    for name, life in LIVES.items():
        if life.quiet_days:  # Only the town can skip days.
            continue
        budgets = {MB: None, APART: 25, CPU: None, BLOCKED: 0}
        yield Case(name, OURS, budgets, partial(measure, life, settle_s, window_s))


async def measure(life: Life, settle_s: float, window_s: float, town: Town, case: Case) -> Trial:
    async with AsyncExitStack() as own, AsyncExitStack() as others:
        async with town.turn:
            laptop = town.laptop(f"{case} measured", case.version, life.config)
            me = await own.enter_async_context(laptop.app())
            friends = [
                await others.enter_async_context(
                    town.laptop(f"{case} friend", case.version, life.config).app()
                )
                for _ in range(life.friends)
            ]
        seats = []
        for members in life.members(friends):
            topic = await found(me, members, life.has_groups)
            seats += [(friend, topic) for friend in members]
        await all_hear(me, seats)
        if life.are_away:
            await anyio.sleep(TOGETHER_S)
            await others.aclose()
        await anyio.sleep(settle_s)
        hour = (time.time() - settle_s) % EPOCH_S / 3600
        before = bytes_by_kind(laptop)
        cpu = await core_percent(me, window_s)
        mb = {
            kind: (now - before[kind]) / 1e6 * DAY_S / window_s for kind, now in bytes_by_kind(laptop).items()
        }
        await me.call("ping")  # a process that has died or lost its friends would be cheap too
        await all_hear(me, [] if life.are_away else seats)
    flags = [event["udp_blocked"] for event in me.events if event["type"] == "node.changed"]
    blocked = sum(new and not old for old, new in pairwise([False, *flags]))
    simulated = await anyio.to_process.run_sync(simulate, life, hour, settle_s, window_s)
    real, model = sum(mb.values()), sum(simulated.values())
    note = f"{listed(mb)}; simulated {model:.1f}: {listed(simulated)}"
    return Trial({MB: real, APART: 100 * abs(real - model) / model, CPU: cpu, BLOCKED: blocked}, note)


def listed(mb: dict[str, float]) -> str:
    return ", ".join(f"{kind} {value:.1f}" for kind, value in mb.items())


async def found(me: Sidecar, members: Sequence[Sidecar], is_group: bool) -> str:
    room = (
        ROOM | {"topic_id": (await me.call("group.create", name="day"))["topic_id"]}
        if is_group
        else new_room()
    )
    topic = await enter(me, room)
    for friend in members:
        invitation = (await me.call("topic.invite", topic_id=topic))["invitation"]
        await enter(friend, ROOM | {"invitation": invitation})
    return topic


async def all_hear(me: Sidecar, seats: Sequence[tuple[Sidecar, str]]) -> None:
    with anyio.fail_after(SET_UP_S):
        for friend, topic in seats:
            await heard(me, friend, topic)


def bytes_by_kind(laptop: Laptop) -> dict[str, int]:
    totals = dict.fromkeys(("DHT", "relay", "pkarr", "peers"), 0)
    for host, count in laptop.town.net.meter(laptop.host)["bytes_by_host"].items():
        totals["DHT" if ip_address(host) in WORLD else laptop.town.servers.get(host, "peers")] += count
    return totals
