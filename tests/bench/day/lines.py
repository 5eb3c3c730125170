"""A guest on a slow, long or narrow line joins by invitation, and talks."""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from itertools import product
from math import inf

import anyio

from bench.day.cases import AtLeast, Case, Trial
from bench.day.chat import Chat, open_room
from bench.day.town import PATIENCE_S, RTT_S, Town, enter, new_room
from lab.net import Host

SECONDS, LOST, BREAKS = "s to meet", "messages lost", "breaks"
EXPLAINED = "of health and diagnosis name the MTU"
MEET_S, TALK_S = 70.0, 40.0
TCP_HEADER_BYTES = 40


@dataclass(frozen=True)
class Guest:
    down: float = inf  # bit/s
    up: float = inf
    rtt_s: float = RTT_S
    loss: float = 0.0
    mtu: int = 1_500
    friends: int = 1
    empty_rooms: int = 0
    message_bytes: int = 100

    def connect(self, town: Town, host: Host) -> None:
        town.net.line(host, bits_per_s=self.down, up={"bits_per_s": self.up}, buffer_s=4)
        town.net.line(host, delay_s=(self.rtt_s - RTT_S) / 2, loss=self.loss, mtu_bytes=self.mtu)
        # Routers clamp TCP's segments to the MTU, or no web page would load either.
        clamp = f"dev eth0 advmss {self.mtu - TCP_HEADER_BYTES}"
        host.ip(f"route replace default {clamp}")
        for server in town.net.hosts:
            if server.address in town.servers:
                server.ip(f"route add {host.public} {clamp}")


NARROW = Guest(mtu=1_200, message_bytes=3_000)
GUESTS = {
    "64 kbit/s, 2.5 s, 5 % loss, ten rooms": Guest(64e3, 64e3, 2.5, 0.05, friends=2, empty_rooms=10),
    "64 kbit/s, buffer of 4 s": Guest(64e3, 64e3),
    "round trip of 2.2 s": Guest(rtt_s=2.2),
    "30 kbit/s up, 700 ms": Guest(80e3, 30e3, 0.7),
    "MTU of 1,200, with relay": NARROW,
}


def cases(versions: Sequence[str]) -> Iterator[Case]:
    for (name, guest), version in product(GUESTS.items(), versions):
        budgets = {SECONDS: 30 + 10 * guest.rtt_s, LOST: 0, BREAKS: 0}
        yield Case(name, version, budgets, partial(measure, guest))
    for version in versions:
        yield Case("MTU of 1,200, no relay", version, {EXPLAINED: AtLeast(2)}, explain)


async def measure(guest: Guest, town: Town, case: Case) -> Trial:
    figures = dict.fromkeys(case.budgets, inf)
    async with AsyncExitStack() as stack:
        async with town.turn:
            friends = [
                await stack.enter_async_context(town.laptop(f"{case} friend", case.version).app())
                for _ in range(guest.friends)
            ]
            topic, invitation = await open_room(town, friends[0])
            for friend in friends[1:]:
                await enter(friend, invitation)
            laptop = town.laptop(f"{case} guest", case.version)
            guest.connect(town, laptop.host)
            me = await stack.enter_async_context(laptop.app())
        for _ in range(guest.empty_rooms):
            await enter(me, new_room())
        chat, began = Chat(topic, [me, *friends]), anyio.current_time()
        with anyio.move_on_after(MEET_S):
            await enter(me, invitation)
            await chat.gathered()
            figures[SECONDS] = anyio.current_time() - began
        note = f"{sum(town.net.meter(laptop.host)['bytes_by_host'].values()) / 1e3:,.0f} kB"
        if figures[SECONDS] < inf:
            with anyio.move_on_after(TALK_S):
                await chat.talk(chat.members, guest.message_bytes)
            figures |= {LOST: (await chat.delays_ms()).count(inf), BREAKS: chat.breaks()}
    return Trial(figures, ", ".join([note, *chat.refusals()]))


async def explain(town: Town, case: Case) -> Trial:
    """No handshake fits through this line, so all that the guest can do is to say so."""
    async with AsyncExitStack() as stack:
        async with town.turn:
            here, there = (
                town.laptop(f"{case} {one}", case.version, {"relay": {"urls": []}})
                for one in ("guest", "friend")
            )
            NARROW.connect(town, here.host)
            me, friend = [await stack.enter_async_context(one.app()) for one in (here, there)]
        topic, invitation = await open_room(town, friend, has_relay=False)
        await enter(me, invitation)
        await anyio.sleep(PATIENCE_S)
        findings = (await me.call("topic.diagnose", topic_id=topic))["findings"]
        health = await me.call("health.get")
    count = sum(bool(re.search("mtu", json.dumps(told), re.IGNORECASE)) for told in (findings, health))
    return Trial({EXPLAINED: count}, ", ".join([health["overall"], *(one["code"] for one in findings)]))
