"""The production rendezvous and pkarr client on the virtual clock, with a model of iroh-dns-server."""

from collections import Counter, defaultdict
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import anyio

from kukuri_sidecar.net.http import HttpAnswer
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.discovery import pkarr
from kukuri_sidecar.node.rendezvous.pkarr_service import PkarrRendezvous
from kukuri_sidecar.node.rendezvous.search import Plan, TopicSearch
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.pkarr import decode_relay_payload, parse_key
from kukuri_sidecar.wire.rendezvous_key import EPOCH_S
from node.rendezvous.fakes import absences

EPOCH, HOUR_S = 80_000, 3600
PLAN = Plan(("announce",), is_default=True)


def topic(number=0):
    return TopicId(number.to_bytes(32))


class Member:
    """A node's rendezvous. This class stands in for its pool and its topics."""

    def __init__(self, world, address, skew_s):
        secret = SecretKey(world.rng.randbytes(32))
        self.world, self.own_id, self.is_record_due = world, secret.endpoint_id, False
        self.neighbors = {}
        self.exposure = SimpleNamespace(welcome=lambda *_: None)
        self.home = SimpleNamespace(url="https://relay.test/", is_choosing=False)
        config = resolve({"host": {"pkarr": {"relays": [f"http://{address}.test"]}}}).config
        ahead_s = world.ahead_s + skew_s
        self.context = NodeContext(
            secret, config, lambda _: None, world.rng, lambda: round(1000 * (anyio.current_time() + ahead_s))
        )
        self.service = PkarrRendezvous(
            self.context, self, self.home, is_record_due=lambda: self.is_record_due, has_listed_schemes=bool
        )
        self.learn = self.want = self.knows = self.note_found = lambda *_, **__: True
        self.absences = absences()
        self.connection = world.members.get

    def join(self, number=0, plan=PLAN):
        one = topic(number)
        neighbors = self.neighbors[one] = []
        self.service.start(TopicSearch(one, plan, self, lambda: neighbors, tuple, partial(self._is_in, one)))
        return self

    def leave(self):
        self.service.withdraw(topic())
        for peer in self.neighbors.pop(topic()):
            self.world.members[peer].neighbors[topic()].remove(self.own_id)
            self.world.members[peer].service.neighbor_down(topic(), self.own_id)

    def met(self, one, peer):
        if self._is_in(one, peer) and peer not in self.neighbors[one] and len(self.neighbors[one]) < 3:
            self.neighbors[one].append(peer)
            self.world.members[peer].neighbors[one].append(self.own_id)

    def _is_in(self, one, peer):
        return peer in self.world.members and one in self.world.members[peer].neighbors


class World:
    """The URL by which a member knows the server stands for the member's IP address."""

    def __init__(self, rng, tasks, hour):
        self.rng, self._tasks = rng, tasks
        self.ahead_s = EPOCH * EPOCH_S + hour * HOUR_S - anyio.current_time()
        self.members, self.packets, self.requests = {}, {}, Counter()
        self.forced = {}  # The answer to every request of a method.
        self._limits = defaultdict(lambda: TokenBucket(1 / 4, 2))

    def member(self, address=None, skew_s=0.0):
        one = Member(self, address or f"host{len(self.members)}", skew_s)
        self.members[one.own_id] = one
        self._tasks.start_soon(one.service.run)
        return one

    def client(self, url, _proxy):
        return SimpleNamespace(request=partial(self._request, url), close=anyio.lowlevel.checkpoint)

    async def _request(self, url, method, path, body):
        self.requests[method] += 1
        await anyio.sleep(0.04)
        key, now = parse_key(path), anyio.current_time()
        old = self.packets.get(key)
        if method in self.forced:
            return self.forced[method]
        if method == "GET":
            return HttpAnswer(200, {}, old.to_relay_payload()) if old else HttpAnswer(404, {}, b"")
        if not self._limits[url].take(now):
            return HttpAnswer(429, {"retry-after": str(int(self._limits[url].wait_s(now)))}, b"")
        new = decode_relay_payload(key, body)
        if not old or new.is_newer_than(old):
            self.packets[key] = new
        return HttpAnswer(204, {}, b"")


@asynccontextmanager
async def pkarr_world(rng, monkeypatch, hour=2.0):
    """Begin ``hour`` hours into an epoch."""
    async with anyio.create_task_group() as tasks:
        world = World(rng, tasks, hour)
        monkeypatch.setattr(pkarr, "HttpClient", world.client)
        yield world
        tasks.cancel_scope.cancel()
