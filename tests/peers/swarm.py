"""Sidecars and real Rust nodes as processes in one swarm, with one interface; their logs form a history.

async with swarm(rusts=5, sidecars=5) as members:
    await form(members)
    async with talking(members):
        ...
    history = history_of(members)
"""

from __future__ import annotations

import base64
import re
import signal
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

import anyio
from blake3 import blake3

from guards.history import Acked, Delivered, Down, Fact, History, Killed, Published, Up
from peers.halves import ADDRESSES, Halves
from peers.peer import PeerError, PeerTimeout, RustPeer, content, rust_peer
from peers.sidecar import RpcError, Sidecar, node

TOPIC = "5c" * 32
NAME_DIGITS = 10  # of the endpoint id; enough to tell members apart
MUTUAL_S = 5.0  # after many simultaneous joins most neighbor relations are mutual at once


@dataclass(eq=False)
class Member:
    """One process. Times are Unix seconds; the name is the beginning of the endpoint id."""

    host: RustPeer | Sidecar
    killed_at: float | None = None
    is_stopped: bool = False
    published: list[Published] = field(default_factory=list)
    refused: int = 0
    _contents: dict[str, bytes] = field(default_factory=dict)  # by message id

    @property
    def is_rust(self) -> bool:
        return isinstance(self.host, RustPeer)

    @property
    def name(self) -> str:
        return self.host.endpoint_id[:NAME_DIGITS]

    @property
    def lives(self) -> bool:
        return self.killed_at is None and not self.is_stopped

    async def join(self, *bootstrap: str) -> None:
        if isinstance(self.host, Sidecar):
            await self.host.join(TOPIC, *bootstrap, mode="auto")
        else:
            await self.host.join(TOPIC, bootstrap)

    async def publish(self, payload: bytes) -> None:
        """Publish, with confirmation if the member supports it; a refused message is only counted."""
        fact = Published(time.time(), self.name, payload)
        self._contents[blake3(payload).hexdigest()] = payload
        with anyio.CancelScope(shield=True):  # every sent message must be recorded
            try:
                if isinstance(self.host, Sidecar):
                    await self.host.publish(TOPIC, payload, confirm=True)
                else:
                    await self.host.publish(TOPIC, payload)
            except (RpcError, PeerError):
                self.refused += 1
            except (AssertionError, anyio.BrokenResourceError):
                # Killed or frozen before it answered: the message may have been sent.
                self.published.append(fact)
                raise
            else:
                self.published.append(fact)

    async def neighbors(self) -> set[str]:
        """Return the names of its neighbors."""
        if isinstance(self.host, Sidecar):
            (topic,) = (await self.host.call("topic.list"))["topics"]
            return {peer[:NAME_DIGITS] for peer in topic["neighbors"]}
        return {peer[:NAME_DIGITS] for peer in await self.host.neighbors(TOPIC)}

    def kill(self) -> None:
        """Kill the process."""
        self.killed_at = time.time()
        self.host.process.kill()

    def stop(self) -> None:
        """Freeze the process: sockets stay open, but nothing is read or answered."""
        self.is_stopped = True
        self.host.process.send_signal(signal.SIGSTOP)

    def go_on(self) -> None:
        self.is_stopped = False
        self.host.process.send_signal(signal.SIGCONT)

    def facts(self) -> Iterator[Fact]:
        """Return everything that the process reported, as facts, except reports after its death."""
        yield from self.published
        for event in list(self.host.events):
            fact = self._sidecar_fact(event) if "type" in event else self._rust_fact(event)
            if fact is not None and (self.killed_at is None or fact.at <= self.killed_at):
                yield fact
        if self.killed_at is not None:
            yield Killed(self.killed_at, self.name)

    def _sidecar_fact(self, event: dict[str, Any]) -> Fact | None:
        at = event["ts_ms"] / 1e3
        match event["type"]:
            case "topic.message":
                return Delivered(at, self.name, base64.b64decode(event["payload_b64"]))
            # A test may publish past this member; such messages can be acked too, but are not judged.
            case "topic.published" if event["state"] == "acked" and event["message_id"] in self._contents:
                return Acked(at, self.name, self._contents[event["message_id"]])
            case "topic.neighbor_up":
                return Up(at, self.name, event["endpoint_id"][:NAME_DIGITS])
            case "topic.neighbor_down":
                return Down(at, self.name, event["endpoint_id"][:NAME_DIGITS])
        return None

    def _rust_fact(self, event: dict[str, Any]) -> Fact | None:
        at = event.get("ts_us", 0) / 1e6
        match event["event"]:
            case "received":
                return Delivered(at, self.name, content(event))
            case "neighbor_up":
                return Up(at, self.name, event["peer"][:NAME_DIGITS])
            case "neighbor_down":
                return Down(at, self.name, event["peer"][:NAME_DIGITS])
        return None


@asynccontextmanager
async def swarm(*, rusts: int, sidecars: int, halves: Halves | None = None) -> AsyncIterator[list[Member]]:
    """Start the processes, Rust nodes first; all of them end with the block.

    They run on loopback, or alternate between the two ``halves``.
    """
    members: list[Member] = []
    async with AsyncExitStack() as stack:
        hosts = [rust_peer(**_place(halves, n)) for n in range(rusts)]
        hosts += [node(**_sidecar_place(halves, n)) for n in range(sidecars)]
        members += [Member(await stack.enter_async_context(host)) for host in hosts]
        try:
            yield members
        finally:
            for member in members:
                if member.is_stopped:
                    member.go_on()


def _place(halves: Halves | None, number: int) -> dict[str, Any]:
    if halves is None:
        return {}
    half = number % 2
    return {"bind": f"{ADDRESSES[half]}:0", "prefix": halves.prefix(half)}


def _sidecar_place(halves: Halves | None, number: int) -> dict[str, Any]:
    place = _place(halves, number)
    if place:
        place["config"] = {"net": {"bind_v4": place.pop("bind"), "bind_v6": None}}
    return place


async def form(members: Sequence[Member], within_s: float = 20.0) -> None:
    """Let all members join through the first; return when each has a neighbor that agrees.

    One-sided relations occur: the random walk of a ForwardJoin may end at an existing neighbor. Rust nodes
    may disagree permanently, so the wait for agreement is short.
    """
    first, *others = members
    await first.join()
    for member in others:
        await member.join(first.host.address)
    with anyio.fail_after(within_s):
        for member in members:
            while not await member.neighbors():  # noqa: ASYNC110 - there is no event for a number
                await anyio.sleep(0.2)
    with anyio.move_on_after(MUTUAL_S):
        while True:
            views = {member.name: await member.neighbors() for member in members}
            if all(name in views[peer] for name, peers in views.items() for peer in peers):
                return
            await anyio.sleep(0.2)


@asynccontextmanager
async def talking(members: Sequence[Member], label: str, *, every_s: float) -> AsyncIterator[None]:
    """Let every live member publish periodically."""

    async def talk(member: Member) -> None:
        number = 0
        while True:
            if member.lives:
                number += 1
                with suppress(AssertionError, PeerTimeout, anyio.BrokenResourceError):  # it was just killed
                    await member.publish(f"{label} {member.name} {number}".encode())
            await anyio.sleep(every_s)

    async with anyio.create_task_group() as tasks:
        for member in members:
            tasks.start_soon(talk, member)
        yield
        tasks.cancel_scope.cancel()


def history_of(members: Sequence[Member]) -> History:
    history = History()
    for member in members:
        history.note(*member.facts())
    return history


async def until_complete(members: Sequence[Member], since: float, within_s: float) -> bool:
    """Wait until all live members have the survivors' messages since ``since``; return whether they do."""

    def is_incomplete() -> bool:
        return any(fact.at >= since for fact in history_of(members).incomplete())

    with anyio.move_on_after(within_s):
        # After a flood the search takes so long that the members would drop events for their slow host.
        while await anyio.to_thread.run_sync(is_incomplete):  # noqa: ASYNC110
            await anyio.sleep(0.5)
        return True
    return False


# --- logs of the Rust nodes ---------------------------------------------------------------------------------

# Parts that differ from run to run: times, ids, addresses, numbers.
_VARIABLE = re.compile(r"\b[0-9a-f]{10,64}\b|\b\d[\d.:TZ-]*\S*|\[::\S*")


def complaints(members: Sequence[Member]) -> set[str]:
    """Return the distinct lines that Rust nodes logged at RUST_LOG=warn, without the variable parts."""
    found = set()
    for member in members:
        if isinstance(member.host, RustPeer):
            for line in member.host.log:
                found.add(re.sub(r"\s+", " ", _VARIABLE.sub("*", line)).strip())
    return found
