"""Whole nodes whose time jumps by 1 s to 8 hours at random points. Only their sockets are simulated."""

from __future__ import annotations

from collections import Counter
from random import Random
from types import SimpleNamespace

import anyio
import pytest

from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.servers.dht_server import DhtServer, DhtServerOptions
from kukuri_sidecar.assembly.startup import NodeOptions
from kukuri_sidecar.events import PeerStateEvent
from kukuri_sidecar.net.movable_timer import MovableTimer
from kukuri_sidecar.net.network_watch import SLEPT_S, TICK_S
from kukuri_sidecar.node.rendezvous.search import Plan
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.quic.connection import PROOF_S
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.wire.addr import HostPort, PeerHint, SocketAddr
from peers.sidecar import LOOPBACK
from sim.devices import Device
from sim.nodes import TOPIC
from sim.udp_net import UdpNet

pytestmark = [pytest.mark.anyio, pytest.mark.long]

JUMPS = 10
LONGEST_S = 8 * 3600
MOST_RINGS = 50  # of one timer at one instant; work that is cut into turns needs a few


class Machines:
    """The nodes, with their clocks, their network and every timer that they run."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, rng: Random) -> None:
        self.rng, self.net = rng, UdpNet()
        self.wall_lead_s = 1_700_000_000.0
        self.deadlines = []
        self.events: dict[Node, list] = {}
        serve = MovableTimer.serve

        async def serve_watched(timer, due, ring):
            rings = Counter()

            def counted(now):
                rings[now] += 1
                assert rings[now] <= MOST_RINGS, f"{ring} spins"
                ring(now)

            self.deadlines.append(due)
            await serve(timer, due, counted)

        async def inline(function, *arguments, **_):
            return function(*arguments)  # The virtual clock would outrun a thread.

        monkeypatch.setattr(MovableTimer, "serve", serve_watched)
        monkeypatch.setattr("anyio.to_thread.run_sync", inline)
        for name, value in {
            "net.udp.UdpSocket": self.net.bind,
            "assembly.servers.dht_server.UdpSocket": self.net.bind,
            "net.network_watch._open_netlink": lambda: None,
            "net.network_watch.find_gateway": lambda: None,
            "assembly.node.SystemRandom": lambda: Random(rng.random()),
            "assembly.node.wall_ms": lambda: round(1000 * (anyio.current_time() + self.wall_lead_s)),
        }.items():
            monkeypatch.setattr(f"kukuri_sidecar.{name}", value)

    async def start(self, tasks, count: int) -> list[Node]:
        """Start a DHT, and nodes in one room that has presence, history and state."""
        dht = DhtServer(DhtServerOptions(SocketAddr("127.0.0.1", 0), nodes=4), self.rng)
        dht.bind()
        config = LOOPBACK | {"dht": {"bootstrap_nodes": [str(one) for one in await tasks.start(dht.run)]}}
        for _ in range(count):
            events = []
            options = NodeOptions(ephemeral=True, secret_key_seed=self.rng.randbytes(32), config=config)
            node = await Node.open(options, events.append)
            await tasks.start(node.run)
            hints = tuple(
                PeerHint(one.endpoint_id, (HostPort(*one.endpoint.bound[0]),)) for one in self.events
            )
            parts = {"presence": b"here", "history": {}, "state_bytes": 0, "rendezvous": Plan(("announce",))}
            await node.topics.join(JoinRequest(TOPIC, None, hints, Mode.SIGNED, None, **parts))
            self.events[node] = events
        return list(self.events)

    def connected(self, node: Node) -> set[str]:
        """Return the peers that the node's host believes to be connected."""
        states = {one.endpoint_id: one.state for one in self.events[node] if isinstance(one, PeerStateEvent)}
        return {peer for peer, state in states.items() if state == "connected"}

    async def work(self, node: Node) -> None:
        node.topics.publish(
            TOPIC, self.rng.randbytes(2000), neighbors_only=False, queue=True, queue_ttl_s=30, confirm=False
        )
        member = SimpleNamespace(
            id=node.endpoint_id, states=node.shared_states, history=node.history, topics=node.topics
        )
        await Device(member).set({"key": self.rng.randbytes(8)})

    async def check_deadlines(self) -> None:
        await anyio.wait_all_tasks_blocked()
        assert all(due() > anyio.current_time() for due in self.deadlines)


async def test_no_deadline_stays_overdue_and_no_dead_peer_connected(monkeypatch, clock, rng):
    machines = Machines(monkeypatch, rng)
    async with anyio.create_task_group() as tasks:
        nodes = await machines.start(tasks, 3)

        def jump(seconds: float) -> None:
            if rng.random() < 0.25:  # Some systems stop the monotonic clock while they sleep.
                machines.wall_lead_s += seconds
            else:
                clock.jump(seconds)

        for _ in range(JUMPS):
            await machines.work(rng.choice(nodes))
            await anyio.sleep(10 ** rng.uniform(-2, 1))
            dead = rng.choice(nodes)
            machines.net.cut_off = set(dead.endpoint.bound)
            await anyio.sleep(0.1)  # A datagram that is still on its way would count as a sign of life.
            jump(slept_s := LONGEST_S ** rng.random())
            await machines.check_deadlines()
            is_noticed = slept_s > SLEPT_S + TICK_S
            await anyio.sleep(TICK_S + (PROOF_S if is_noticed else QuicLimits().dead_after_s) + 0.1)
            await machines.check_deadlines()
            assert not machines.connected(dead), slept_s
            assert not any(dead.endpoint_id.hex() in machines.connected(node) for node in nodes), slept_s

            machines.net.cut_off = set()
            jump(rng.uniform(SLEPT_S + TICK_S, LONGEST_S))
            await machines.check_deadlines()
            if rng.random() < 0.5:  # Otherwise the next jump may strike while they meet.
                await anyio.sleep(5)
                assert all(node.topics.list([TOPIC])[0].neighbors for node in nodes)
        tasks.cancel_scope.cancel()


async def test_a_group_does_not_spin_if_its_wait_for_a_keeper_ends_during_a_save(monkeypatch, clock, rng):
    machines = Machines(monkeypatch, rng)
    async with anyio.create_task_group() as tasks:
        (node,) = await machines.start(tasks, 1)
        await node.groups.create("friends")
        (group,) = (node.groups.of(one.topic_id) for one in node.topics.list(None) if one.topic_id != TOPIC)
        group.saver.is_saving, group._exchange._keeper_until = True, anyio.current_time() + 1
        group._pump(anyio.current_time())
        clock.jump(35)
        await machines.check_deadlines()
        group.saver._appended(group.saver.saved, group.saver._change, None)
        assert not group._exchange.awaits_keeper
        tasks.cancel_scope.cancel()
