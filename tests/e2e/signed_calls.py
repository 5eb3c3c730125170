"""What the tests of delivery in signed topics share."""

import signal
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from typing import Any

import anyio

from peers.launcher import with_wrong_clock
from peers.sidecar import DEADLINE_S, Json, RpcError, Sidecar, sidecar

LOOK_S = 0.1  # Counting thousands of events after each one would slow the host down.


@asynccontextmanager
async def node_ahead(ahead_s: float, **options: Any) -> AsyncIterator[Sidecar]:
    async with sidecar(line=with_wrong_clock(ahead_s)) as host:
        await host.initialize(**options)
        yield host


@contextmanager
def stopped(host: Sidecar) -> Iterator[None]:
    host.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        host.process.send_signal(signal.SIGCONT)


def numbered(count: int, size: int = 0, prefix: bytes = b"") -> list[bytes]:
    return [(prefix + b"%d" % number).ljust(size) for number in range(count)]


def events(host: Sidecar, type_: str, topic: str) -> list[Json]:
    return [event for event in host.events if event["type"] == type_ and event.get("topic_id") == topic]


async def gather(topic: str, *hosts: Sidecar, **options: Any) -> None:
    """Join all in mode signed, and wait until each is a neighbour of each."""
    for index, host in enumerate(hosts):
        await host.join(topic, *(other.address for other in hosts[:index]), mode="signed", **options)
        for other in hosts[:index]:
            await host.wait("topic.neighbor_up", topic_id=topic, endpoint_id=other.endpoint_id)
            await other.wait("topic.neighbor_up", topic_id=topic, endpoint_id=host.endpoint_id)


async def stream(host: Sidecar, topic: str, payloads: Sequence[bytes], per_s: int, **more: Any) -> None:
    """Publish at this rate, or slower on a busy machine; every message must be accepted."""
    size = max(1, per_s // 20)
    for start in range(0, len(payloads), size):
        next_at = anyio.current_time() + size / per_s
        results = await host.publish_batch(topic, list(payloads[start : start + size]), **more)
        assert {result["state"] for result in results} == {"accepted"}
        await anyio.sleep_until(next_at)


async def insist(host: Sidecar, topic: str, payload: bytes, **more: Any) -> Json:
    """Publish, and try again for as long as the sidecar holds us back."""
    with anyio.fail_after(DEADLINE_S):
        while True:
            try:
                return await host.publish(topic, payload, **more)
            except RpcError as error:
                if error.kind != "rate_limited":
                    raise
                await anyio.sleep(error.details["retry_after_ms"] / 1000)


async def collect(host: Sidecar, type_: str, topic: str, count: int) -> list[Json]:
    """Wait for ``count`` events; give up only when no more of them come."""
    found, limit = [], anyio.current_time() + DEADLINE_S
    while True:
        before, found = found, events(host, type_, topic)
        if len(found) >= count:
            return found
        if len(found) > len(before):
            limit = anyio.current_time() + DEADLINE_S
        if anyio.current_time() > limit:
            others = [
                event for event in host.events if event["type"] in ("topic.gap", "topic.invalid", "lagged")
            ]
            raise AssertionError(f"{len(found)} of {count} {type_}, and {others[:5]}")
        await anyio.sleep(LOOK_S)


async def hears(host: Sidecar, topic: str, payloads: Sequence[bytes]) -> None:
    """Expect exactly these messages, in order, and no gap."""
    await collect(host, "topic.message", topic, len(payloads))
    heard = host.messages(topic)
    wrong = [index for index, (one, other) in enumerate(zip(heard, payloads, strict=True)) if one != other]
    assert not wrong, f"{len(wrong)} messages are out of place, from number {wrong[0]} on"
    assert not events(host, "topic.gap", topic), events(host, "topic.gap", topic)


async def outcomes(host: Sidecar, topic: str, count: int) -> list[str]:
    return [event["state"] for event in await collect(host, "topic.published", topic, count)]
