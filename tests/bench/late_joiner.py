"""A late joiner fetches 1,000 messages of 200 B at 50 ms round trip, beside 100 live ones a second.

    make bench-history [ARGS="--turns 5"]

Needs root, Linux. Joiners with and without history take turns. Each has one connection, so history and live
messages share it. Live latency is measured for the messages written in the 2 s after it got its neighbour.
"""

from __future__ import annotations

import argparse
import os
import time
from contextlib import AsyncExitStack
from statistics import median

import anyio
from rows import Row, quantile

from lab.net import lab
from peers.sidecar import Sidecar, node

DELAY_S = 0.025
TOPIC = "68" * 32
MESSAGES, PAYLOAD_BYTES = 1_000, 200
AUTHORS, LIVE_PER_S = 3, 100  # One author may sign only 50 messages a second.
WATCHED_MS = 2_000


async def talk(authors: list[Sidecar]) -> None:
    start, sent = anyio.current_time(), 0
    while True:
        author = authors[sent % len(authors)]
        await author.publish(TOPIC, os.urandom(PAYLOAD_BYTES))
        sent += 1
        await anyio.sleep_until(start + sent / LIVE_PER_S)


async def join(joiner: Sidecar, keeper: Sidecar, *, history: bool) -> tuple[int, list[int]]:
    """Return the milliseconds from ``topic.join`` to the 1,000th late message, and the live latencies."""
    start_ms = time.time_ns() // 1_000_000
    # The joiner's limit leaves room for the live messages, which would otherwise displace the oldest.
    limits = {"max_messages": 2 * MESSAGES} if history else None
    await joiner.join(TOPIC, keeper.address, mode="signed", history=limits)
    up_ms = (await joiner.wait("topic.neighbor_up"))["ts_ms"]
    await anyio.sleep(5)
    events = [event for event in joiner.events if event["type"] == "topic.message"]
    late = [event["ts_ms"] - start_ms for event in events if event["late"]]
    live = [one for one in events if up_ms <= one["author_time_ms"] < up_ms + WATCHED_MS]
    return late[MESSAGES - 1] if history else 0, [one["ts_ms"] - one["author_time_ms"] for one in live]


async def measure(turns: int, *, frozen: bool) -> None:
    fetch_ms: list[int] = []
    live: dict[bool, list[list[int]]] = {False: [], True: []}
    with lab(delay_s=DELAY_S) as net:

        def start(**config: int):
            return node(config={"net": {}, **config}, prefix=net.host().prefix, frozen=frozen)

        async with AsyncExitStack() as stack:
            keeper = await stack.enter_async_context(start())
            await keeper.join(TOPIC, mode="signed", history={"max_messages": MESSAGES + 300})
            authors = [await stack.enter_async_context(start(max_peers=1)) for _ in range(AUTHORS)]
            for author in authors:
                await author.join(TOPIC, keeper.address, mode="signed")
                await author.wait("topic.neighbor_up")
            for host in (keeper, *authors):
                await host.call("events.unsubscribe", subscription=1)
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(talk, authors)
                await anyio.sleep(MESSAGES / LIVE_PER_S)
                for history in (False, True) * turns:
                    async with start(max_peers=1) as joiner:
                        took_ms, latencies = await join(joiner, keeper, history=history)
                    live[history].append(latencies)
                    fetch_ms += [took_ms] if history else []
                tasks.cancel_scope.cancel()
    print(f"load {os.getloadavg()[0]:.1f}")
    print(Row("1,000 late messages, ms", str(sorted(fetch_ms)), "median <= 2000", median(fetch_ms) <= 2000))
    # A joiner holds each author's first live messages for 200 ms, which hides the cost of the transfer.
    for name, skipped in (("all", 0), ("after 0.3 s", 30)):
        off, on = (median(quantile(turn[skipped:], 0.99) for turn in live[key]) for key in (False, True))
        print(Row(f"live p99 off, on in ms: {name}", f"{off}, {on}", "on <= 1.5 off", on <= 1.5 * off))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=5)
    parser.add_argument("--sources", action="store_true", help="run the sources, not the frozen program")
    options = parser.parse_args()
    anyio.run(lambda: measure(options.turns, frozen=not options.sources))


if __name__ == "__main__":
    main()
