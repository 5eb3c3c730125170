"""Links under a cap on sending: one payload each, in turn."""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf
from typing import cast

import anyio
import pytest

from kukuri_sidecar.node.peers.bandwidth import Bandwidth
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.send_turns import LEAST_TURN_S, SendTurns
from kukuri_sidecar.node.timer_queue import TimerQueue

pytestmark = pytest.mark.anyio


@dataclass
class FakeCap:
    """Allows ``left`` payloads, and more 0.9 s later."""

    left: int

    def up_wait_s(self, _: float) -> float:
        return 0.0 if self.left else 0.9


@dataclass
class FakeHeld:
    size: int


@dataclass(eq=False)
class FakeLink:
    name: str
    cap: FakeCap
    sent: list[str]
    held: FakeHeld
    is_stuck: bool = False

    def release(self, _: float, most: float = inf) -> int:
        if self.is_stuck:
            return 0
        assert most == 1
        self.cap.left -= 1
        self.held.size -= 1
        self.sent.append(self.name)
        return 1


@dataclass
class Street:
    cap: FakeCap
    timer_queue: TimerQueue
    sent: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.turns = SendTurns(cast("Bandwidth", self.cap), self.timer_queue)

    def link(self, name: str, payloads: int, *, is_stuck: bool = False) -> Link:
        link = cast("Link", FakeLink(name, self.cap, self.sent, FakeHeld(payloads), is_stuck))
        self.turns.wait(link)
        return link


async def test_everybody_sends_one_and_the_rest_wait_for_the_cap() -> None:
    async with anyio.create_task_group() as tasks:
        street = Street(FakeCap(0), timer_queue := TimerQueue())
        await tasks.start(timer_queue.run)
        street.link("a", 3)
        street.link("b", 1)
        street.link("c", 2)
        street.cap.left = 4
        await anyio.sleep(1)
        assert street.sent == ["a", "b", "c", "a"]
        street.cap.left = 9
        await anyio.sleep(1)
        assert street.sent == ["a", "b", "c", "a", "c", "a"]
        tasks.cancel_scope.cancel()


async def test_whoever_is_gone_or_takes_nothing_holds_up_nobody() -> None:
    async with anyio.create_task_group() as tasks:
        street = Street(FakeCap(9), timer_queue := TimerQueue())
        await tasks.start(timer_queue.run)
        gone = street.link("gone", 1)
        street.link("stuck", 1, is_stuck=True)
        street.link("a", 2)
        street.turns.leave(gone)
        await anyio.sleep(2 * LEAST_TURN_S)
        assert street.sent == ["a", "a"]
        assert timer_queue._timers.deadline() == inf, "nobody waits any more"
        tasks.cancel_scope.cancel()
