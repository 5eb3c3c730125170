"""User journeys over real links: real processes in network namespaces.

Each step only has to come, within a limit that a busy machine keeps too.
"""

from __future__ import annotations

import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from e2e.faults import NOBODY
from e2e.hosts import are_neighbors, new_topic, peer_info, refused, topic_info, until
from lab.net import Host, Lab, lab, needs_lab
from peers.serve import serving
from peers.sidecar import Json, Sidecar, node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]

OPEN: Json = {"net": {}}  # bound to every address, as it is by default; `node` binds to loopback
PATIENCE_S = 20.0


@pytest.fixture
def net() -> Iterator[Lab]:
    """50 ms there and back."""
    with lab(delay_s=0.025) as net:
        yield net


def at(host: Host, **options: Any) -> Any:
    """Start a node on a host of the lab."""
    return node(prefix=host.prefix, config={**OPEN, **options.pop("config", {})}, **options)


def found(directory: Path, pattern: str) -> list[Path]:
    return list(directory.glob(pattern))


async def test_j1_first_start_with_no_peers_and_no_network(net: Lab, tmp_path: Path) -> None:
    """Everything is answered, nothing pretends to work, nobody is asked for anything, no log fills up."""
    home = net.host()
    home.ip("addr flush dev eth0")
    topic = new_topic()
    # The public bootstrap hosts, as in a fresh installation.
    unguarded = [*home.prefix, "env", "KUKURI_TEST_GUARD="]
    async with node(prefix=unguarded, data_dir=str(tmp_path), config=OPEN | {"dht": {}}) as one:
        assert found(tmp_path, "identity*")
        assert one.info["online"] == "offline"
        assert (await one.join(topic))["state"] in ("joining", "isolated")
        state = await one.wait("topic.state", topic_id=topic, state="isolated")
        assert state["next_attempt_at_ms"] > state["ts_ms"]
        await refused(one, "no_neighbors", "topic.publish", topic_id=topic, payload_b64="aGk=")
        queued = await one.publish(topic, b"hi", if_isolated="queue")
        assert queued["state"] == "queued"
        assert (await one.call("peer.list"))["peers"] == []
        assert len(one.log) < 10, one.log


@pytest.mark.long
async def test_j2_a_ticket_over_a_lossy_link(net: Lab) -> None:
    """Both are in the topic already."""
    net.link(delay_s=0.025, loss=0.01)
    topic = new_topic()
    async with at(net.host()) as a, at(net.host()) as b:
        for host in (a, b):
            await host.join(topic)
        ticket = (await a.call("node.ticket", kind="iroh"))["ticket"]
        assert not (await b.join(topic, ticket))["created"]
        await are_neighbors(topic, a, b, timeout_s=PATIENCE_S)


@pytest.mark.long
async def test_j5_a_restart_finds_its_peers_without_a_dht(net: Lab, tmp_path: Path) -> None:
    """The same id, the topic, the peer where it was met; a damaged memory of peers is put aside."""
    home, topic = net.host(), new_topic()
    profile = {"data_dir": str(tmp_path), "config": {"enable_dht": False}}
    async with at(net.host()) as a:
        await a.join(topic)
        async with at(home, **profile) as b:
            await b.join(topic, a.address, remember=True)
            await are_neighbors(topic, a, b, timeout_s=PATIENCE_S)
            first_id = b.endpoint_id
        async with at(home, **profile) as b:
            assert b.endpoint_id == first_id
            await are_neighbors(topic, a, b, timeout_s=PATIENCE_S)
        (tmp_path / "peers.json").write_bytes(b"{")
        async with at(home, **profile) as b:
            assert (await topic_info(b, topic))["state"] in ("joining", "isolated")
            assert found(tmp_path, "peers.json?*"), "moved aside, not overwritten"


@pytest.mark.long
async def test_j6_offline_and_online_again(net: Lab) -> None:
    """The wire is cut, nobody is told: both notice, say so, and meet again by themselves."""
    topic = new_topic()
    async with at(net.host()) as a, at(net.host()) as b:
        await a.join(topic)
        await b.join(topic, a.address)
        await are_neighbors(topic, a, b, timeout_s=PATIENCE_S)
        net.cut([net.hosts[0]])
        await a.wait("peer.state", 16 + PATIENCE_S, endpoint_id=b.endpoint_id, state="disconnected")
        for host in (a, b):
            await host.wait("topic.neighbor_down", PATIENCE_S, topic_id=topic)
            assert (await topic_info(host, topic))["state"] == "isolated"
        net.heal()
        await are_neighbors(topic, a, b, timeout_s=64)
        assert len((await a.call("topic.list"))["topics"]) == 1


@pytest.mark.slow
@pytest.mark.parametrize("how", ["cut", "suspended"])
@pytest.mark.needs("proc")
async def test_j6_again_and_again(net: Lab, how: str) -> None:
    """Nothing piles up over twenty outages, or over twenty times that a laptop is closed for a while."""
    topic = new_topic()
    hasty = {"connect": {"dead_after_ms": 3_000, "keepalive_interval_ms": 1_000}}
    async with at(net.host(), config=hasty) as a, at(net.host(), config=hasty) as b:
        await a.join(topic)
        await b.join(topic, a.address)
        await are_neighbors(topic, a, b, timeout_s=PATIENCE_S)
        before = [open_files(host) for host in (a, b)]
        for _ in range(20):
            if how == "cut":
                net.cut([net.hosts[0]])
            else:
                a.process.send_signal(signal.SIGSTOP)
            await b.wait("topic.neighbor_down", PATIENCE_S, topic_id=topic)
            net.heal()
            a.process.send_signal(signal.SIGCONT)
            await b.wait("topic.neighbor_up", 64 + PATIENCE_S, topic_id=topic)
        assert [open_files(host) for host in (a, b)] == before
        assert len((await a.call("topic.list"))["topics"]) == 1


def open_files(host: Sidecar) -> int:
    return len(found(Path(f"/proc/{host.process.pid}/fd"), "*"))


@pytest.mark.parametrize("who", ["dialled", "was dialled"])
@pytest.mark.repeated
async def test_j7_another_network(net: Lab, who: str) -> None:
    """The address goes, another one comes: told once, and the topic is whole again soon."""
    topic = new_topic()
    async with at(net.host()) as a, at(net.host()) as b:
        await a.join(topic)
        await b.join(topic, a.address)
        await are_neighbors(topic, a, b, timeout_s=PATIENCE_S)
        mover, stayer, host = (b, a, net.hosts[1]) if who == "dialled" else (a, b, net.hosts[0])
        before = len(changes(mover))
        old, new = host.address, host.move()

        async def is_followed() -> bool:
            row = await peer_info(stayer, mover.endpoint_id)
            return row is not None and str(row["address"]).startswith(new)

        async def has_told() -> bool:
            return len(changes(mover)) > before

        await until(is_followed, "connection from the new address", PATIENCE_S)
        await until(has_told, "node.changed", PATIENCE_S)
        await mover.publish(topic, b"still here", if_isolated="queue")
        assert await stayer.wait_messages(topic, 1) == [b"still here"]
        info = str(await mover.call("node.info"))
        assert new in info
        assert old not in info
        assert len(changes(mover)) == before + 1


def changes(host: Sidecar) -> list[Json]:
    return [event for event in host.events if event["type"] == "node.changed"]


@dataclass(frozen=True)
class Office:
    """What is out there: a DHT, a pkarr relay and a relay."""

    config: Json
    relay_url: str


@asynccontextmanager
async def outside(net: Lab) -> AsyncIterator[Office]:
    """Start servers on hosts of their own."""
    async with AsyncExitStack() as stack:

        async def serve(mode: str, port: int, *arguments: str) -> str:
            host = net.host()
            bind = ("--bind", f"{host.address}:{port}", *arguments)
            return str(
                (await stack.enter_async_context(serving(mode, *bind, prefix=host.prefix))).line["addresses"][
                    0
                ]
            )

        first = await serve("dht", 6881)
        second = await serve("dht", 6881, "--bootstrap", first)
        records, relay = await serve("pkarr-relay", 80), f"http://{await serve('relay', 80)}/"
        config: Json = {
            "net": {"bind_v6": None},
            "dht": {"bootstrap_nodes": [first, second]},
            "pkarr": {"relays": [f"http://{records}"]},
            "publish": {"dns_pkarr": "all"},
            "relay": {"urls": [relay]},
        }
        yield Office(config, relay)


BLOCKS: dict[str, Json] = {  # how -> what `Lab.udp` is told
    "dropped": {},
    "rejected by ICMP": {"rejects": True},
    "dropped after some": {"after": 20},
}


async def test_j8_a_firewall_blocks_udp(net: Lab) -> None:
    """It is noticed and said in every case; peers are found by HTTP, reached by relay, and directly later."""
    topic = new_topic()
    async with outside(net) as office, at(net.host(), config=office.config) as friend:
        await friend.join(topic)
        await friend.wait("node.changed", relay_url=office.relay_url)
        for how, options in BLOCKS.items():
            net.udp(False, **options)
            async with at(net.host(), config=office.config) as one:
                await says_blocked(one, how)
                if how == "dropped":
                    await talk_by_relay(one, friend, topic)
                net.udp(True)
                await one.wait("node.changed", PATIENCE_S, udp_blocked=False)
                if how == "dropped":
                    await one.wait("peer.state", PATIENCE_S, endpoint_id=friend.endpoint_id, path="direct")
                    net.udp(False)
                    await one.wait("peer.state", PATIENCE_S, endpoint_id=friend.endpoint_id, path="relay")
        here = net.host()
        here.ip("rule add pref 10 ipproto udp prohibit")
        async with at(here, config=office.config) as one:
            await says_blocked(one, "refused by this machine")
            here.ip("rule del pref 10")
            await one.wait("node.changed", PATIENCE_S, udp_blocked=False)


async def says_blocked(one: Sidecar, how: str) -> None:
    told = await one.wait("node.changed", PATIENCE_S, udp_blocked=True)
    print(f"UDP {how}: said after {told['ts_ms'] - one.events[0]['ts_ms']} ms")
    components = (await one.call("health.get"))["components"]
    assert {components[name]["last_error"] for name in ("udp", "dht")} == {"udp_blocked"}


async def talk_by_relay(one: Sidecar, friend: Sidecar, topic: str) -> None:
    """Whoever has no relay cannot be reached; whoever has one is found by the id alone."""
    await refused(one, "udp_blocked", "peer.connect", peer=f"{NOBODY}@10.201.250.1:9", timeout_ms=1000)
    await one.join(topic, friend.endpoint_id)
    await one.wait("peer.state", PATIENCE_S, endpoint_id=friend.endpoint_id, path="relay")
    await are_neighbors(topic, one, friend, timeout_s=PATIENCE_S)
    await one.publish(topic, b"around the firewall")
    assert await friend.wait_messages(topic, 1) == [b"around the firewall"]
