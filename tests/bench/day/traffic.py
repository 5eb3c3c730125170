"""Bytes at the router and CPU time of a laptop on which nobody does anything."""

import time
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from ipaddress import ip_address
from itertools import pairwise, product

import anyio

from bench.day.cases import Case, Trial
from bench.day.town import ROOM, SET_UP_S, Laptop, Town, core_percent, enter, heard, new_room
from kukuri_sidecar.wire.rendezvous_key import EPOCH_OVERLAP_S, EPOCH_S
from lab.wire import WORLD
from peers.sidecar import Json, Sidecar

MB, CPU, BLOCKED = "MB a day", "% of a core", "false udp_blocked"
DAY_S = 86_400
FRIENDS_PER_ROOM = 3
KEY_CHANGE_S = 720.0  # until every room has read and written its new rosters
TOGETHER_S = 20.0  # for direct paths and rosters, before the friends quit
KEEPALIVE = {"connect": {"keepalive_interval_ms": 20_000, "dead_after_ms": 60_000, "idle_timeout_ms": 60_000}}


@dataclass(frozen=True)
class Life:
    most_mb: float
    rooms: int
    friends: int
    are_away: bool = False
    has_groups: bool = False
    config: Json | None = None


LIVES = {
    "one room, three friends away": Life(25, rooms=1, friends=3, are_away=True),
    "ten rooms, three friends away": Life(35, rooms=10, friends=3, are_away=True),
    "ten groups, 12 friends online": Life(60, rooms=10, friends=12, has_groups=True),
    "long keepalive, three friends online": Life(60, rooms=1, friends=3, config=KEEPALIVE),
}


def cases(versions: Sequence[str], settle_s: float, window_s: float) -> Iterator[Case]:
    for (name, life), version in product(LIVES.items(), versions):
        budgets = {MB: life.most_mb, CPU: None, BLOCKED: 0}
        yield Case(name, version, budgets, partial(measure, life, settle_s, window_s))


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
        for first in range(0, life.rooms * FRIENDS_PER_ROOM, FRIENDS_PER_ROOM):
            members = [friends[(first + n) % life.friends] for n in range(FRIENDS_PER_ROOM)]
            topic = await found(me, members, life.has_groups)
            seats += [(friend, topic) for friend in members]
        await all_hear(me, seats)
        if life.are_away:
            await anyio.sleep(TOGETHER_S)
            await others.aclose()
        await anyio.sleep(settle_s)
        await anyio.sleep(until_keys_rest(time.time(), window_s))
        before = bytes_by_kind(laptop)
        cpu = await core_percent(me, window_s)
        mb = {
            kind: (now - before[kind]) / 1e6 * DAY_S / window_s for kind, now in bytes_by_kind(laptop).items()
        }
        await me.call("ping")  # a process that has died or lost its friends would be cheap too
        await all_hear(me, [] if life.are_away else seats)
    flags = [event["udp_blocked"] for event in me.events if event["type"] == "node.changed"]
    blocked = sum(new and not old for old, new in pairwise([False, *flags]))
    note = ", ".join(f"{kind} {value:.1f}" for kind, value in mb.items())
    return Trial({MB: sum(mb.values()), CPU: cpu, BLOCKED: blocked}, note)


def until_keys_rest(unix_s: float, window_s: float) -> float:
    """Return the wait that keeps a short window clear of the six-hourly change of keys."""
    for step_s in (-EPOCH_OVERLAP_S, 0) if window_s < EPOCH_OVERLAP_S else ():
        if (left_s := (step_s + KEY_CHANGE_S - unix_s) % EPOCH_S) < KEY_CHANGE_S + window_s:
            return left_s
    return 0.0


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
