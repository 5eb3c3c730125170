"""Every metric is changed by the event it is named for: real nodes on loopback, real servers."""

from __future__ import annotations

import os
import signal
import socket
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any

import anyio
import anyio.lowlevel
import msgspec
import pytest

from kits.calls import calls_of
from kukuri_sidecar.assembly.insight import health
from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.startup import NodeOptions
from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.events import Event, HealthChangedEvent, SourceChangedEvent
from kukuri_sidecar.figures import Figures
from kukuri_sidecar.node.peers.opinions import Opinion
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.gossip.config import GossipCoreConfig, ProbeConfig
from kukuri_sidecar.proto.gossip.events import PeersDiscovered, Send
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.bencode import encode
from kukuri_sidecar.wire.gossip_messages import IHave
from kukuri_sidecar.wire.ids import MessageId, TopicId
from kukuri_sidecar.wire.keys import SecretKey
from peers.dht_server import dht_server
from peers.lan import lan
from peers.record_server import record_server
from peers.sidecar import RpcError
from peers.sidecar import node as sidecar

pytestmark = pytest.mark.anyio

TOPIC = TopicId(b"t" * 32)
NOBODY = SecretKey(b"n" * 32).endpoint_id
DEADLINE_S = 40.0
ALONE: dict[str, Any] = {
    "net": {"bind_v4": "127.0.0.1:0", "bind_v6": None},
    "enable_dht": False,
    "enable_dns": False,
    "enable_pkarr": False,
    "enable_local": False,
}

MOVED: set[str] = set()
WITHOUT_RELAYS = {"connections.relay"}  # without relays nothing changes it


def moves(*fields: str) -> pytest.MarkDecorator:
    """List the metrics that a test changes; the test must pass its ``fields`` to ``until_moved``."""
    MOVED.update(fields)
    return pytest.mark.parametrize("fields", [fields], ids=["figures"])


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


class Running:
    """A real node in this process."""

    def __init__(self, node: Node, events: list[Event]) -> None:
        self.node, self.events = node, events
        self.id = node.endpoint_id

    @property
    def hint(self) -> PeerHint:
        return PeerHint(self.id, (HostPort(*self.node.endpoint.bound[0]),))

    async def join(self, *bootstrap: PeerHint, mode: Mode | None = None) -> None:
        await self.node.topics.join(JoinRequest(TOPIC, None, bootstrap, mode, None))

    def publish(self, payload: bytes) -> None:
        with suppress(SidecarError):  # no neighbor yet, or rate limited
            self.node.topics.publish(
                TOPIC, payload, neighbors_only=False, queue=False, queue_ttl_s=0, confirm=False
            )

    @property
    def messages(self) -> int:
        return self.node.topics.counters.delivered

    @property
    def is_joined(self) -> bool:
        return bool(self.node.topics.states()[TopicState.JOINED])


@asynccontextmanager
async def running(**config: object) -> AsyncIterator[Running]:
    events: list[Event] = []
    node = await Node.open(NodeOptions(ephemeral=True, config=ALONE | config), events.append)
    async with anyio.create_task_group() as tasks:
        await tasks.start(node.run)
        yield Running(node, events)
        await node.shutdown(1.0)
        tasks.cancel_scope.cancel()


async def until(is_true: Callable[[], object]) -> None:
    """Poll until it is true: metrics have no events."""
    with anyio.fail_after(DEADLINE_S):
        while not is_true():  # noqa: ASYNC110
            await anyio.sleep(0.01)


async def until_moved(
    fields: tuple[str, ...], *nodes: Running, meanwhile: Callable[[], object] = lambda: None
) -> None:
    """Return when each metric has changed at one of the nodes."""
    left = dict.fromkeys(fields)
    with anyio.move_on_after(DEADLINE_S):
        while left:
            meanwhile()
            seen = [values(one.node.insight.figures()) for one in nodes]
            left = {name: None for name in left if not any(of_one[name] for of_one in seen)}
            await anyio.sleep(0.01)
    assert not left, "nobody moved these"


def values(struct: msgspec.Struct, prefix: str = "") -> dict[str, Any]:
    """Return every field by its dotted name."""
    found: dict[str, Any] = {}
    for name in struct.__struct_fields__:
        value = getattr(struct, name)
        found |= values(value, f"{name}.") if isinstance(value, msgspec.Struct) else {prefix + name: value}
    return found


def test_every_figure_is_moved_by_a_test() -> None:
    def names(struct: type[msgspec.Struct], prefix: str = "") -> set[str]:
        found = set()
        for field in msgspec.structs.fields(struct):
            is_group = isinstance(field.type, type) and issubclass(field.type, msgspec.Struct)
            found |= names(field.type, f"{field.name}.") if is_group else {prefix + field.name}
        return found

    assert names(Figures) - WITHOUT_RELAYS == MOVED


# --- peers and topics ---------------------------------------------------------------------------------------


@moves(
    "since_ms",
    "peers_discovered",
    "connection_attempts",
    "successful_connections",
    "message_count",
    "connections.active",
    "connections.direct",
    "connections.inbound",
    "connections.handshake_p50_ms",
    "connections.handshake_p95_ms",
    "bootstrap.source",
    "bootstrap.dialed",
    "bootstrap.connected",
    "gossip.joins",
    "gossip.published",
    "gossip.received",
    "gossip.duplicates",
    "gossip.bytes_in",
    "gossip.bytes_out",
    "gossip.eager",
    "gossip.lazy",
    "gossip.prunes",
    "bandwidth.up_bytes_per_s",
    "bandwidth.down_bytes_per_s",
    "process.rss_bytes",
    "process.cpu_ms",
    "process.open_fds",
    "limits",
)
async def test_four_members_talk(fields: tuple[str, ...]) -> None:
    async with AsyncExitStack() as stack:
        first = await stack.enter_async_context(running())
        bootstrap = [f"{first.id.hex()}@{first.hint.hosts[0]}"]
        others = [await stack.enter_async_context(running(bootstrap_peers=bootstrap)) for _ in range(3)]
        members = [first, *others]
        for member in members:
            await member.join()
        count = 0

        def talk() -> None:
            nonlocal count
            count += 1
            for member in members:
                member.publish(member.id[:4] + count.to_bytes(4, "big"))

        await until_moved(fields, *members, meanwhile=talk)


@moves("signals.sent", "signals.unreached", "signals.repeated", "signals.received", "signals.dropped")
async def test_more_signals_than_either_side_allows(fields: tuple[str, ...]) -> None:
    async with running() as we, running(limits={"messages_per_s_per_peer": 100}) as they:
        await they.node.topics.join(JoinRequest(TOPIC, None, (), Mode.SIGNED, None, presence=b"{}"))
        await we.join(they.hint, mode=Mode.SIGNED)
        they.node.signals.listen(they.node.topics.require(TOPIC), True)
        topic = we.node.topics.require(TOPIC)
        we.node.signals.send(topic, "cursor", b"here")

        def flood() -> None:
            for _ in range(10):
                we.node.signals.send(topic, "", b"frame")

        await until_moved(fields, we, they, meanwhile=flood)


@moves("gossip.grafts")
async def test_what_is_announced_and_does_not_come_is_asked_for(fields: tuple[str, ...]) -> None:
    async with running() as we, running() as they:
        await they.join()
        await we.join(they.hint)
        await until(lambda: we.is_joined and they.is_joined)
        swarm = they.node.topics.swarm

        def promise() -> None:
            message, now = IHave(((MessageId(os.urandom(32)), 1),)), anyio.current_time()
            swarm._perform(Send((we.id,), TOPIC, message), now)
            swarm.streams.flush(now)

        await until_moved(fields, we, meanwhile=promise)


@moves("gossip.invalid")
async def test_an_unsigned_message_in_a_signed_topic(fields: tuple[str, ...]) -> None:
    async with running() as we, running() as they:
        await they.join(mode=Mode.RAW)
        await we.join(they.hint, mode=Mode.SIGNED)
        await until_moved(fields, we, meanwhile=lambda: they.publish(os.urandom(8)))


@pytest.mark.long
@moves("rendezvous.merges")
async def test_two_parts_of_a_topic_find_each_other(
    fields: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two pairs that do not know each other, until one node is told about the other pair."""
    hasty = GossipCoreConfig(probe=ProbeConfig(interval_s=0.2, min_age_s=0.1, quiet_neighbors=0))
    monkeypatch.setattr("kukuri_sidecar.node.topics.topics.gossip_config", lambda _: hasty)
    async with running() as a, running() as b, running() as c, running() as d:
        for one, other in ((a, b), (c, d)):
            await one.join()
            await other.join(one.hint)
        await until(lambda: all(one.is_joined for one in (a, b, c, d)))
        a.node.peers.learn(c.hint, "provider")
        a.node.topics.swarm.handle(PeersDiscovered(TOPIC, (c.id,)))
        await until_moved(fields, a, meanwhile=lambda: a.publish(os.urandom(8)))


@moves("connections.failures")
async def test_a_dial_into_nowhere(fields: tuple[str, ...]) -> None:
    async with running(connect={"timeout_ms": 1000}) as we:
        with pytest.raises(SidecarError) as caught:
            await we.node.peers.connect(PeerHint(NOBODY, (HostPort("127.0.0.1", 9),)), 10)
        await until_moved(fields, we)
        figures = we.node.insight.figures()
        assert figures.connections.failures == {caught.value.kind: 1}
        assert figures.connection_attempts == 1


# --- sources ------------------------------------------------------------------------------------------------


@moves(
    "dht_queries",
    "discovery_latency",
    "discovery_latency_ms",
    "dht.queries",
    "dht.responses",
    "dht.nodes_good",
    "dht.network_size",
    "dht.publishes_ok",
    "dht.requests_served",
    "dht.requests_limited",
    "rendezvous.lookups",
    "rendezvous.candidates",
    "rendezvous.meetings",
    "rendezvous.announces",
)
async def test_in_a_private_dht(fields: tuple[str, ...]) -> None:
    async with dht_server("--nodes", "20") as network, AsyncExitStack() as stack:
        dht = {"bootstrap_nodes": network.addresses, "mode": "server"}
        we, they = [await stack.enter_async_context(running(enable_dht=True, dht=dht)) for _ in "ab"]
        await we.join()
        await they.join()
        await until(lambda: we.is_joined)
        await they.node.discovery.publish(["dht"])
        await we.node.discovery.resolve(
            they.id, ["dht"], timeout_s=DEADLINE_S, until_first=True, request_id=None
        )
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as impatient:
            ping = encode({b"t": b"tttt", b"y": b"q", b"q": b"ping", b"a": {b"id": b"i" * 20}})
            address = tuple(we.hint.hosts[0])
            await until_moved(fields, we, they, meanwhile=lambda: impatient.sendto(ping, address))


@moves("dht.timeouts", "dht.errors", "dht.nodes_dubious", "dht.publishes_failed")
async def test_among_bad_nodes_of_the_dht(fields: tuple[str, ...]) -> None:
    """The node responds correctly, then with errors, then no longer."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as bad:
        bad.bind(("127.0.0.1", 0))
        bad.setblocking(False)
        answers = 0

        def answer() -> None:
            nonlocal answers
            with suppress(BlockingIOError):
                query, sender = bad.recvfrom(2048)
                tid = query[query.index(b"1:t4:") + 5 :][:4]
                answers += 1
                if answers <= 3:
                    body = {b"t": tid, b"y": b"r", b"r": {b"id": b"b" * 20, b"nodes": b""}}
                    bad.sendto(encode(body), sender)
                elif answers <= 6:
                    bad.sendto(encode({b"t": tid, b"y": b"e", b"e": [201, b"no"]}), sender)

        nodes = [f"127.0.0.1:{bad.getsockname()[1]}"]
        async with running(enable_dht=True, dht={"bootstrap_nodes": nodes}) as we:
            await we.join()
            await until_moved(fields, we, meanwhile=answer)


@moves(
    "dns_queries",
    *(
        f"{source}.{name}"
        for source in ("dns", "pkarr")
        for name in ("queries", "ok", "failed", "last_ok_ms")
    ),
)
async def test_servers_that_answer_and_servers_that_do_not(fields: tuple[str, ...]) -> None:
    dead = {"dns": {"servers": ["127.0.0.1:9"]}, "pkarr": {"relays": ["http://127.0.0.1:9"]}}
    switches = {"enable_dns": True, "enable_pkarr": True}
    async with record_server() as place, AsyncExitStack() as stack:
        alive = {name: place.config()[name] for name in ("dns", "pkarr")}
        nodes = [await stack.enter_async_context(running(**switches, **one)) for one in (alive, dead)]
        for one in nodes:
            with suppress(SidecarError):
                await one.node.discovery.resolve(
                    NOBODY, None, timeout_s=DEADLINE_S, until_first=False, request_id=None
                )
        await until_moved(fields, *nodes)


@pytest.mark.long
@pytest.mark.net
@pytest.mark.needs("lab")
@moves("local.queries", "local.ok", "local.failed", "local.last_ok_ms")
async def test_in_a_room_whose_network_breaks(fields: tuple[str, ...]) -> None:
    config = {"net": {}, "enable_dht": False, "enable_local": True}
    with lan("a", "b") as room:
        async with (
            sidecar(config=config, prefix=room["a"].prefix) as we,
            sidecar(config=config, prefix=room["b"].prefix) as they,
        ):
            await we.wait("discovery.peer_found", endpoint_id=they.endpoint_id)
            await we.wait("discovery.source", source="local", state="ok")
            assert "local" in (await we.wait("health.changed"))["changed"]
            components = (await we.call("health.get"))["components"]
            assert components["local"]["state"] == "ok"
            room["a"].ip("link", "set", "eth0", "down")
            with pytest.raises(RpcError):
                await we.call("discovery.resolve", endpoint_id=NOBODY.hex(), sources=["local"])
            local = (await we.call("metrics.get"))["local"]
            assert [name for name in fields if not local[name.removeprefix("local.")]] == []


# --- looking ---------------------------------------------------------------------------------------------


async def test_reading_changes_nothing() -> None:
    async with running() as we:
        before = we.node.insight.figures(), list(we.events)
        for _ in range(100):
            we.node.insight.figures()
        after = we.node.insight.figures()
        after.process, after.bandwidth = before[0].process, before[0].bandwidth
        assert (after, we.events) == before


@pytest.mark.long
async def test_looking_costs_the_same_after_a_thousand_messages() -> None:
    """Counts function calls, because times vary on a busy machine.

    `-s` prints the CPU time of the health checks.
    """
    async with running() as we, running() as they:
        await they.join()
        await we.join(they.hint)
        await until(lambda: we.is_joined and they.is_joined)
        looks = (we.node.insight.figures, we.node.insight.observe)
        for member in (we, they):
            member.publish(member.id[:4])
        await until(lambda: we.messages and they.messages)
        before = [calls_of(look) for look in looks]
        for number in range(500):
            for member in (we, they):
                member.publish(member.id[:4] + number.to_bytes(4, "big"))
            await anyio.lowlevel.checkpoint()
        await until(lambda: we.messages > 400)
        after = [calls_of(look) for look in looks]
        assert max(one - other for one, other in zip(after, before, strict=True)) < 200  # other branches run
        start = time.perf_counter()
        we.node.insight.observe()
        print(f"a look at our health: {1e6 * (time.perf_counter() - start):.0f} us")


async def test_what_changes_is_told_and_health_says_the_same(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(health, "SETTLE_S", 0.0)
    dead = {"enable_dns": True, "dns": {"servers": ["127.0.0.1:9"], "timeout_ms": 100}}
    async with running(**dead) as we, running() as they:
        assert we.node.insight.health().overall == "ok"
        with suppress(SidecarError):
            await we.node.discovery.resolve(
                NOBODY, ["dns"], timeout_s=DEADLINE_S, until_first=True, request_id=None
            )
        await they.join()
        await we.join(they.hint)
        await until(lambda: we.is_joined)
        report = we.node.insight.health()
        assert report.overall == "degraded"
        assert (report.components.dns.state, report.components.dns.last_error) == ("failed", "dns_failure")
        assert (report.peers.connected, report.topics.joined) == (1, 1)
        changes = [event for event in we.events if isinstance(event, HealthChangedEvent)]
        told = {name: state for event in changes for name, state in event.changed.items()}
        states = {name: getattr(report.components, name).state for name in told}
        assert (told, changes[-1].overall) == (states, "degraded")
        assert [event.state for event in we.events if isinstance(event, SourceChangedEvent)] == ["failed"]
        count = len(we.events)
        assert we.node.insight.health() == report
        assert len(we.events) == count


# --- the host -----------------------------------------------------------------------------------------------


@moves("bandwidth.delayed", "bandwidth.shed")
async def test_more_to_pass_on_than_a_cap_allows(fields: tuple[str, ...]) -> None:
    async with AsyncExitStack() as stack:
        hub = await stack.enter_async_context(running(bandwidth={"up_bytes_per_s": 8_192}))
        one, two = [await stack.enter_async_context(running()) for _ in range(2)]
        two.node.peers.learn(one.hint, "ticket")
        two.node.peers.judge(one.id, Opinion(blocked=True))  # their messages travel only through the hub
        await hub.join(mode=Mode.AUTO)  # Signed messages wait instead.
        for member in (one, two):
            await member.join(hub.hint, mode=Mode.AUTO)
        await until(lambda: len(hub.node.topics.list([TOPIC])[0].neighbors) == 2)
        count = 0

        def talk() -> None:
            nonlocal count
            count += 1
            one.publish(b"%1000d" % count)

        await until_moved(fields, hub, meanwhile=talk)


@moves("process.hashed_bytes", "process.hashed_fallback_bytes")
async def test_a_file_is_added_by_the_fallback(
    fields: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kukuri_sidecar.rooms.blobs.cv_stack._has_given_up", True)
    async with running() as one:
        before = values(one.node.insight.figures())
        await one.node.blobs.transfers.add(bytes(20_000), None, None)
        after = values(one.node.insight.figures())
    assert [after[name] - before[name] for name in fields] == [20_000, 20_000]


@pytest.mark.long
@moves(
    "rpc.requests",
    "rpc.errors",
    "rpc.events",
    "rpc.lagged",
    "rpc.queue_bytes",
    "process.tasks",
    "process.loop_lag_p99_ms",
)
async def test_a_host_that_stops_reading(fields: tuple[str, ...]) -> None:
    fast = {"limits": {"publish_per_s": 100_000, "messages_per_s_per_peer": 100_000}}
    topic = "ab" * 32
    async with sidecar(config=fast) as we, sidecar(config=fast) as they:
        with pytest.raises(RpcError):
            await we.call("topic.leave", topic_id=topic)
        await we.join(topic, mode="auto")  # A signed topic would wait for its host instead of lagging.
        await they.join(topic, we.address, mode="auto")
        await they.wait("topic.state", state="joined")
        os.kill(we.process.pid, signal.SIGSTOP)
        time.sleep(1.5)  # noqa: ASYNC251 - the process must miss its tick
        os.kill(we.process.pid, signal.SIGCONT)
        for _ in range(7):  # the 8 MiB limit is shared, so fewer messages exceed it
            await we.call("events.subscribe")
        we.stop_reading()
        for number in range(400):
            while True:
                try:
                    await they.publish(topic, b"%4000d" % number)
                    break
                except RpcError as exc:  # published faster than the messages are read
                    await anyio.sleep(exc.details["retry_after_ms"] / 1000)
        question = await we.send("metrics.get")
        we.read_on()
        answer = await we.answer(question)
        found = {f"{group}.{name}": x for group in ("rpc", "process") for name, x in answer[group].items()}
        assert [name for name in fields if not found[name]] == []
