"""Real processes meet by knocks, through DHT nodes that check tokens and signatures.

The stories are those of ``sim.town.knocks``, except that Ada still polls eagerly when Ben comes.
"""

import time
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from math import inf
from pathlib import Path

import anyio
import pytest

from e2e.groups import invite
from e2e.hosts import are_neighbors, until
from lab.internet import NETWORK, dht_nodes
from lab.net import Host, Lab, lab
from lab.router import needs_router, nft
from lab.wire import inside
from peers.libtorrent_net import libtorrent_net
from peers.serve import serving
from peers.sidecar import RpcError, sidecar
from peers.wheels import need

pytestmark = [pytest.mark.anyio, pytest.mark.slow, needs_router]

NODES = 24  # More than store an item, so that a poll can ask a wrong one.
RTT_S = 0.04
LIMIT_S = 60.0
SETTLE_S = 20.0  # By then, the dials of Ada's start have failed.
FIREWALL = """
table ip6 filter {
  chain input { type filter hook input priority 0; policy drop; ct state established,related accept; }
}
"""


@pytest.fixture
def anyio_backend():
    return "asyncio"


def public_ipv4(host, subnet):
    """libtorrent uses only an address that a card has."""
    address = f"{NETWORK}.{host.number + subnet}.1"
    host.ip(f"addr add {address}/16 dev eth0")
    return address


def public_ipv6(host, subnet=0):
    address = f"2a01:201:{subnet:x}::{host.number:x}:1"
    host.ip(f"addr add {address}/64 dev eth0 nodad")
    return address


@contextmanager
def libtorrent_nodes(crowd, hosts):
    """Yield the bootstrap addresses. The sessions' threads stay in the namespace in which they began."""
    with ExitStack() as stack:
        with inside(crowd.name):
            nodes = stack.enter_context(libtorrent_net(hosts))
        yield [str(one.addr) for one in nodes[:4]]


async def requests(host, topic):
    return (await host.call("group.members", topic_id=topic))["join_requests"]


@dataclass
class World:
    net: Lab
    relay: Host
    configs: dict  # by the kind of DHT
    starting: anyio.Lock


@asynccontextmanager
async def world():
    async with AsyncExitStack() as stack:
        net = stack.enter_context(lab(delay_s=RTT_S / 2, network=NETWORK))
        relay, crowd = net.host(), net.host(1 + NODES)
        v4, v6 = relay.address, f"[{public_ipv6(relay)}]"
        for address in v4, v6:
            await stack.enter_async_context(serving("relay", "--bind", f"{address}:80", prefix=relay.prefix))
        subnets = range(1, 1 + NODES)
        dhts = {
            "libtorrent": (v4, libtorrent_nodes(crowd, [public_ipv4(crowd, n) for n in subnets])),
            "libtorrent on IPv6": (v6, libtorrent_nodes(crowd, [public_ipv6(crowd, n) for n in subnets])),
            "serve dht": (v4, dht_nodes(net, NODES, NODES)),
        }
        configs = {
            name: {
                "net": {"port_mapping": False},
                "relay": {"urls": [f"http://{address}/"]},
                "dht": {"bootstrap_nodes": stack.enter_context(nodes)},
            }
            for name, (address, nodes) in dhts.items()
        }
        yield World(net, relay, configs, anyio.Lock())


class Story:
    """Each case ends when Ada and Ben have met."""

    def __init__(self, world: World, folder: Path, blocked: str, dht: str):
        self._world, self._folder, self._blocked, self._dht = world, folder, blocked.split(" and "), dht
        self._ends = {}
        self.running = {}
        self.began = inf  # Ben's first step
        self.has_knocked = False

    def _home(self):
        """Return a new network that lets in only answers."""
        if not self._dht.endswith("IPv6"):
            return self._world.net.host(nat="home")
        host = self._world.net.host()
        public_ipv6(host)
        host.ip("route del default", f"addr del {host.address}/16 dev eth0")
        host.ip(f"addr del {host.address_v6}/64 dev eth0")
        nft(host, "-f", "-", text=FIREWALL)
        return host

    async def _run(self, name, is_blocked, relay, *, task_status):
        config = self._world.configs[self._dht]
        await self._world.starting.acquire()  # Many starts at once would slow those that are timed.
        home = self._home()
        if is_blocked:
            self._world.net.block(home, self._world.relay)
        async with sidecar(prefix=home.prefix) as one:
            try:
                config = config | {"relay": config["relay"] | relay}
                await one.initialize(config=config, data_dir=str(self._folder / name))
            finally:
                self._world.starting.release()
            self.running[name], self._ends[name] = one, (stop := anyio.Event(), stopped := anyio.Event())
            task_status.started(one)
            await stop.wait()
        stopped.set()

    async def start(self, name, *, is_blocked=False, **relay):
        one = await self.tasks.start(self._run, name, is_blocked, relay)

        async def has_relay():
            return is_blocked or (await one.call("node.info"))["relay_url"]

        await until(has_relay, "relay")
        return one

    async def quit(self, *names):
        for name in self.running.keys() & names:
            del self.running[name]
            stop, stopped = self._ends.pop(name)
            stop.set()
            await stopped.wait()

    async def arrive(self, name, **relay):
        """Start a device anew in another network, which has the story's outage."""
        await self.quit(name)
        return await self.start(name, is_blocked=name in self._blocked, **relay)

    async def found(self, name):
        one = await self.start(name)
        self.topic = (await one.call("group.create", name="club"))["topic_id"]
        await one.call("topic.join", topic_id=self.topic, remember=True)
        return one

    async def bring(self, inviter, name, role="member", **relay):
        guest = await self.start(name, **relay)
        await guest.call("topic.join", invitation=await invite(inviter, self.topic, role=role), remember=True)
        await are_neighbors(self.topic, inviter, guest)
        return guest

    async def settle(self, **relay):
        ada = await self.arrive("Ada", **relay)
        await anyio.sleep(SETTLE_S)
        return ada

    async def ben_comes(self, **params):
        ben = await self.arrive("Ben")
        self.began = time.monotonic()
        if params:
            await ben.call("topic.join", **params)
        return ben

    async def met(self):
        await are_neighbors(self.topic, self.running["Ada"], self.running["Ben"], timeout_s=inf)

    async def tell(self, case):
        """Return the seconds from Ben's first step, or ``inf``."""
        took_s = inf
        async with anyio.create_task_group() as self.tasks:
            async with anyio.create_task_group() as steps:
                steps.start_soon(self._watch, steps.cancel_scope)
                await case(self)
                took_s = time.monotonic() - self.began
                steps.cancel_scope.cancel()
            await self.quit(*self.running)
        return took_s

    async def _watch(self, steps):
        """Either may be the first to knock, as Ada has tried Ben before he comes."""
        while time.monotonic() < self.began + LIMIT_S:
            if self.began < inf and not self.has_knocked:
                healths = [await self.running[name].call("health.get") for name in ("Ada", "Ben")]
                self.has_knocked = any(one["knocks"]["knocking_at"] for one in healths)
            await anyio.sleep(0.25)
        steps.cancel()

    # --- the cases ---------------------------------------------------------------------------------------

    async def missed_removal(self):
        ada = await self.found("Ada")
        await self.bring(ada, "Ben")
        eve = await self.bring(ada, "Eve")
        await self.quit("Ben")
        await ada.call("group.remove", topic_id=self.topic, endpoint_id=eve.endpoint_id)
        await self.quit("Eve")
        await self.settle()
        await self.ben_comes()
        await self.met()

    async def moved_inviter(self, later_invitations=0):
        ada = await self.found("Ada")
        invitation, *_ = [await invite(ada, self.topic) for _ in range(1 + later_invitations)]
        await self.settle()
        await self.ben_comes(invitation=invitation)
        await self.met()

    async def third_invitation(self):
        await self.moved_inviter(later_invitations=2)

    async def recovery_key(self):
        lost = await self.bring(await self.found("Ada"), "lost")
        recovery = (await lost.call("group.export", topic_id=self.topic))["recovery"]
        await self.quit("lost")
        await self.settle()
        await self.ben_comes(invitation=recovery)
        await self.met()

    async def applicant(self):
        invitation = await invite(await self.found("Ada"), self.topic, approval=True)
        ada = await self.settle()
        ben = await self.ben_comes(invitation=invitation, greeting="x" * 256)
        while not await requests(ada, self.topic):  # noqa: ASYNC110 - as a host would
            await anyio.sleep(0.5)
        await ada.call("group.approve", topic_id=self.topic, endpoint_id=ben.endpoint_id)
        await self.met()

    async def moved_keeper(self):
        """Ada is the keeper, with the setting of `serve`."""
        await self.bring(await self.found("Ben"), "Ada", role="keeper", direct_with="anybody")
        await self.quit("Ben")
        await self.settle(direct_with="anybody")
        await self.ben_comes()
        await self.met()

    async def connect_by_both(self):
        async def connect(one, other):
            with suppress(RpcError):
                await one.call("peer.connect", peer=other.endpoint_id)

        ada, ben = await self.arrive("Ada"), await self.arrive("Ben")
        await connect(ada, ben)
        await anyio.sleep(SETTLE_S)
        self.began = time.monotonic()
        await connect(ben, ada)
        await ben.wait("peer.state", inf, endpoint_id=ada.endpoint_id, state="connected")


ROWS = [  # The case, for whom the relay is blocked, and the DHT.
    (Story.missed_removal, "Ben", "libtorrent"),
    (Story.missed_removal, "Ada and Ben", "libtorrent"),
    (Story.recovery_key, "Ben", "libtorrent"),
    (Story.moved_keeper, "Ben", "libtorrent"),
    (Story.moved_inviter, "Ben", "libtorrent"),
    (Story.third_invitation, "Ben", "libtorrent"),
    (Story.applicant, "Ben", "libtorrent"),
    (Story.connect_by_both, "Ben", "libtorrent"),
    (Story.third_invitation, "Ada", "libtorrent"),
    (Story.third_invitation, "Ben", "libtorrent on IPv6"),
    (Story.applicant, "Ben", "serve dht"),  # Its knock is too large for an address that is not validated.
]


async def test_those_whom_no_relay_joins_meet_within_a_minute(tmp_path):
    need("libtorrent")
    failed = []

    async def row(number, case, blocked, dht):
        story = Story(there, tmp_path / str(number), blocked, dht)
        took_s = await story.tell(case)
        line = f"{case.__name__}, blocked for {blocked}, {dht}: {took_s:.1f} s, knocked: {story.has_knocked}"
        print(line, flush=True)
        if took_s == inf or not story.has_knocked:
            failed.append(line)

    async with world() as there, anyio.create_task_group() as tasks:
        for number, one in enumerate(ROWS):
            tasks.start_soon(row, number, *one)
    assert failed == []
