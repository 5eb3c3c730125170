"""`make crowd`: a class joins several groups at once, beside the last release. Linux, root.

Exits with 1 if a budget is broken; the changes of neighbours are a goal. docs/performance.md has the method.
"""

import argparse
import os
import sys
import tempfile
from collections.abc import Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from math import inf
from pathlib import Path

import anyio

from bench.rows import Row, table
from e2e.groups import create, invite
from lab.net import Host, lab
from peers import released
from peers.sidecar import Sidecar, command, sidecar

MOST_MB, MOST_S = 3.0, 60.0
QUIET_S = 15.0  # This is longer than the pauses between a node's attempts to fill its view.
WAIT_S = 2
STEPS = {"topic.neighbor_up": 1, "topic.neighbor_down": -1}


@dataclass(frozen=True)
class Lesson:
    changes: int
    mb_each: float
    calm_s: float  # inf if the run was cut off
    longest_wait_s: float


class Watch:
    """Follows the events of a class, as an overloaded sidecar may not answer calls."""

    def __init__(self, hosts: Sequence[Sidecar], topics: Sequence[str]) -> None:
        self.changes = 0
        self._hosts = hosts
        self._neighbors = {(host, topic): 0 for host in hosts for topic in topics}
        self._present: dict[tuple[Sidecar, str], set[str]] = {place: set() for place in self._neighbors}

    def read(self) -> bool:
        """Return whether a neighbour or a member has come or gone since the last call."""
        has_news = False
        for host in self._hosts:
            events, host.events = host.events, []
            for event in events:
                if step := STEPS.get(event["type"]):
                    self.changes += 1
                    self._neighbors[host, event["topic_id"]] += step
                    has_news = True
                elif event["type"] == "topic.member":
                    present = self._present[host, event["topic_id"]]
                    is_here = event["change"] in ("joined", "changed")
                    (present.add if is_here else present.discard)(event["endpoint_id"])
                    has_news = True
        return has_news

    @property
    def is_complete(self) -> bool:
        others = len(self._hosts) - 1
        return all(self._neighbors.values()) and all(len(one) == others for one in self._present.values())


def traffic_mb(machine: Host) -> float:
    """Count each packet for its sender and for its receiver."""
    return 2 * int(machine.read("/sys/class/net/lo/statistics/tx_bytes")) / 1e6


async def attend(pupil: Sidecar, invitations: Sequence[str], waits_s: list[float]) -> None:
    """Join all groups, and note how long each ``group.wait`` takes."""
    for join in [await pupil.send("topic.join", invitation=one, presence={}) for one in invitations]:
        topic, standing = (await pupil.answer(join, inf))["topic_id"], "waiting"
        while standing == "waiting":
            began = anyio.current_time()
            wait = await pupil.send("group.wait", topic_id=topic, timeout_ms=1000 * WAIT_S)
            standing = (await pupil.answer(wait, inf))["standing"]
            waits_s.append(anyio.current_time() - began)


async def measure(line: Sequence[str], size: int, groups: int, limit_s: float) -> Lesson:
    async with AsyncExitStack() as stack:
        machine = stack.enter_context(lab()).host()
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        hosts = []
        for number in range(size):
            hosts.append(await stack.enter_async_context(sidecar(line=line, prefix=machine.prefix)))
            await hosts[-1].initialize(data_dir=str(folder / str(number)))
        teacher, *pupils = hosts
        topics = [await create(teacher, f"subject {number}") for number in range(groups)]
        invitations = [await invite(teacher, topic, uses=size) for topic in topics]
        watch, before_mb, calm_s = Watch(hosts, topics), traffic_mb(machine), inf
        began = news_at = anyio.current_time()
        tasks, waits_s = await stack.enter_async_context(anyio.create_task_group()), list[float]()
        for pupil in pupils:
            tasks.start_soon(attend, pupil, invitations, waits_s)
        while calm_s == inf and (now := anyio.current_time()) < began + limit_s:
            if watch.read():
                news_at = now
            elif watch.is_complete and now >= news_at + QUIET_S:
                calm_s = news_at - began
            await anyio.sleep(0.25)
        lesson = Lesson(
            watch.changes, (traffic_mb(machine) - before_mb) / size, calm_s, max(waits_s, default=inf)
        )
        tasks.cancel_scope.cancel()
        for host in hosts:  # Leaving one by one would stir up the rest.
            with suppress(ProcessLookupError):
                host.process.kill()
        with anyio.CancelScope(shield=True):
            for host in hosts:
                await host.process.wait()
    return lesson


def rows(ours: Lesson, old: Lesson | None) -> list[Row]:
    def calm(lesson: Lesson) -> str:
        return f"{lesson.calm_s:.0f} s" if lesson.calm_s < inf else "cut off"

    goal = (f"at most {old.changes:,}", ours.changes <= old.changes) if old else ()
    setback = ours.changes / old.changes if old else None
    found = [
        Row("changes of neighbours", f"{ours.changes:,}", *goal, beside_release=setback),
        Row(
            "traffic of each", f"{ours.mb_each:.2f} MB", f"at most {MOST_MB:.0f} MB", ours.mb_each <= MOST_MB
        ),
        Row("calm after", calm(ours), f"at most {MOST_S:.0f} s", ours.calm_s <= MOST_S),
        Row(f"longest group.wait of {WAIT_S} s", f"{ours.longest_wait_s:.1f} s"),
    ]
    if old:
        found += [
            Row(f"{released.LAST_VERSION}: changes of neighbours", f"{old.changes:,}"),
            Row(f"{released.LAST_VERSION}: traffic of each", f"{old.mb_each:.2f} MB"),
            Row(f"{released.LAST_VERSION}: calm after", calm(old)),
            Row(f"{released.LAST_VERSION}: longest group.wait of {WAIT_S} s", f"{old.longest_wait_s:.1f} s"),
        ]
    return found


def main() -> int:
    parser = argparse.ArgumentParser("crowd", description=__doc__)
    add = parser.add_argument
    add("--size", type=int, default=25, metavar="N", help="members, with the teacher; default 25")
    add("--groups", type=int, default=5, metavar="N", help="default 5")
    add("--limit", type=float, default=210, metavar="S", help="cut each run off after this time; default 210")
    add("--source", action="store_true", help="run ours from source instead of the frozen program")
    add("--no-released", action="store_true", help="leave out the comparison")
    options = parser.parse_args()
    shape = options.size, options.groups, options.limit
    ours, old = anyio.run(measure, command(frozen=not options.source), *shape), None
    if not options.no_released:
        old = anyio.run(measure, released.command(frozen=True), *shape)
    found = rows(ours, old)
    print(f"{table(found)}\n\nload {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")
    return int(any(row.fails for row in found))


if __name__ == "__main__":
    sys.exit(main())
