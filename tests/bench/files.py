"""`make bench-files`: files between two frozen sidecars, beside two nodes of iroh-blobs. Linux.

The parts `far` and `resume` need root. Messages are timed from host to host.
"""

import argparse
import base64
import json
import os
import tempfile
import time
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import anyio
from blake3 import blake3
from compare import ROOT, machine, rust_peer
from host import cpu_seconds, peak_rss_mb
from rows import Row, median, quantile

from e2e.groups import bring, create
from e2e.hosts import meet, new_topic
from kits.blob_kit import hash_of, random_file
from kukuri_sidecar.proto.file_handover import PARALLEL_OFFERS
from lab.net import lab
from peers import peer
from peers.sidecar import node

MB = 1_000_000
LONG_S = 600.0
TURNS, HANDED_FILES = 3, 100


async def slowly(host, method, **params):
    return await host.answer(await host.send(method, **params), LONG_S)


@asynccontextmanager
async def timed(*hosts):
    """Yield a list that ends up with the seconds, and the CPU seconds of all hosts together."""
    result, begun, cpu_s = [], time.monotonic(), sum(cpu_seconds(host.process.pid) for host in hosts)
    yield result
    result += [time.monotonic() - begun, sum(cpu_seconds(host.process.pid) for host in hosts) - cpu_s]


async def beside_rust(folder):
    os.environ["KUKURI_RUST_PEER"] = str(rust_peer())
    source, ours, theirs = random_file(folder / "a", 100 * MB), [], []
    async with node(frozen=True) as provider, peer.rust_peer(blobs=folder / "store") as rust:
        added = await slowly(provider, "blob.add", path=str(source))
        ticket = (await rust.command("blob_add", path=str(source)))["ticket"]
        for turn in range(TURNS):
            async with node(frozen=True) as getter, timed(provider, getter) as took:
                await slowly(getter, "blob.get", ticket=added["ticket"], path=str(folder / f"b{turn}"))
            ours.append(took)
            async with peer.rust_peer(blobs=folder / f"store{turn}") as getter, timed(rust, getter) as took:
                await getter.command(
                    "blob_get", within_s=LONG_S, ticket=ticket, path=str(folder / f"c{turn}")
                )
            theirs.append(took)
    (our_s, our_cpu), (their_s, their_cpu) = (map(median, zip(*runs, strict=True)) for runs in (ours, theirs))
    rate, cpu = their_s / our_s, our_cpu / their_cpu
    print(
        Row(
            "rate beside Rust",
            f"{rate:.2f} ({100 / our_s:.0f} and {100 / their_s:.0f} MB/s)",
            ">= 0.5",
            rate >= 0.5,
        )
    )
    print(
        Row(
            "CPU beside Rust",
            f"{cpu:.2f} ({10 * our_cpu:.0f} and {10 * their_cpu:.0f} ms/MB)",
            "<= 3",
            cpu <= 3,
        )
    )


async def picture(folder):
    times = []
    for turn in range(5):
        source = random_file(folder / f"a{turn}", 2 * MB)
        async with (
            node(frozen=True, data_dir=str(folder / f"one{turn}")) as provider,
            node(frozen=True, data_dir=str(folder / f"two{turn}")) as getter,
            timed() as took,
        ):
            added = await provider.call("blob.add", path=str(source))
            await getter.call("blob.get", ticket=added["ticket"], path=str(folder / f"b{turn}"))
        times.append(took[0])
    print(
        Row(
            "2 MB, first use, from blob.add to the file",
            f"{median(times):.2f} s",
            "<= 0.3",
            median(times) <= 0.3,
        )
    )


async def far(folder):
    source, anywhere = random_file(folder / "a", 100 * MB), {"net": {"bind_v6": None}}
    with lab(delay_s=0.025) as net:
        async with (
            node(frozen=True, prefix=net.host().prefix, config=anywhere) as provider,
            node(frozen=True, prefix=net.host().prefix, config=anywhere) as getter,
        ):
            added = await slowly(provider, "blob.add", path=str(source))
            async with timed() as took:
                await slowly(getter, "blob.get", ticket=added["ticket"], path=str(folder / "b"))
    print(Row("100 MB at 50 ms round trip", f"{100 / took[0]:.1f} MB/s", ">= 14", 100 / took[0] >= 14))


@asynccontextmanager
async def talking(topic, sender, receiver):
    """Publish 100 messages a second; yield a list that ends up with their p99 in ms."""
    due_ms, result = [], []
    before = len(receiver.events)

    async def talk():
        begun = time.time()
        while True:
            await anyio.sleep(max(0, begun + len(due_ms) / 100 - time.time()))
            due_ms.append(1e3 * begun + 10 * len(due_ms))
            payload = base64.b64encode(bytes(256)).decode()
            with anyio.CancelScope(shield=True):
                await sender.send("topic.publish", topic_id=topic, payload_b64=payload)

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(talk)
        yield result
        tasks.cancel_scope.cancel()
    await anyio.sleep(1)
    heard_ms = [event["ts_ms"] for event in receiver.events[before:] if event["type"] == "topic.message"]
    result.append(quantile((heard - due for heard, due in zip(heard_ms, due_ms, strict=True)), 0.99))


def plain_hash_s(path):
    """Return the seconds of one thread that reads the file and feeds it to the blake3 package."""
    begun, hasher, buffer = time.monotonic(), blake3(), memoryview(bytearray(256 << 10))
    with path.open("rb", 0) as file:
        while size := file.readinto(buffer):
            hasher.update(buffer[:size])
    hasher.digest()
    return time.monotonic() - begun


async def add(folder):
    source, plain, ours, peaks = random_file(folder / "a", 1_000 * MB), [], [], []
    os.sync()  # Otherwise the sidecar's own small writes would wait behind this file.
    for _ in range(5):
        async with node(frozen=True) as host:
            plain.append(plain_hash_s(source))
            async with timed() as took:
                await slowly(host, "blob.add", path=str(source))
            ours.append(took[0])
            peaks.append(peak_rss_mb(host.process.pid))
    ratio = median(ours) / median(plain)
    value = f"{ratio:.2f} ({median(ours):.2f} and {median(plain):.2f} s)"
    print(Row("blob.add of 1 GB beside a plain hash", value, "<= 3", ratio <= 3))
    print(Row("blob.add of 1 GB: peak memory", f"{max(peaks):.0f} MB", "< 100", max(peaks) < 100))


async def large(folder):
    for size in (100, 1_000):
        source, topic = random_file(folder / f"a{size}", size * MB), new_topic()
        async with node(frozen=True) as provider, node(frozen=True) as getter:
            await meet(topic, getter, provider, mode="signed")
            async with talking(topic, provider, getter) as adding_ms, timed() as adding:
                added = await slowly(provider, "blob.add", path=str(source))
            async with talking(topic, provider, getter) as getting_ms, timed() as getting:
                await slowly(getter, "blob.get", ticket=added["ticket"], path=str(folder / f"b{size}"))
            peak = max(peak_rss_mb(host.process.pid) for host in (provider, getter))
        assert hash_of(folder / f"b{size}") == added["hash"]
        p99_ms = max(*adding_ms, *getting_ms)
        print(Row(f"{size} MB: add, get", f"{adding[0]:.1f} s, {getting[0]:.1f} s"))
        print(
            Row(
                f"{size} MB: p99 of messages",
                f"{adding_ms[0]:.0f} ms, {getting_ms[0]:.0f} ms",
                "< 100",
                p99_ms < 100,
            )
        )
        print(Row(f"{size} MB: peak memory", f"{peak:.0f} MB", "< 100", peak < 100), flush=True)


async def resume(folder):
    source, sent = random_file(folder / "a", 100 * MB), {}
    for killed in ("nobody", "getter", "provider"):
        with lab(delay_s=0.025) as net:
            here, there = net.host(), net.host()
            config = {"net": {"bind_v4": f"{here.address}:4433", "bind_v6": None}}
            provide = partial(
                node, frozen=True, prefix=here.prefix, config=config, data_dir=str(folder / "p")
            )
            fetch = partial(node, frozen=True, prefix=there.prefix, config={"net": {"bind_v6": None}})
            async with provide() as provider, fetch() as getter:
                ticket = (await slowly(provider, "blob.add", path=str(source)))["ticket"]
                get = {"ticket": ticket, "path": str(folder / killed)}
                call = await getter.send("blob.get", **get)
                while (await getter.wait("blob.progress"))["bytes"] < 50 * MB:
                    pass
                if killed == "getter":
                    getter.process.kill()
                    async with fetch() as again:
                        await slowly(again, "blob.get", **get)
                elif killed == "provider":
                    provider.process.kill()
                    await provider.process.wait()
                    async with provide():
                        await getter.answer(call, LONG_S)
                else:
                    await getter.answer(call, LONG_S)
            sent[killed] = int(here.read("/sys/class/net/eth0/statistics/tx_bytes"))
        if killed != "nobody":
            more = sent[killed] / sent["nobody"] - 1
            print(Row(f"{killed} killed halfway: sent again", f"{more:.1%}", "<= 5 %", more <= 0.05))


async def handover(folder):
    """A member takes files as spare copies. In turns with that, it fetches as many that no message names."""

    async def added(size):
        files = (base64.b64encode(os.urandom(size)).decode() for _ in range(HANDED_FILES))
        return [(await ada.call("blob.add", topic_id=topic, data_b64=one))["ticket"] for one in files]

    async def fetch(tickets):
        for one in tickets:
            await ben.call("blob.get", topic_id=topic, ticket=one)

    async def fetched(size):
        tickets = iter(await added(size))
        async with timed(ada, ben) as took, anyio.create_task_group() as tasks:
            for _ in range(PARALLEL_OFFERS):
                tasks.start_soon(fetch, tickets)
        return took

    async def handed(size):
        tickets, before = await added(size), (await ben.call("blob.usage"))["spare_bytes"]
        async with timed(ada, ben) as took:
            for at in range(0, len(tickets), 10):
                await ada.publish(topic, json.dumps(tickets[at : at + 10]).encode())
            assert not (await slowly(ada, "topic.sync", topic_id=topic, sent=True, timeout_ms=60_000))[
                "unsent"
            ]
        assert (await ben.call("blob.usage"))["spare_bytes"] == before + size * HANDED_FILES
        return took

    async with (
        node(frozen=True, data_dir=str(folder / "ada")) as ada,
        node(frozen=True, data_dir=str(folder / "ben")) as ben,
    ):
        topic = await create(ada)
        await bring(ada, topic, ben)
        for size in (5_000, 50_000, 500_000):
            turns = [(await handed(size), await fetched(size)) for _ in range(TURNS)]
            for at, what in enumerate(("time", "CPU")):
                ours, plain = (median(one[way][at] for one in turns) * 1e3 / HANDED_FILES for way in (0, 1))
                value = f"{ours / plain:.2f} ({ours:.1f} and {plain:.1f} ms)"
                name = f"handing over {size // 1_000} kB beside a download: {what}"
                print(Row(name, value, "<= 1.3", ours <= 1.3 * plain), flush=True)


PARTS = {part.__name__: part for part in (beside_rust, picture, far, add, large, resume, handover)}


async def main(names):
    print(machine())
    (ROOT / ".cache" / "bench").mkdir(parents=True, exist_ok=True)
    for name in names:
        with tempfile.TemporaryDirectory(dir=ROOT / ".cache" / "bench") as folder:
            await PARTS[name](Path(folder))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    anyio.run(main, parser.parse_args().only)
