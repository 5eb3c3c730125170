"""`make bench-live`: cursors and voice among six processes on loopback, beside hyperswarm. Linux.

Exits with 1 if signals are lost. docs/performance.md has the method.
"""

import argparse
import json
import os
import select
import sys
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from bench.host import Host, Program, cpu_seconds, request
from bench.rows import Row, median, quantile, table
from peers.sidecar import LOOPBACK, ROOT, command
from sim.town.live import CURSORS, VOICE, Load

MEMBERS = 6
WARM_S, AFTER_S, PATIENCE_S = 3.0, 0.5, 30.0
MOST_LOST = 0.01
# Hyperswarm's native modules crash on Node 20.
PEER = [str(ROOT / ".cache/runtimes/newest/bin/node"), str(Path(__file__).parent / "hyperswarm" / "peer.mjs")]


class Party(NamedTuple):
    members: list[Host]
    line: Callable[[str, str | None], bytes]  # The request that sends a payload under a key.


class Outcome(NamedTuple):
    median_ms: float
    p99_ms: float
    lost: float
    cpu_share: float  # of one core, for the mean member


def call(member: Host, method: str, **params: Any) -> Any:
    member.write(request(method, params))
    while "id" not in (answer := json.loads(member.read_line())):
        pass
    assert "error" not in answer, answer
    return answer["result"]


def wait_until(is_true: Callable[[], bool]) -> None:
    until = time.monotonic() + PATIENCE_S
    while not is_true():
        assert time.monotonic() < until, "the members do not meet"
        time.sleep(0.2)


def sidecars(line: Sequence[str], method: str, stack: ExitStack) -> Party:
    members = [stack.enter_context(Host(Program(line, b""))) for _ in range(MEMBERS)]
    addresses, room = [], {"key_hex": os.urandom(32).hex(), "mode": "signed", "presence": {}}
    for member in members:
        call(member, "initialize", api_version=1, ephemeral=True, config=LOOPBACK)
        for address in addresses:  # Without discovery, this is how they learn each other's addresses.
            call(member, "peer.connect", peer=address)
        topic_id = call(member, "topic.join", **room, bootstrap=addresses)["topic_id"]
        call(member, "topic.handle", topic_id=topic_id, signals=method == "topic.signal")
        call(member, "events.subscribe")
        info = call(member, "node.info")
        addresses.append(f"{info['endpoint_id']}@{info['addresses'][0]['address']}")
    if method == "topic.publish":
        time.sleep(WARM_S)
        return Party(
            members,
            lambda text, _: request(method, {"topic_id": topic_id, "payload_b64": text, "keep": False}),
        )
    hello = {"topic_id": topic_id, "payload_b64": ""}
    wait_until(lambda: {call(one, method, **hello)["reached"] for one in members} == {MEMBERS - 1})
    return Party(members, lambda text, key: request(method, hello | {"payload_b64": text, "key": key}))


def hyperswarms(way: str, stack: ExitStack) -> Party:
    def start(*arguments: str) -> tuple[Host, Any]:
        process = stack.enter_context(Host(Program([*PEER, *arguments], b"")))
        return process, json.loads(process.read_line(PATIENCE_S))

    port, topic = start("dht")[1]["port"], os.urandom(32).hex()
    members = [start("member", str(port), topic, way)[0] for _ in range(MEMBERS)]
    wait_until(lambda: all(call(one, "count") == MEMBERS - 1 for one in members))
    return Party(members, lambda text, _: request("send", {"payload_b64": text}))


def play(party: Party, load: Load, seconds: float, rng: Random) -> Outcome:
    """Time each frame from the write to its sender's stdin until the read from a receiver's stdout."""
    run, by_pipe = rng.randbytes(4), {one.stdout: one for one in party.members}
    phases = [rng.random() for _ in range(load.senders)]
    plan = sorted(
        ((tick + phase) / load.per_s, sender)
        for tick in range(round(seconds * load.per_s))
        for sender, phase in enumerate(phases)
    )
    sent_at: list[float] = []
    lines: list[tuple[float, int, bytes]] = []

    def read_until(at: float) -> None:
        while True:
            for pipe in select.select(list(by_pipe), [], [], max(0.0, at - time.perf_counter()))[0]:
                news, now = by_pipe[pipe].read_lines(), time.perf_counter()
                lines.extend((now, pipe, line) for line in news)
            if time.perf_counter() >= at:
                return

    cpu_s, began = -sum(cpu_seconds(one.pid) for one in party.members), time.perf_counter()
    for number, (after_s, sender) in enumerate(plan):
        line = party.line(b64encode((run + number.to_bytes(4)).ljust(load.size_bytes)).decode(), load.key)
        read_until(began + after_s)
        sent_at.append(time.perf_counter())
        party.members[sender].write(line)
    read_until(began + seconds)
    cpu_s += sum(cpu_seconds(one.pid) for one in party.members)
    took_s = time.perf_counter() - began
    read_until(time.perf_counter() + AFTER_S)

    delays_ms: dict[tuple[int, int], float] = {}
    for at, pipe, line in lines:
        payload = b64decode(json.loads(line).get("params", {}).get("payload_b64") or "")
        if payload.startswith(run):
            number = int.from_bytes(payload[4:8])
            delays_ms.setdefault((pipe, number), 1000 * (at - sent_at[number]))
    lost = 1 - len(delays_ms) / (len(plan) * (MEMBERS - 1))
    return Outcome(
        median(delays_ms.values()), quantile(delays_ms.values(), 0.99), lost, cpu_s / took_s / MEMBERS
    )


def main() -> bool:
    parser = argparse.ArgumentParser("bench-live", description=__doc__)
    parser.add_argument("--seconds", type=float, default=10, help="of each load in each turn")
    parser.add_argument("--turns", type=int, default=3, help="each figure is the median of so many")
    parser.add_argument("--source", action="store_true", help="run the sidecar from source")
    options = parser.parse_args()
    line = command(not options.source)
    ways = {
        "signals": partial(sidecars, line, "topic.signal"),
        "keep: false": partial(sidecars, line, "topic.publish"),
        "hyperswarm, streams": partial(hyperswarms, "stream"),
        "hyperswarm, datagrams": partial(hyperswarms, "datagrams"),
    }
    turns: dict[tuple[Load, str], list[Outcome]] = {
        (load, way): [] for load in (CURSORS, VOICE) for way in ways
    }
    rng = Random(0)
    for _ in range(options.turns):
        for way, gather in ways.items():
            with ExitStack() as stack:
                party = gather(stack)
                play(party, CURSORS, WARM_S, rng)
                for load in (CURSORS, VOICE):
                    turns[load, way].append(play(party, load, options.seconds, rng))
    rows = []
    for (load, way), outcomes in turns.items():
        got = Outcome(*map(median, zip(*outcomes, strict=True)))
        text = f"{got.median_ms:.1f} / {got.p99_ms:.1f} ms, {100 * got.lost:.1f} % lost"
        text += f", {100 * got.cpu_share:.1f} % CPU"
        budget = (f"{100 * MOST_LOST:.0f} % lost", got.lost <= MOST_LOST) if way == "signals" else ()
        rows.append(Row(f"{load.name}: {way}", text, *budget))
    print(table(rows))
    return any(row.fails for row in rows)


if __name__ == "__main__":
    sys.exit(main())
