"""What `bandwidth.*` promises, on a wire that counts and one that is thin."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from statistics import quantiles

import anyio
import pytest

from e2e.hosts import new_topic
from lab.net import Host, Lab, lab, needs_lab
from peers.sidecar import Json, RpcError, Sidecar, node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]

CAP = 100_000
THIN, WIDE = 16_000, 125_000  # bytes/s: 128 kbit/s and 1 Mbit/s
UDP_HEADERS_BYTES = 28


def config(**more: Json) -> Json:
    return {"enable_dht": False, "net": {"bind_v6": None}, **more}


def sent(host: Host) -> int:
    """Bytes in the UDP datagrams that have left the host, as its own card counts them."""
    size, packets = (
        int(host.read(f"/sys/class/net/eth0/statistics/tx_{what}")) for what in ("bytes", "packets")
    )
    return size - UDP_HEADERS_BYTES * packets


@asynccontextmanager
async def pair(net: Lab, topic: str, **more: Json) -> AsyncIterator[tuple[Host, Sidecar, Sidecar]]:
    here, there = net.host(), net.host()
    async with (
        node(prefix=there.prefix, config=config()) as friend,
        node(prefix=here.prefix, config=config(**more)) as ours,
    ):
        await friend.join(topic)
        await ours.join(topic, friend.address)
        await ours.wait("topic.state", topic_id=topic, state="joined")
        yield here, ours, friend


async def flood(
    host: Sidecar, topic: str, seconds: float, bytes_per_s: float, size: int = 1_000
) -> list[bytes]:
    """Publish at a rate, whatever is said to it; return what was accepted."""
    accepted: list[bytes] = []
    start, count = anyio.current_time(), 0
    while (now := anyio.current_time()) < start + seconds:
        while count * size < (now - start) * bytes_per_s:
            count += 1
            payload = b"%012.3f %06d" % (start, count) + bytes(size - 19)  # equal ones are delivered once
            try:
                await host.publish(topic, payload)
                accepted.append(payload)
            except RpcError as exc:
                if exc.kind != "rate_limited":
                    raise
        await anyio.sleep(0.01)
    return accepted


@pytest.mark.long
async def test_a_cap_is_kept_and_the_host_hears_of_it() -> None:
    topic = new_topic()
    with lab(delay_s=0.01) as net:
        async with pair(net, topic, bandwidth={"up_bytes_per_s": CAP}) as (here, ours, friend):
            before, start = sent(here), anyio.current_time()
            accepted = await flood(ours, topic, 5, 3 * CAP)
            rate = (sent(here) - before) / (anyio.current_time() - start)
            print(f"{rate:.0f} of {CAP} bytes/s")
            assert rate < 1.05 * CAP
            assert await friend.wait_messages(topic, len(accepted)) == accepted
            bandwidth = (await ours.call("metrics.get"))["bandwidth"]
            assert bandwidth["delayed"] > 0 == bandwidth["shed"]
            await ours.call("config.set", patch={"bandwidth": {"up_bytes_per_s": None}})
            more = await flood(ours, topic, 1, 3 * CAP)
            assert await friend.wait_messages(topic, len(accepted + more)) == accepted + more


@pytest.mark.long
async def test_a_join_overtakes_messages_on_a_thin_line() -> None:
    topic, other = new_topic(), new_topic()
    with lab(delay_s=0.02) as net:
        async with pair(net, topic) as (here, ours, friend):
            await friend.join(other)
            net.thin(here, THIN)
            accepted = await flood(ours, topic, 4, 4 * THIN)
            await ours.join(other, friend.address)
            await friend.wait("topic.neighbor_up", topic_id=other)
            overtaken = len(accepted) - len(friend.messages(topic))
            print(f"{overtaken} of {len(accepted)} messages overtaken")
            assert overtaken > 5
            assert await friend.wait_messages(topic, len(accepted)) == accepted


@pytest.mark.slow
async def test_the_line_becomes_thin_and_wide_again() -> None:
    """Prints the figures."""
    topic, bulk = new_topic(), new_topic()
    with lab(delay_s=0.02) as net:
        async with (
            pair(net, topic) as (here, ours, friend),
            node(prefix=net.host().prefix, config=config()) as far,
        ):
            for host, bootstrap in ((ours, []), (friend, [ours.address]), (far, [ours.address])):
                await host.join(bulk, *bootstrap)
            await friend.wait("topic.neighbor_up", topic_id=bulk, endpoint_id=far.endpoint_id)
            await friend.call("peer.set", endpoint_id=far.endpoint_id, blocked=True)  # hears it through us
            accepted: list[bytes] = []
            most = 0

            async def say(seconds: float) -> None:
                async with anyio.create_task_group() as tasks:
                    tasks.start_soon(flood, far, bulk, seconds, THIN)
                    accepted.extend(await flood(ours, topic, seconds, 37_500, size=500))

            async def joins(seconds: float) -> list[float]:
                nonlocal most
                times, end = [], anyio.current_time() + seconds
                while anyio.current_time() < end:
                    new = new_topic()
                    await friend.join(new)
                    start = anyio.current_time()
                    await ours.join(new, friend.address)
                    await friend.wait("topic.neighbor_up", topic_id=new)
                    times.append(anyio.current_time() - start)
                    await ours.call("topic.leave", topic_id=new)
                    await friend.call("topic.leave", topic_id=new)
                    most = max(most, (await ours.call("metrics.get"))["limits"]["peer_backlog_bytes"]["used"])
                    await anyio.sleep(0.25)
                return times

            for rate, seconds in ((WIDE, 5), (THIN, 20), (WIDE, 10)):
                net.thin(here, rate)
                async with anyio.create_task_group() as tasks:
                    tasks.start_soon(say, seconds)
                    times = await joins(seconds)
                p95_s = quantiles(times, n=20)[-1]
                p50_s = quantiles(times)[1]
                print(
                    f"{rate * 8 // 1000:5} kbit/s: {len(times)} joins, p50 {p50_s:.3f} s, p95 {p95_s:.3f} s"
                )
                if rate == THIN:
                    bandwidth = (await ours.call("metrics.get"))["bandwidth"]
                    start = len(friend.messages(bulk))
            start_s = anyio.current_time()
            await friend.wait_messages(topic, len(accepted))
            print(
                f"the last message came {anyio.current_time() - start_s:.1f} s after the last was published"
            )
            passed_on = len(friend.messages(bulk)) - start
            print(f"most that waited: {most} bytes; {bandwidth}; passed on afterwards: {passed_on}")
            # Overdue payloads of others are shed only after our own have left, which may take the wide line.
            assert (await ours.call("metrics.get"))["bandwidth"]["shed"] > 0
