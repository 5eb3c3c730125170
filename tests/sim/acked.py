"""Swarms that publish with confirmation while some nodes die, and the analysis of their logs.

``python -m sim.acked --seeds 100`` counts, over many seeds, the acknowledged messages that survivors miss.
"""

from __future__ import annotations

import argparse
from dataclasses import dataclass
from random import Random

import anyio
from trio._core import _run as trio_run
from trio.testing import MockClock

from guards.history import Acked, Delivered, Down, Fact, History, Killed, Published, Up
from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.events import (
    Event,
    NeighborDownEvent,
    NeighborUpEvent,
    TopicMessageEvent,
    TopicPublishedEvent,
)
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.wire.hashes import message_id
from sim.nodes import Node, World, simulated_world, until

SWARM = 12
RATE_PER_S = 5
LIVED_S = 130.0  # two shuffles, so that members know more peers than their neighbors
DEATH_NOTICED_S = 15.0  # the idle timeout of a connection
DEATHS = ([3], [6], [2, 2, 2])  # number of deaths per wave


async def swarm(world: World, rng: Random) -> list[Node]:
    nodes = [await world.node() for _ in range(SWARM)]
    for i, node in enumerate(nodes):
        await node.join(*(other.hint for other in rng.sample(nodes[:i], min(i, 2))), mode=Mode.AUTO)
        await anyio.sleep(rng.random())
    await until(lambda: all(node.neighbors() >= 2 for node in nodes), 60)
    await anyio.sleep(LIVED_S)
    return nodes


class Run:
    """A swarm that publishes continuously while some of its nodes die."""

    def __init__(self, world: World, nodes: list[Node], rng: Random) -> None:
        self.world, self.nodes, self.rng = world, nodes, rng
        self.killed: dict[Node, float] = {}
        self.payloads: dict[bytes, bytes] = {}
        self.published: list[Published] = []

    async def publish_for(self, seconds: float) -> None:
        """Let random live nodes publish periodically, with confirmation."""
        end = anyio.current_time() + seconds
        while anyio.current_time() < end:
            node = self.rng.choice([node for node in self.nodes if node not in self.killed])
            payload = b"%d" % len(self.payloads)
            try:
                node.publish(payload, confirm=True)
            except SidecarError:
                continue
            finally:
                await anyio.sleep(1 / RATE_PER_S)
            self.payloads[message_id(payload)] = payload
            self.published.append(Published(anyio.current_time() - 1 / RATE_PER_S, node.id.hex(), payload))

    def kill(self, count: int) -> None:
        for node in self.rng.sample([node for node in self.nodes if node not in self.killed], count):
            self.killed[node] = anyio.current_time()
            self.world.net.kill(node.endpoint)

    def history(self) -> History:
        history = History(list(self.published))
        for node in self.nodes:
            died_at = self.killed.get(node)
            facts = (self._fact(at, node.id.hex(), event) for at, event in node.log)
            history.note(*(fact for fact in facts if fact and (died_at is None or fact.at < died_at)))
            if died_at is not None:
                history.note(Killed(died_at, node.id.hex()))
        return history

    def _fact(self, at: float, member: str, event: Event) -> Fact | None:
        match event:
            case TopicMessageEvent():
                return Delivered(at, member, event.payload_b64)
            case TopicPublishedEvent(_, name, "acked", _):
                return Acked(at, member, self.payloads[bytes.fromhex(name)])
            case NeighborUpEvent(_, peer):
                return Up(at, member, peer)
            case NeighborDownEvent(_, peer, _):
                return Down(at, member, peer)
        return None


@dataclass(frozen=True, slots=True)
class Outcome:
    """Result of a run; ``first_death`` and ``last_death`` are times of its history."""

    history: History
    first_death: float
    last_death: float


async def decimate(world: World, rng: Random, deaths: list[int]) -> Outcome:
    """Kill members in waves, seven seconds apart, while all publish.

    Continue until all deaths are noticed.
    """
    talk = Run(world, await swarm(world, rng), rng)
    await talk.publish_for(3)
    first_death = last_death = anyio.current_time()
    for count in deaths:
        last_death = anyio.current_time()
        talk.kill(count)
        await talk.publish_for(7)
    await talk.publish_for(DEATH_NOTICED_S)
    await anyio.sleep(5)
    return Outcome(talk.history(), first_death, last_death)


def survey(seeds: int) -> None:
    """Print one line per pattern of deaths."""
    print(f"{seeds} runs of {SWARM} nodes    acked   lost   cut off: runs  messages")
    for deaths in DEATHS:
        acked = losses = runs = stranded = 0
        for seed in range(seeds):
            history = _run(seed, deaths).history
            acked += sum(isinstance(fact, Acked) for fact in history.facts)
            losses += len(history.losses())
            missed = len(history.stranded())
            runs += missed > 0
            stranded += missed
        print(f"killed {deaths!s:18} {acked:8} {losses:6} {runs:14} {stranded:9}", flush=True)


def _run(seed: int, deaths: list[int]) -> Outcome:
    async def main() -> Outcome:
        rng = Random(seed)
        async with simulated_world(rng) as world:
            return await decimate(world, rng, deaths)

    trio_run._ALLOW_DETERMINISTIC_SCHEDULING = True
    trio_run._r = Random(seed)
    return anyio.run(main, backend="trio", backend_options={"clock": MockClock(autojump_threshold=0)})


def main() -> None:
    """Parse the command line and run the survey."""
    parser = argparse.ArgumentParser(prog="python -m sim.acked", description=__doc__)
    parser.add_argument("--seeds", type=int, default=100)
    survey(parser.parse_args().seeds)


if __name__ == "__main__":
    main()
