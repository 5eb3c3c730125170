"""The town's DHT, relay and pkarr relay. The two relays are the cores of `kukuri-sidecar serve`."""

import socket
from functools import cache
from hashlib import sha1
from http import HTTPStatus

import anyio

from kukuri_sidecar.assembly.servers.record_server.relay import PkarrRelay
from kukuri_sidecar.assembly.servers.record_server.store import PacketStore
from kukuri_sidecar.net.http_server import HttpReply, HttpRequest
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.relay.server import RelayTable, SendToClient
from kukuri_sidecar.wire import bencode
from kukuri_sidecar.wire.relay_frames import SUBPROTOCOL_V2
from lab.wide_dht import DEAD, NODES, PORT, WideDht
from sim.town.internet import HOP_S
from sim.town.tcp import Pipe

RELAY_URL, PKARR_URL = "http://11.0.0.1/", "http://11.0.0.3/pkarr"
# What the wire adds to the payloads, with TCP's headers and acknowledgements. `make day` checks the sums.
TCP_SEGMENT_BYTES, WEBSOCKET_FRAME_BYTES, HTTP_EXCHANGE_BYTES = 80, 4, 800
HTTP_HEAD_BYTES = 250
# Requests a second and burst of one IP address, by method, as the two servers have them by default.
IROH_DNS_SERVER = {"PUT": (0.25, 2)}
PKARR_RELAY = dict.fromkeys(("GET", "PUT"), (2.0, 2))
CHURN_S = 60.0


@cache
def _wide_dht():
    return WideDht(NODES, DEAD)


class Dht:
    def __init__(self, loop, rng):
        self._loop, self._rng = loop, rng
        self._wide = _wide_dht().copy(lambda: loop.now)
        self.bootstrap = self._wide.bootstrap()
        self.record_keys, self.box_keys = set(), set()  # Other items are rosters.

    def start_churn(self):
        """From now on, half of the nodes leave each hour, and as many come."""
        self._wide.churn(self._rng, 1 - 0.5 ** (CHURN_S / 3600))
        self._loop.later(CHURN_S, self.start_churn)

    @staticmethod
    def has(address):
        return address[1] == PORT and not address[0].startswith("12.")

    def ask(self, data, source, to):
        """Return the cause of a query, and the answer if its node is alive."""
        query = bencode.decode(data)
        asked = query[b"a"]
        if b"info_hash" in asked:
            cause = "DHT announces"
        elif query[b"q"] in (b"get", b"put"):
            key = asked.get(b"target") or sha1(asked[b"k"], usedforsecurity=False).digest()
            cause = "DHT records" if key in self.record_keys else "DHT rosters"
            cause = "DHT boxes" if key in self.box_keys else cause
        else:
            cause = "DHT table"
        if (node := self._wide.live.get(socket.inet_aton(to[0]))) is None:
            return cause, None
        answer = self._wide.answer(
            node, query[b"q"], asked, socket.inet_aton(source[0]) + source[1].to_bytes(2)
        )
        return cause, bencode.encode(answer | {b"t": query[b"t"]})


class RelayConnection:
    """What the program takes for a WebSocket. It falls silent when the laptop's address changes."""

    protocol = SUBPROTOCOL_V2

    def __init__(self, relay, process):
        self._relay, self._process = relay, process
        self._router = process.laptop.router
        self._ip, self.local_ip = self._router.ip, process.laptop.ip
        self._inbox, self._bell = [], anyio.Event()
        self.up, self.down = Pipe(self._router, is_up=True), Pipe(self._router, is_up=False)

    async def send(self, messages):
        if self._passes(messages := list(messages)):
            for one in messages:
                self.up.write(WEBSOCKET_FRAME_BYTES + len(one), self._relay.receive, self, one)

    async def receive(self):
        await self._bell.wait()
        messages, self._inbox, self._bell = self._inbox, [], anyio.Event()
        return messages

    def arrive(self, message):
        if self._passes([message]):
            self._inbox.append(message)
            self._bell.set()

    def _passes(self, messages):
        router = self._router
        if self._process.laptop in self._relay.blocked_for:
            return False
        if not (self._process.is_online and router is self._process.laptop.router and router.ip == self._ip):
            return False
        router.bytes["relay"] += TCP_SEGMENT_BYTES + sum(WEBSOCKET_FRAME_BYTES + len(one) for one in messages)
        return True


class Relay:
    def __init__(self, loop, rng):
        self.loop = loop
        self._table = RelayTable(rng, max_clients=1_000)
        self.blocked_for = set()  # The networks of these laptops drop what goes to the relay.

    def open(self, process):
        self._perform(self._table.opened(connection := RelayConnection(self, process)))
        return connection

    def receive(self, connection, message):
        self._perform(self._table.receive(connection, message))

    def close(self, connection):
        connection.up.write(1, self.loop.later, HOP_S, lambda: self._perform(self._table.closed(connection)))

    def _perform(self, effects):
        for effect in effects:
            if isinstance(effect, SendToClient):
                effect.to.down.write(
                    WEBSOCKET_FRAME_BYTES + len(effect.message), effect.to.arrive, effect.message
                )


class Pkarr:
    def __init__(self, loop):
        self._loop = loop
        self.store = PacketStore(None, lambda: 0)
        self.refusals = 0
        self.fails_for = set()  # These laptops cannot connect.
        self.limit(IROH_DNS_SERVER)

    def limit(self, limits):
        """Methods with equal limits share them."""
        buckets = {limit: BucketPerKey(*limit, 1_000) for limit in limits.values()}
        self._buckets = {method: buckets[limit] for method, limit in limits.items()}

    def restart_empty(self):
        self.store.close()
        self.store = PacketStore(None, lambda: 0)

    async def exchange(self, router, method, path, body):
        await Pipe(router, is_up=True).carry(HTTP_HEAD_BYTES + len(body))
        bucket = self._buckets[method].of(router.ip) if method in self._buckets else None
        if bucket and not bucket.take(self._loop.now):
            self.refusals += 1
            wait = {"retry-after": str(int(bucket.wait_s(self._loop.now)))}
            reply = HttpReply(HTTPStatus.TOO_MANY_REQUESTS, headers=wait)
        else:
            reply = await PkarrRelay(self.store, 0).answer(
                HttpRequest(method, f"/{path}", {}, body, router.ip)
            )
        await Pipe(router, is_up=False).carry(HTTP_HEAD_BYTES + len(reply.body))
        router.bytes["pkarr"] += HTTP_EXCHANGE_BYTES + len(body) + len(reply.body)
        return reply
