"""Many sidecars in one topic, 15 ms apart: time until all have received a message. Needs root, Linux.

    make bench-many [ARGS="--count 50 --rate 10 --seconds 20"]

Each frozen binary runs on its own emulated machine. Each message carries the time at which the publishing
host wrote it, each event the time at which its sidecar received the message.
"""

from __future__ import annotations

import argparse
import base64
import os
import time
from contextlib import AsyncExitStack

import anyio
from rows import Row, quantile, stolen_s

from lab.net import lab
from peers.sidecar import Sidecar, node

DELAY_S = 0.0075  # each way: 15 ms round trip time
SETTLE_S = 15.0  # until all sidecars have neighbors
INTRODUCTION_S = 0.1  # introduce publishers one by one: a first message is flooded over all links
TOPIC = "50" * 32
PAYLOAD_BYTES = 256
LATE_S = 3.0
NICENESS = 10  # this program is the host of all sidecars


async def measure(count: int, rate: float, seconds: float) -> None:
    with lab(delay_s=DELAY_S) as net:
        async with AsyncExitStack() as stack:
            hosts: list[Sidecar] = []
            for _ in range(count):
                host = await stack.enter_async_context(
                    node(config={"net": {}}, prefix=net.host().prefix, frozen=True)
                )
                await host.join(TOPIC, *(one.address for one in hosts[-3:]))
                hosts.append(host)
            os.nice(NICENESS)
            await anyio.sleep(SETTLE_S)
            for host in hosts:
                await host.publish(TOPIC, os.urandom(PAYLOAD_BYTES))
                await anyio.sleep(INTRODUCTION_S)
            await anyio.sleep(LATE_S)
            for host in hosts:
                host.events.clear()
            start, stolen, sent = time.monotonic(), stolen_s(), 0
            while (now := time.monotonic() - start) < seconds:
                while sent < now * rate:
                    stamp = (time.time_ns() // 1_000_000).to_bytes(8, "big")
                    await hosts[sent % count].publish(TOPIC, stamp + os.urandom(PAYLOAD_BYTES - len(stamp)))
                    sent += 1
                await anyio.sleep(0.01)
            await anyio.sleep(LATE_S)
            stolen = stolen_s() - stolen
            late_ms = [
                event["ts_ms"] - int.from_bytes(base64.b64decode(event["payload_b64"])[:8], "big")
                for host in hosts
                for event in host.events
                if event["type"] == "topic.message"
            ]
    share = len(late_ms) / (sent * (count - 1))
    p50, p99 = quantile(late_ms, 0.5), quantile(late_ms, 0.99)
    print(f"load {os.getloadavg()[0]:.1f}, {stolen:.1f} s stolen by other machines")
    print(f"{sent} messages, {share:.2%} delivered")
    print(Row(f"{count} sidecars, {rate:g}/s: p50, p99 in ms", f"{p50}, {p99}", "p99 <= 80", p99 <= 80))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=50)
    parser.add_argument("--rate", type=float, default=10.0)
    parser.add_argument("--seconds", type=float, default=20.0)
    options = parser.parse_args()
    anyio.run(measure, options.count, options.rate, options.seconds)


if __name__ == "__main__":
    main()
