"""Two programs, perhaps of different systems, send each other messages: does every byte arrive?

    python tests/peers/talk.py PROGRAM PROGRAM [--count 1000]

For emulated ones too, which need most of a minute to start.
"""

from __future__ import annotations

import argparse
import random
import sys
import time
from pathlib import Path

import anyio

sys.path += [str(Path(__file__).parents[1]), str(Path(__file__).parents[2] / "sidecar")]

from peers.sidecar import LOOPBACK, Json, RpcError, Sidecar, sidecar

TOPIC = "7a" * 32
PATIENCE_S = 300.0


async def talk(first: list[str], second: list[str], count: int) -> None:
    """Send ``count`` messages each way; raises AssertionError when one is missing or changed."""
    async with sidecar(line=first) as one, sidecar(line=second) as two:
        for host in (one, two):
            await ask(host, "events.subscribe")
            await ask(host, "initialize", api_version=1, ephemeral=True, config=LOOPBACK)
            host.info = await ask(host, "node.info")
        await ask(one, "topic.join", topic_id=TOPIC)
        await ask(two, "topic.join", topic_id=TOPIC, bootstrap=[one.address])
        for host in (one, two):
            await host.wait("topic.state", timeout_s=PATIENCE_S, state="joined")
        await exchange(one, two, payloads(count, seed=1))
        await exchange(two, one, payloads(count, seed=2))


async def ask(host: Sidecar, method: str, **params: object) -> Json:
    return await host.answer(await host.send(method, **params), timeout_s=PATIENCE_S)


def payloads(count: int, seed: int) -> list[bytes]:
    """All different, as a topic delivers nothing twice, and together of every size and with every byte."""
    rng = random.Random(seed)
    return sorted(rng.randbytes(8 + number % 1000) for number in range(count))


async def exchange(sender: Sidecar, receiver: Sidecar, sent: list[bytes]) -> None:
    start = time.monotonic()
    for payload in sent:
        await publish(sender, payload)
    came = await receiver.wait_messages(TOPIC, len(sent), timeout_s=PATIENCE_S)
    assert sorted(came) == sent, "a message is not what was sent"
    print(f"{len(sent)} messages, {sum(map(len, sent))} bytes, equal, {time.monotonic() - start:.1f} s")


async def publish(sender: Sidecar, payload: bytes) -> None:
    """Publish it as soon as the neighbour has caught up."""
    while True:
        try:
            await sender.publish(TOPIC, payload)
            return
        except RpcError as refusal:
            if refusal.kind != "rate_limited":
                raise
            await anyio.sleep(refusal.details["retry_after_ms"] / 1000)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("first")
    parser.add_argument("second")
    parser.add_argument("--count", type=int, default=1_000)
    arguments = parser.parse_args()
    anyio.run(talk, [arguments.first], [arguments.second], arguments.count)
