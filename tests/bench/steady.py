"""Cost of a long-running sidecar: CPU, wake-ups and memory under load. Needs root, Linux.

    make soak MINUTES=60 [RATE=1000] [SHIPPED=1]

The frozen binary has every discovery source enabled, each with a server that answers. Its peers are nodes of
the same code in one other process, each with its own address. Rust nodes replace some of them: in
a separate topic they publish RATE messages of 256 B a second together.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import anyio
from host import cpu_seconds
from rows import Row

from peers.lan import Machine, lan
from peers.peer import RustPeer, rust_peer
from peers.serve import serving
from peers.sidecar import Json, Sidecar, node

SETTLE_S = 30.0  # all peers are connected and the first records published
SAMPLE_S = 5.0
DHT_NODES = 30
ORIGIN = "test"
FIRST_HOST = 100  # of the peers' addresses, 10.77.0.x
MESSAGE_BYTES = 256


def topic_id(number: int) -> str:
    return f"{number:064x}"


def address(number: int) -> str:
    """Return the peer's address."""
    return f"10.77.0.{FIRST_HOST + number}"


# --- the peers ----------------------------------------------------------------------------------------------


async def crowd(peers: int, topics: int) -> None:
    """Run idle nodes; print their addresses and end with stdin."""
    from kukuri_sidecar.assembly.node import Node
    from kukuri_sidecar.assembly.startup import NodeOptions
    from kukuri_sidecar.events import Event
    from kukuri_sidecar.node.topics.envelopes import Mode
    from kukuri_sidecar.node.topics.settings import JoinRequest
    from kukuri_sidecar.wire.ids import TopicId

    def ignore(_: Event) -> None: ...

    off = dict.fromkeys(("enable_dht", "enable_dns", "enable_pkarr", "enable_local"), False)
    async with anyio.create_task_group() as tasks:
        nodes = []
        for number in range(peers):
            net = {"bind_v4": f"{address(number)}:0", "bind_v6": None}
            config = {**off, "net": net, "relay": {"urls": []}}
            one = await Node.open(NodeOptions(ephemeral=True, config=config), ignore)
            await tasks.start(one.run)
            await one.topics.join(
                JoinRequest(TopicId.from_hex(topic_id(number % topics)), None, (), Mode.AUTO, None)
            )
            nodes.append(one)
        print(json.dumps([f"{one.endpoint_id.hex()}@{one.endpoint.bound[0]}" for one in nodes]), flush=True)
        await anyio.to_thread.run_sync(sys.stdin.read)
        tasks.cancel_scope.cancel()


async def idle_crowd(stack: AsyncExitStack, there: Machine, peers: int, topics: int) -> list[str]:
    """Start ``crowd`` in a separate process; return its addresses."""
    program = [sys.executable, __file__, "--crowd", "--peers", str(peers), "--topics", str(topics)]
    process = await anyio.open_process([*there.prefix, *program], stderr=None)
    stack.push_async_callback(process.aclose)
    stack.callback(process.kill)
    assert process.stdout is not None
    line = b""
    while not line.endswith(b"\n"):
        line += await process.stdout.receive()
    contacts: list[str] = json.loads(line)
    return contacts


async def talkers(stack: AsyncExitStack, there: Machine, options: argparse.Namespace) -> list[RustPeer]:
    """Start iroh-gossip nodes that know each other; their topic follows the idle ones' topics."""
    nodes: list[RustPeer] = []
    for number in range(options.peers - options.talkers, options.peers):
        peer = rust_peer(bind=f"{address(number)}:4433", prefix=there.prefix, quiet=True, rust_log="off")
        friends = [one.address for one in nodes]
        nodes.append(await stack.enter_async_context(peer))
        await nodes[-1].join(topic_id(options.topics), friends)
    return nodes


# --- the sidecar --------------------------------------------------------------------------------------------


async def discovery(stack: AsyncExitStack, there: Machine, store: Path) -> Json:
    """Start a server for each discovery source and return the configuration that names them."""
    prefix, address = there.prefix, there.address
    dht = await stack.enter_async_context(
        serving("dht", "--bind", f"{address}:0", "--nodes", str(DHT_NODES), prefix=prefix)
    )
    where = ("--store", str(store), "--bind")
    await stack.enter_async_context(serving("pkarr-relay", *where, f"{address}:80", prefix=prefix))
    await stack.enter_async_context(
        serving("dns", *where, f"{address}:53", "--origin", ORIGIN, prefix=prefix)
    )
    return {
        "enable_local": True,
        "net": {},
        "dht": {"bootstrap_nodes": dht.line["addresses"][:8]},
        "pkarr": {"relays": [f"http://{address}/pkarr"]},
        "dns": {"servers": [f"{address}:53"], "origins": [ORIGIN]},
        "publish": {"dht": "all", "dns_pkarr": "all"},
    }


class Size(NamedTuple):
    """Memory of a process in MiB, after ``seconds``.

    The kernel reclaims unused file-backed pages at any time, so only private pages show whether it grows.
    """

    at_s: float
    rss: float
    own: float


def size(pid: int, at_s: float) -> Size:
    _, resident, shared, *_ = map(int, Path(f"/proc/{pid}/statm").read_text().split())
    page = os.sysconf("SC_PAGE_SIZE") / (1 << 20)
    return Size(at_s, resident * page, (resident - shared) * page)


def growth_per_hour(sizes: Sequence[Size]) -> float:
    """Return the growth of private memory in MiB per hour, by least squares."""
    mean_at = sum(one.at_s for one in sizes) / len(sizes)
    spread = sum((one.at_s - mean_at) ** 2 for one in sizes)
    return 3600 * sum((one.at_s - mean_at) * one.own for one in sizes) / spread if spread else 0.0


def wake_ups(pid: int) -> int:
    """Return how often the process went to sleep, which is the number of its wake-ups."""
    total = 0
    for task in Path(f"/proc/{pid}/task").iterdir():
        for line in (task / "status").read_text().splitlines():
            if line.startswith("voluntary_ctxt_switches"):
                total += int(line.split()[1])
    return total


async def watch(host: Sidecar, seconds: float, every_s: float) -> tuple[float, float, list[Size]]:
    """Return the CPU use in % of a core, the wake-ups a second, and the sampled sizes."""
    pid = host.process.pid
    start, cpu, woken = time.monotonic(), cpu_seconds(pid), wake_ups(pid)
    sizes = []
    while (now := time.monotonic() - start) < seconds:
        sizes.append(size(pid, now))
        if len(sizes) % 60 == 0:
            print(f"{now / 60:6.0f} min  RSS {sizes[-1].rss:.1f}, own {sizes[-1].own:.1f} MiB", flush=True)
        for event in host.events:
            if event["type"] == "peer.state" and event["state"] == "disconnected":
                print(f"{now / 60:6.1f} min  a peer has gone: {event['reason']}", flush=True)
        host.events.clear()
        host._untaken.clear()
        await anyio.sleep(every_s)
    took = time.monotonic() - start
    return 100 * (cpu_seconds(pid) - cpu) / took, (wake_ups(pid) - woken) / took, sizes


async def measure(options: argparse.Namespace) -> list[Row]:
    with lan("here", "there") as room, TemporaryDirectory() as folder:
        here, there = room["here"], room["there"]
        for number in range(options.peers):
            there.ip("addr", "add", f"{address(number)}/24", "dev", "eth0")
        async with AsyncExitStack() as stack:
            config = await discovery(stack, there, Path(folder, "records"))
            loud = await talkers(stack, there, options)
            contacts = await idle_crowd(stack, there, options.peers - len(loud), options.topics)
            host = await stack.enter_async_context(node(config=config, prefix=here.prefix, frozen=True))
            for number in range(options.topics):
                await host.join(topic_id(number), *contacts[number :: options.topics], mode="auto")
            for contact in contacts:  # a topic of six does not need all pairs connected
                await host.call("peer.connect", peer=contact)
            await host.join(topic_id(options.topics), *(one.address for one in loud), mode="auto")
            await anyio.sleep(SETTLE_S)
            for number, talker in enumerate(loud):
                words = {"size": MESSAGE_BYTES, "seed": number, "rate_per_s": options.rate / options.talkers}
                words |= {"topic_id": topic_id(options.topics), "count": 1 << 40}  # unlimited
                await talker.send({"command": "publish_many", **words})
            await anyio.sleep(SETTLE_S)
            before = await host.call("metrics.get")
            cpu, woken, sizes = await watch(host, 60 * options.minutes, SAMPLE_S)
            metrics = await host.call("metrics.get")
            connected = len((await host.call("peer.list", state="connected"))["peers"])
        print(f"{connected} peers, {options.topics} topics, load {os.getloadavg()[0]:.1f}")
        peak_mb = max(one.rss for one in sizes) * (1 << 20) / 1e6
        grown = growth_per_hour(sizes[len(sizes) // 5 :])  # pools and caches fill during the first fifth
        heard = (metrics["gossip"]["received"] - before["gossip"]["received"]) / (60 * options.minutes)
        least = 0.95 * options.rate
        return [
            Row("% of a core, wake-ups a second", f"{cpu:.1f}, {woken:.0f}"),
            Row("RSS peak, MB", f"{peak_mb:.1f}", "<= 100", peak_mb <= 100),
            Row("growth, MiB/h", f"{grown:.2f} over {options.minutes:g} min", "<= 1", grown <= 1),
            Row("messages heard a second", f"{heard:.0f}", f">= {least:.0f}", heard >= least),
        ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--crowd", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--peers", type=int, default=50)
    parser.add_argument("--topics", type=int, default=10)
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--rate", type=float, default=1000.0, help="messages a second of all peers together")
    parser.add_argument("--talkers", type=int, default=5, help="as many neighbours as a topic has")
    options = parser.parse_args()
    if options.crowd:
        anyio.run(crowd, options.peers, options.topics, backend_options={"use_uvloop": True})
    else:
        rows = anyio.run(measure, options)
        print(*rows, sep="\n")
        sys.exit(any(row.fails for row in rows))


if __name__ == "__main__":
    main()
