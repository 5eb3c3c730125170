"""The DHT service on the virtual clock: lookups, bootstrap hosts, and addresses that are never contacted."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from random import Random

import anyio
import pytest

from kukuri_sidecar.assembly.servers.dht_server import LOCAL
from kukuri_sidecar.node.dht import dht as module
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.dht.findings import Finding
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.dht.events import (
    AnnouncePeer,
    Command,
    Ending,
    GetPeers,
    LookupFinished,
    LookupId,
    PeersFound,
)
from kukuri_sidecar.wire.addr import HostPort, SocketAddr
from kukuri_sidecar.wire.ids import Target
from sim.dht_net import DhtNet, dht_net

pytestmark = pytest.mark.anyio

KEY = Target(b"k" * 20)
CLIENT = DhtCoreConfig(mode="client")


@pytest.fixture
async def net(rng: Random) -> AsyncIterator[DhtNet]:
    async with dht_net(rng) as net:
        yield net


def announce(lookup: LookupId) -> Command:
    return AnnouncePeer(lookup, KEY, 4000)


def get(lookup: LookupId) -> Command:
    return GetPeers(lookup, KEY)


async def findings(dht: Dht, make: Callable[[LookupId], Command]) -> list[Finding]:
    async with dht.lookup(make) as found:
        return [finding async for finding in found]


def endings(found: list[Finding]) -> set[Ending]:
    return {one.report.ending for one in found if isinstance(one, LookupFinished)}


def sent_to(net: DhtNet, sender: str) -> set[str]:
    return {carried.to.host for carried in net.carried if carried.sender.host == sender}


async def test_what_one_announces_another_finds(net: DhtNet) -> None:
    await net.service("127.0.0.1")
    a = await net.service("127.0.0.2", bootstrap=["127.0.0.1:4000"], config=CLIENT)
    b = await net.service("127.0.0.3", bootstrap=["127.0.0.1:4000"], config=CLIENT)
    assert isinstance((await findings(a, announce))[-1], LookupFinished)
    peers, finished = await findings(b, get)
    assert isinstance(peers, PeersFound)
    assert peers.peers == (SocketAddr("127.0.0.2", 4000),)
    assert isinstance(finished, LookupFinished)
    assert finished.report.ending is Ending.COMPLETE


async def test_a_literal_bootstrap_address_serves_the_first_lookup_already(net: DhtNet) -> None:
    """The application may join a topic at the moment when the node starts."""
    await net.service("127.0.0.1")
    client = await net.service("127.0.0.2", bootstrap=["127.0.0.1:4000"], config=CLIENT)
    (finished,) = await findings(client, get)
    assert isinstance(finished, LookupFinished)
    assert finished.report.answers == 1


@pytest.mark.parametrize("ipv6", [False, True])
async def test_a_poll_is_one_query_in_one_family(net: DhtNet, ipv6: bool) -> None:
    await net.service("127.0.0.1", also=[SocketAddr("::1", 4000)])
    bootstrap = ["127.0.0.1:4000", "[::1]:4000"]
    client = await net.service(
        "127.0.0.2", bootstrap=bootstrap, config=CLIENT, also=[SocketAddr("::1", 4001)]
    )
    ends = [one for one in await findings(client, announce) if isinstance(one, LookupFinished)]
    (node,) = [node for end in ends for node in end.report.closest if node.addr.is_ipv6 is ipv6]
    async with client.lookup(lambda lookup: GetPeers(lookup, KEY, only=node), ipv6=ipv6) as found:
        peers, finished = [one async for one in found]
    assert (peers.sender, finished.report.questions) == (node.addr, 1)


@pytest.mark.parametrize(("is_up", "pings"), [(True, 1), (False, 4)])
async def test_a_probe_ends_with_the_first_response(net: DhtNet, is_up: bool, pings: int) -> None:
    hosts = [f"127.0.0.{number}" for number in range(1, 5)]
    for host in hosts:
        await net.service(host)
    client = await net.service("127.0.0.9", bootstrap=[f"{host}:4000" for host in hosts], config=CLIENT)
    await anyio.sleep(60)
    net.is_up, before = is_up, client.figures().queries
    client.probe_udp()
    await anyio.sleep(1)
    assert client.figures().queries - before == pings


async def test_both_families_look_and_both_finish(net: DhtNet) -> None:
    v6 = SocketAddr("::1", 4000)
    await net.service("127.0.0.1")
    client = await net.service("127.0.0.2", bootstrap=["127.0.0.1:4000"], config=CLIENT, also=[v6])
    assert endings(await findings(client, get)) == {Ending.COMPLETE, Ending.NO_NODES}


async def test_leaving_the_block_cancels_what_still_runs(net: DhtNet) -> None:
    client = await net.service("127.0.0.2", bootstrap=["127.0.0.9:4000"], config=CLIENT)
    async with client.lookup(get):
        pass
    (status,) = client.status().values()
    used, _ = status.fill["lookups"]
    assert used <= 1  # only the lookup of our own id remains


async def test_before_it_runs_there_is_nothing_to_find(rng: Random) -> None:
    dht = Dht(
        config=CLIENT, bootstrap=[], timer_queue=TimerQueue(), rng=rng, send=lambda _: None,
        on_public_address=lambda: None, saved={},
    )  # fmt: skip
    assert await findings(dht, get) == []


async def test_another_network_is_asked_how_it_sees_us(net: DhtNet) -> None:
    """What was learned in the old network is invalid, above all our public address."""
    voters = [await net.service(f"10.0.{i}.1") for i in range(4)]
    hosts = [f"10.0.{i}.1:4000" for i in range(4)]
    client = await net.service("203.0.113.7", bootstrap=hosts, config=CLIENT)
    await findings(client, get)
    await anyio.sleep(1)
    assert client.public_addresses == (SocketAddr("203.0.113.7", 4000),)
    asked = len(net.carried)
    client.network_changed()
    assert client.public_addresses == ()
    await anyio.sleep(2)
    assert len(net.carried) > asked
    assert client.public_addresses == (SocketAddr("203.0.113.7", 4000),)
    assert len(voters) == 4


# --- changes while it runs ----------------------------------------------------------------------------------


async def test_another_mode_counts_at_once_and_costs_nothing_that_is_known(net: DhtNet) -> None:
    await net.service("127.0.0.1")
    dht = await net.service("127.0.0.2", bootstrap=["127.0.0.1:4000"], config=CLIENT)
    await findings(dht, get)
    asker = await net.service("127.0.0.3", bootstrap=["127.0.0.2:4000"], config=CLIENT)
    assert endings(await findings(asker, get)) == {Ending.NO_NODES}
    before = dht.saved()
    assert not dht.configure(LOCAL, ["127.0.0.1:4000"])
    assert dht.saved() == before
    assert endings(await findings(asker, get)) == {Ending.COMPLETE}
    assert not dht.configure(CLIENT, ["127.0.0.1:4000"])
    assert not dht.status()[False].is_serving


async def test_another_bootstrap_list_is_another_dht(net: DhtNet) -> None:
    """The old nodes get no more packets, and the new DHT never learns about them."""
    for host in ("127.0.1.1", "127.0.2.1"):
        await net.service(host)
    dht = await net.service("127.0.0.2", bootstrap=["127.0.1.1:4000"], config=CLIENT)
    await findings(dht, announce)
    old_id = dht.saved()[False].node_id
    async with dht.lookup(get) as under_way:
        assert dht.configure(CLIENT, ["127.0.2.1:4000"])
        assert endings([finding async for finding in under_way]) == {Ending.CANCELLED}
    net.carried.clear()
    assert not [one for one in await findings(dht, get) if isinstance(one, PeersFound)]
    await findings(dht, announce)
    assert isinstance((await findings(dht, get))[0], PeersFound)
    await anyio.sleep(3600)
    assert sent_to(net, "127.0.0.2") == {"127.0.2.1"}
    (node,) = dht.saved().values()
    assert node.node_id != old_id
    assert [info.addr.host for info in node.nodes] == ["127.0.2.1"]


async def test_a_name_of_the_old_list_that_is_resolved_late_is_not_asked(
    net: DhtNet, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def resolve(host: HostPort) -> tuple[SocketAddr, ...]:
        await anyio.sleep(2)
        return (SocketAddr("10.0.0.1" if host.host == "old.example" else host.host, 4000),)

    monkeypatch.setattr(module, "resolve_host", resolve)
    dht = await net.service("10.0.0.9", bootstrap=["old.example:4000"], config=CLIENT)
    await anyio.sleep(1)
    dht.configure(CLIENT, ["10.0.0.2:4000"])
    await anyio.sleep(60)
    assert sent_to(net, "10.0.0.9") == {"10.0.0.2"}


@pytest.mark.long
async def test_switched_off_it_is_silent_and_switched_on_it_knows_where_it_was(net: DhtNet) -> None:
    await net.service("127.0.0.1")
    dht = await net.service("127.0.0.2", bootstrap=["127.0.0.1:4000"], config=CLIENT)
    await findings(dht, announce)
    before = dht.saved()
    async with dht.lookup(get) as under_way:
        net.switch_off(dht)
        assert endings([finding async for finding in under_way]) == {Ending.CANCELLED}
    asker = await net.service("127.0.0.3", bootstrap=["127.0.0.2:4000"], config=CLIENT)
    await findings(asker, get)  # it receives queries but sends nothing
    net.carried.clear()
    assert await findings(dht, get) == []
    await anyio.sleep(3600)
    assert sent_to(net, "127.0.0.2") == set()
    assert dht.saved() == before
    await net.switch_on(dht)
    assert endings(await findings(dht, get)) == {Ending.COMPLETE}


# --- bootstrap hosts ----------------------------------------------------------------------------------------


class Resolver:
    """A resolver that knows some names; others take as long as a timeout."""

    def __init__(self, **known: str) -> None:
        self.asked: list[str] = []
        self._known = known

    async def __call__(self, host: HostPort) -> tuple[SocketAddr, ...]:
        self.asked.append(host.host)
        if host.host not in self._known:
            await anyio.sleep(3)
            return ()
        return (SocketAddr(self._known[host.host], host.port),)


@pytest.fixture
def resolver(monkeypatch: pytest.MonkeyPatch) -> Resolver:
    resolver = Resolver(one="127.0.0.1", two="127.0.0.2", localhost="127.0.0.1")
    monkeypatch.setattr(module, "resolve_host", resolver)
    return resolver


async def test_every_bootstrap_host_is_asked_and_a_dead_name_delays_none(
    net: DhtNet, resolver: Resolver
) -> None:
    """Regression: each host's addresses replaced the previous ones, and names were resolved in sequence."""
    await net.service("10.0.0.9", bootstrap=["dead:4000", "one:4000", "two:4000"], config=CLIENT)
    await anyio.sleep(1)
    assert set(resolver.asked) == {"dead", "one", "two"}
    assert sent_to(net, "10.0.0.9") == {"127.0.0.1", "127.0.0.2"}
    net.carried.clear()
    await anyio.sleep(60)  # without an answer, both hosts are queried again
    assert sent_to(net, "10.0.0.9") == {"127.0.0.1", "127.0.0.2"}


async def test_from_loopback_nobody_else_is_asked_not_even_a_resolver(
    net: DhtNet, resolver: Resolver
) -> None:
    """With default bootstrap hosts, tests and demos on loopback still send nothing to other machines."""
    outside = ["dht.example:6881", "192.0.2.1:6881", "localhost:4000"]
    await net.service("127.0.0.9", bootstrap=outside, config=CLIENT, also=[SocketAddr("::1", 4000)])
    await anyio.sleep(3600)
    assert set(resolver.asked) == {"localhost"}
    assert sent_to(net, "127.0.0.9") == {"127.0.0.1"}
    assert sent_to(net, "::1") == set()


async def test_one_socket_beyond_loopback_may_ask_anybody(net: DhtNet, resolver: Resolver) -> None:
    await net.service("0.0.0.0", bootstrap=["dht.example:6881", "192.0.2.1:6881"], config=CLIENT)
    await anyio.sleep(10)
    assert "dht.example" in resolver.asked
    assert sent_to(net, "0.0.0.0") == {"192.0.2.1"}
