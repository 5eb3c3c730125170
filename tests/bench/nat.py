"""Hole punching through each pair of router types: success and time, beside iroh's own node. Linux, root.

    make nat [ARGS="--only home symmetric --parts names ids"]

``by_name`` describes the parts ``names`` and ``apart``. The part ``ids``:
rows dial, columns are dialled. A dialler knows the other's id and relay, but no address; only a relay and
some DHT nodes have public addresses. Two more figures: the round trip time that a relay adds, and the delay
that a dead relay adds to a direct dial.
"""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    asynccontextmanager,
)
from dataclasses import dataclass
from typing import Any, TypeAlias

import anyio
import by_name
from rows import Row, median, quantile

from kukuri_sidecar.wire.addr import EndpointAddr, SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.ticket import encode_ticket
from lab.internet import NETWORK, dht_nodes
from lab.nat import KINDS, is_passable
from lab.net import Host, Lab, lab
from peers.iroh_relay import LabRelay, lab_relay
from peers.launcher import BINARY
from peers.peer import PeerError, RustPeer, rust_peer
from peers.sidecar import Json, Sidecar, node

RTT_S = 0.04
LIMIT_S = 3.0  # longest time to a connection, direct or relayed
PATIENCE_S = 5.0  # a path that is still relayed after this time counts as relayed
START_S = 20.0
VOTERS = 8  # networks with DHT nodes; their responses tell each node its public address
DEAD_RELAY = "http://11.201.250.1/"  # routed, but no host has this address
DIALS = 20
PARTS = ("names", "apart", "ids")


@dataclass(frozen=True)
class Meeting:
    """Seconds since the dial began; ``direct_s`` is None when the path stayed relayed."""

    connected_s: float
    direct_s: float | None
    relay_rtt_ms: float | None = None  # round trip time of the handshake

    def __str__(self) -> str:
        return f"relay {self.connected_s:.2f} s" if self.direct_s is None else f"direct {self.direct_s:.2f} s"


Found: TypeAlias = dict[tuple[str, str], Meeting]
Start: TypeAlias = Callable[[Host], AbstractAsyncContextManager[Any]]
Meet: TypeAlias = Callable[[Any, str], Awaitable[Meeting]]


# --- participants -------------------------------------------------------------------------------------------


def voters(net: Lab) -> AbstractContextManager[list[str]]:
    """Run the DHT nodes; yields their bootstrap addresses."""
    return dht_nodes(net, VOTERS, 2 * VOTERS)


@asynccontextmanager
async def ready(host: Host, relay: LabRelay, config: Json) -> AsyncIterator[Sidecar]:
    """Run a sidecar; yields it once it has a home relay and the DHT has told it its public address."""
    async with node(prefix=relay.trusting(host), config=config, frozen=BINARY.exists()) as one:
        if (await one.call("node.info"))["relay_url"] is None:
            await one.wait("node.changed", START_S, relay_url=config["relay"]["urls"][0])
        if host.address != host.public and not await is_seen(one, host):
            with anyio.move_on_after(PATIENCE_S):  # never true behind a symmetric router
                while not await is_seen(one, host):
                    await one.wait("node.changed", START_S)
        yield one


async def is_seen(one: Sidecar, host: Host) -> bool:
    """Say whether the node knows its public address."""
    return host.public in str((await one.call("node.info"))["addresses"])


async def sidecars_meet(one: Sidecar, ticket: str) -> Meeting:
    """Let one sidecar dial the peer of the ticket."""
    began, began_ms = time.perf_counter(), 1000 * time.time()
    connected = await one.call("peer.connect", peer=ticket)
    connected_s = time.perf_counter() - began
    relay_rtt_ms = connected["rtt_ms"] if connected["path"] == "relay" else None
    wanted = {"endpoint_id": connected["endpoint_id"], "state": "connected", "path": "direct"}
    try:
        moved = await one.wait("peer.state", PATIENCE_S, **wanted)
    except AssertionError:
        return Meeting(connected_s, None, relay_rtt_ms)
    return Meeting(connected_s, (moved["ts_ms"] - began_ms) / 1000, relay_rtt_ms)


async def rust_nodes_meet(one: RustPeer, ticket: str) -> Meeting:
    """Let one of iroh's own nodes dial the peer of the ticket."""
    limit_ms = round(1000 * PATIENCE_S)
    try:
        answer = await one.command("reach", within_s=3 * PATIENCE_S, peer=ticket, timeout_ms=limit_ms)
    except PeerError:
        return Meeting(float("inf"), None)
    direct_us = answer["direct_us"]
    return Meeting(answer["connected_us"] / 1e6, None if direct_us is None else direct_us / 1e6)


async def matrix(net: Lab, relay: str, kinds: Sequence[str], start: Start, meet: Meet) -> Found:
    """Dial from behind each router type to a peer behind each type, several pairs at a time."""
    found: Found = {}
    async with AsyncExitStack() as stack:
        rows, columns = [
            [await stack.enter_async_context(start(net.host(nat=kind))) for kind in kinds] for _ in range(2)
        ]

        async def cell(row: int, column: int) -> None:
            endpoint_id = EndpointId.from_hex(columns[column].endpoint_id)
            ticket = encode_ticket(EndpointAddr(endpoint_id, (), (relay,)))
            found[kinds[row], kinds[column]] = await meet(rows[row], ticket)

        for shift in range(len(kinds)):
            async with anyio.create_task_group() as tasks:
                for row in range(len(kinds)):
                    tasks.start_soon(cell, row, (row + shift) % len(kinds))
    return found


async def direct_dials(net: Lab, relayed: Found) -> Iterator[Row]:
    """Dial a public peer with and without a dead relay in its ticket and in our configuration."""
    times: dict[bool, list[float]] = {False: [], True: []}
    rtts_ms: list[float] = []
    config: Json = {"net": {}, "enable_dht": False, "relay": {"urls": []}}
    dead = {**config, "relay": {"urls": [DEAD_RELAY]}}
    async with (
        node(prefix=net.host().prefix, config=config) as other,
        node(prefix=net.host().prefix, config=config) as without,
        node(prefix=net.host().prefix, config=dead) as with_dead,
    ):
        address = SocketAddr.parse(other.info["addresses"][0]["address"])
        for _ in range(DIALS):
            for has_relay, one in ((False, without), (True, with_dead)):
                relays = (DEAD_RELAY,) if has_relay else ()
                ticket = encode_ticket(
                    EndpointAddr(EndpointId.from_hex(other.endpoint_id), (address,), relays)
                )
                began = time.perf_counter()
                connected = await one.call("peer.connect", peer=ticket)
                times[has_relay].append(time.perf_counter() - began)
                assert connected["path"] == "direct"
                rtts_ms.append(connected["rtt_ms"])
                await one.call("peer.disconnect", endpoint_id=other.endpoint_id, forget=True)
                await anyio.sleep(0.25)  # the handshake limit per network is four a second
    cost_ms = 1000 * (median(times[True]) - median(times[False]))
    added_ms = median(one.relay_rtt_ms for one in relayed.values() if one.relay_rtt_ms) - median(rtts_ms)
    return iter(
        [
            Row(
                "a relay adds to a round trip",
                f"{added_ms:+.0f} ms at p50; directly {median(rtts_ms):.0f} ms",
            ),
            Row("a dead relay adds to a direct dial", f"{cost_ms:+.0f} ms at p50, n {DIALS}"),
        ]
    )


# --- output -------------------------------------------------------------------------------------------------


def show(title: str, kinds: Sequence[str], found: Found) -> None:
    print(f"\n{title:18}" + "".join(f"{kind:18}" for kind in kinds))
    for row in kinds:
        cells = [found[row, column] for column in kinds]
        marks = [
            "" if (cell.direct_s is not None) == is_passable(row, column) else " !"
            for cell, column in zip(cells, kinds, strict=True)
        ]
        print(
            f"{row:18}" + "".join(f"{cell}{mark}".ljust(18) for cell, mark in zip(cells, marks, strict=True))
        )
    print(flush=True)


def summary(who: str, found: Found) -> Iterator[Row]:
    direct = [one.direct_s for one in found.values() if one.direct_s is not None]
    relayed = [one.connected_s for one in found.values() if one.direct_s is None]
    for name, times in ((f"{who}: direct after", direct), (f"{who}: by relay after", relayed)):
        if times:
            worst = max(times)
            value = f"p50 {quantile(times, 0.5):.2f} s, worst {worst:.2f} s, n {len(times)}"
            yield Row(name, value, f"<= {LIMIT_S:.0f} s", worst <= LIMIT_S)


async def measure(kinds: Sequence[str], has_rust: bool) -> None:
    rows: list[Row] = []
    with lab(delay_s=RTT_S / 2, network=NETWORK) as net, voters(net) as bootstrap:
        async with lab_relay(net.host()) as relay:
            url = relay.url
            relays = {"urls": [url], "direct_with": "anybody"}  # These are strangers, as iroh's nodes are.
            config: Json = {"net": {}, "relay": relays, "dht": {"bootstrap_nodes": bootstrap}}
            sidecars = await matrix(net, url, kinds, lambda host: ready(host, relay, config), sidecars_meet)
            show("sidecars", kinds, sidecars)
            rows += summary("sidecars", sidecars)
            if has_rust:
                found = await matrix(
                    net,
                    url,
                    kinds,
                    lambda host: rust_peer(
                        bind="0.0.0.0:0",
                        relay=url,
                        relay_certificate=relay.certificate,
                        prefix=host.prefix,
                    ),
                    rust_nodes_meet,
                )
                show("iroh nodes", kinds, found)
                rows += summary("iroh nodes", found)
        rows += await direct_dials(net, sidecars)
    print(*rows, sep="\n")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", nargs="+", choices=KINDS, default=list(KINDS), help="these routers")
    parser.add_argument("--no-rust", action="store_true", help="leave iroh's own node out")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS, help="these measurements")
    arguments = parser.parse_args()
    if "names" in arguments.parts:
        print("", *anyio.run(by_name.names, arguments.only), sep="\n", flush=True)
    if "apart" in arguments.parts:
        print("", *anyio.run(by_name.apart), sep="\n", flush=True)
    if "ids" in arguments.parts:
        anyio.run(measure, arguments.only, not arguments.no_rust)
    print(f"\n! is not what the routers allow; load {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()
