"""Friends fetch a file over a laptop's uplink, beside the kernel's TCP on the same kind of line."""

import asyncio
import os
import socket
import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, nullcontext
from dataclasses import dataclass
from functools import partial
from math import inf
from pathlib import Path

import anyio
from anyio.abc import TaskGroup

from bench.day.cases import AtLeast, Case, Trial
from bench.day.chat import Chat, open_room
from bench.day.lines import BREAKS, LOST
from bench.day.town import RTT_S, SET_UP_S, Town, enter
from bench.rows import median
from lab.net import Host
from lab.wire import inside
from peers.sidecar import Sidecar

USED, SENT, PING = "% of the line", "bytes sent per 100 of the file", "ms ping"
CHAT, DROPPED = "ms chat", "relays dropped"
DIRECT_S = 5.0  # for hole punching
SAMPLE_S = 0.5


@dataclass(frozen=True)
class Transfer:
    up: dict[str, float]
    seconds: float
    budgets: Mapping[str, float | None]
    friends: int = 1
    is_relayed: bool = False
    needs_core: bool = False
    housemate: dict[str, float] | None = None  # The way of our ACKs, which a flow of Cubic then fills.

    @property
    def size(self) -> int:
        """Return the bytes that the line could carry, so that no download ends early."""
        return int(self.up["bits_per_s"] * self.seconds / 8)


TRANSFERS = {
    "1 Mbit/s up, buffer of 4 s, three fetch": Transfer(
        {"bits_per_s": 1e6, "buffer_s": 4},
        150,
        {USED: AtLeast(80), PING: 1_000, CHAT: 1_000, LOST: 0, BREAKS: 0},
        friends=3,
    ),
    "128 kbit/s up, by the relay": Transfer(
        {"bits_per_s": 128e3, "buffer_s": 4},
        120,
        {USED: AtLeast(55), DROPPED: 0, LOST: 0, BREAKS: 0},
        is_relayed=True,
    ),
    "2 Mbit/s, buffer of 20 ms": Transfer({"bits_per_s": 2e6, "buffer_s": 0.02}, 40, {SENT: 120, USED: None}),
    "10 Mbit/s, 17 % of packets 15 ms late": Transfer(
        {"bits_per_s": 10e6, "late_share": 0.17, "late_s": 0.015},
        15,
        {USED: None, SENT: None},
        needs_core=True,
    ),
    **{
        f"4 Mbit/s, jitter of 30 ms, {loss} % loss": Transfer(
            {"bits_per_s": 4e6, "jitter_s": 0.03, "loss": loss / 100},
            20,
            {USED: AtLeast(used)},
            needs_core=True,
        )
        for loss, used in ((8, 80), (12, 60))
    },
    "5 Mbit/s, a housemate delays the ACKs": Transfer(
        {"bits_per_s": 5e6}, 40, {USED: AtLeast(45)}, housemate={"bits_per_s": 1e6, "buffer_s": 0.6}
    ),
}


def cases(versions: Sequence[str]) -> Iterator[Case]:
    offered = Path("/proc/sys/net/ipv4/tcp_available_congestion_control").read_text().split()
    for name, transfer in TRANSFERS.items():
        for version in versions:
            yield Case(name, version, transfer.budgets, partial(by_sidecar, transfer))
        units = dict.fromkeys(unit for unit in transfer.budgets if unit in (USED, SENT, PING))
        for controller in ("cubic", "bbr"):
            if controller in offered:
                yield Case(name, f"TCP {controller}", units, partial(by_tcp, transfer, controller))


async def watch(transfer: Transfer, town: Town, host: Host, received: Callable[[], int]) -> dict[str, float]:
    before, began, queues_s = town.net.uplink(host).offered_bytes, anyio.current_time(), []
    while (seconds := anyio.current_time() - began) < transfer.seconds:
        queues_s.append(town.net.uplink(host).queued_s)
        await anyio.sleep(SAMPLE_S)
    sent, count = town.net.uplink(host).offered_bytes - before, received()
    return {
        USED: 100 * 8 * count / seconds / transfer.up["bits_per_s"],
        SENT: 100 * sent / count if count else inf,
        PING: 1e3 * (RTT_S + median(queues_s)),
    }


async def by_sidecar(transfer: Transfer, town: Town, case: Case) -> Trial:
    config = {"relay": town.config["relay"] | {"mode": "only"}} if transfer.is_relayed else {}
    async with AsyncExitStack() as stack:
        async with town.turn:
            names = ["shares", *["fetches"] * transfer.friends]
            laptops = [town.laptop(f"{case} {name}", case.version, config) for name in names]
            me, *friends = [await stack.enter_async_context(one.app()) for one in laptops]
        host, path = laptops[0].host, anyio.Path(town.folder / f"{laptops[0].name}.file")
        await path.write_bytes(os.urandom(transfer.size))
        topic, invitation = await open_room(town, me)
        ticket = (await me.call("blob.add", path=str(path)))["ticket"]
        chat = Chat(topic, [me, *friends])
        with anyio.fail_after(SET_UP_S):
            for friend in friends:
                await enter(friend, invitation)
            await chat.gathered()
        await anyio.sleep(DIRECT_S)
        async with town.turn if transfer.needs_core else nullcontext(), anyio.create_task_group() as tasks:
            await narrow(transfer, town, host, stack, tasks)
            links = relay_links(town, host)
            for index, friend in enumerate(friends):
                await friend.send("blob.get", ticket=ticket, path=f"{path}{index}")
            tasks.start_soon(chat.talk, [me])
            figures = await watch(transfer, town, host, lambda: sum(map(fetched, friends)))
            figures[DROPPED] = links.isdisjoint(relay_links(town, host))
            tasks.cancel_scope.cancel()
        delays_ms = await chat.delays_ms()
        figures |= {CHAT: median(delays_ms), LOST: delays_ms.count(inf), BREAKS: chat.breaks()}
    return Trial(figures, ", ".join(chat.refusals()))


def fetched(one: Sidecar) -> int:
    return max((e["bytes"] for e in one.events if e["type"] == "blob.progress"), default=0)


def relay_links(town: Town, host: Host) -> set[str]:
    """Return the local ends of a host's established connections to the relay (proc_net(5))."""
    (relay,) = (address for address, name in town.servers.items() if name == "relay")
    remote = f"{struct.unpack('=I', socket.inet_aton(relay))[0]:08X}:0050"
    rows = map(str.split, host.read("/proc/net/tcp").splitlines())
    return {row[1] for row in rows if row[2:4] == [remote, "01"]}


async def tcp_ends(inner: Host, outer: Host, controller: str, stack: AsyncExitStack) -> list[socket.socket]:
    """Connect from behind a router to a public host, and return both ends."""
    loop, ends = asyncio.get_running_loop(), []
    for host in (inner, outer):
        with inside(host.name):
            ends.append(stack.enter_context(socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)))
        ends[-1].setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, controller.encode())
    caller, listener = ends
    listener.bind((outer.address, 0))
    listener.listen()
    await loop.sock_connect(caller, listener.getsockname())
    return [caller, stack.enter_context((await loop.sock_accept(listener))[0])]


def pour(tasks: TaskGroup, sender: socket.socket, receiver: socket.socket, size: int) -> list[int]:
    """Start sending, and return a list that gains the size of each piece that arrives."""
    loop, sizes = asyncio.get_running_loop(), []

    async def receive() -> None:
        while data := await loop.sock_recv(receiver, 1 << 20):
            sizes.append(len(data))

    tasks.start_soon(receive)
    tasks.start_soon(loop.sock_sendall, sender, bytes(size))
    return sizes


async def narrow(transfer: Transfer, town: Town, host: Host, stack: AsyncExitStack, tasks: TaskGroup) -> None:
    if transfer.housemate:
        inner, outer = await tcp_ends(host, town.net.host(), "cubic", stack)
        pour(tasks, outer, inner, transfer.size)
    town.net.line(host, up=transfer.up, **(transfer.housemate or {}))


async def by_tcp(transfer: Transfer, controller: str, town: Town, case: Case) -> Trial:
    """Send directly, with one flow for each friend."""
    async with town.turn:
        here, there = town.net.host(nat="metered"), town.net.host()
    turn = town.turn if transfer.needs_core else nullcontext()
    async with AsyncExitStack() as stack, turn, anyio.create_task_group() as tasks:
        await narrow(transfer, town, here, stack, tasks)
        pairs = [await tcp_ends(here, there, controller, stack) for _ in range(transfer.friends)]
        flows = [pour(tasks, *ends, transfer.size) for ends in pairs]
        figures = await watch(transfer, town, here, lambda: sum(map(sum, flows)))
        tasks.cancel_scope.cancel()
    return Trial(figures)
