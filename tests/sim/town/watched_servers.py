"""Two relays and two pkarr relays in the town, which note what reaches them and the DHT.

Unlike elsewhere in the town, HTTP keeps its connections, and they fall silent when a laptop moves.
"""

from collections import namedtuple
from contextlib import asynccontextmanager
from hashlib import sha1
from urllib.parse import urlsplit

import anyio
import h11
import httpcore2

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.http import HttpClient
from kukuri_sidecar.wire import bencode
from kukuri_sidecar.wire.endpoint_info import EndpointData, parse_packet
from kukuri_sidecar.wire.mutable_item import MutableItem
from kukuri_sidecar.wire.pkarr import decode_relay_payload, packet_from_item
from sim.town.loop import RUNNING
from sim.town.servers import HTTP_HEAD_BYTES, PKARR_URL, RELAY_URL, Pkarr, Relay
from sim.town.system import OURS
from sim.town.tcp import round_trip

RELAYS = (RELAY_URL, "http://11.0.0.2/")
PKARRS = (PKARR_URL, "http://11.0.0.4/pkarr")
DHT = "dht"

Sent = namedtuple("Sent", "at laptop server")


class WatchedServers:
    def __init__(self, town):
        self.town = town
        self.relays = {url: Relay(town.loop, town.rng) for url in RELAYS}
        self.pkarrs = {url: Pkarr(town.loop) for url in PKARRS}
        self.sent = []
        self.wasted = []  # Records with a laptop's present address that went into a dead connection.
        self.writing = {DHT: Bell(), "pkarr": Bell()}
        request, self._ask = HttpClient.request, town.dht.ask
        town.install(OURS)
        town.dht.ask = self._ask_dht
        town._patch.setattr(HttpClient, "request", request)
        town._patch.setattr("kukuri_sidecar.net.http.open_pool", self._open_pool)
        town._patch.setattr("kukuri_sidecar.net.relay_link.connect", self._connect)

    def __enter__(self):
        return self

    def __exit__(self, *error):
        for pkarr in self.pkarrs.values():
            pkarr.store.close()

    def record(self, server, laptop):
        """Return what a reader gets. In the DHT that is the newest of all copies."""
        key = bytes.fromhex(laptop.id)
        if server == DHT:
            target = sha1(key, usedforsecurity=False).digest()
            copies = [items[target][0] for items in self.town.dht._wide._items.values() if target in items]
            new = max(copies, key=lambda item: item[b"seq"], default=None)
            packet = new and packet_from_item(
                MutableItem(
                    public_key=key,
                    salt=b"",
                    seq=new[b"seq"],
                    value=bencode.Encoded(bencode.encode(new[b"v"])),
                    signature=new[b"sig"],
                )
            )
        else:
            packet = self.pkarrs[server].store.get(key)
        return parse_packet(packet) if packet else EndpointData()

    def note(self, server):
        self.sent.append(Sent(self.town.now, RUNNING.get().laptop, server))

    def _ask_dht(self, data, source, to):
        cause, answer = self._ask(data, source, to)
        self.note(DHT)
        if cause == "DHT records":
            self.writing[DHT].ring()
        return cause, answer

    def _open_pool(self, *arguments, **options):
        return httpcore2.AsyncConnectionPool(network_backend=_Backend(self))

    @asynccontextmanager
    async def _connect(self, url, *protocols, **options):
        url, process = _at(RELAYS, urlsplit(url).hostname), RUNNING.get()
        self.note(url)
        await round_trip(process.laptop.router)
        await round_trip(process.laptop.router, HTTP_HEAD_BYTES, HTTP_HEAD_BYTES)
        connection = self.relays[url].open(process)
        send = connection.send

        async def noted(messages):
            self.note(url)
            await send(messages)

        connection.send = noted
        try:
            yield connection
        finally:
            self.relays[url].close(connection)


def _at(urls, host):
    (url,) = (url for url in urls if urlsplit(url).hostname == host)
    return url


class _Backend(httpcore2.AsyncNetworkBackend):
    def __init__(self, servers):
        self._servers = servers

    async def connect_tcp(self, host, port, **options):
        await round_trip(RUNNING.get().laptop.router)
        return _HttpConnection(self._servers, _at(PKARRS, host))


class _HttpConnection(httpcore2.AsyncNetworkStream):
    def __init__(self, servers, url):
        self._servers, self._url, self._laptop = servers, url, RUNNING.get().laptop
        self._router, self._http = self._laptop.router, h11.Connection(h11.SERVER)

    async def write(self, buffer, timeout=None):  # noqa: ASYNC109 - httpcore2 names it
        if buffer:
            self._servers.note(self._url)
            self._http.receive_data(buffer)

    async def read(self, max_bytes, timeout=None):  # noqa: ASYNC109 - httpcore2 names it
        request, body = self._http.next_event(), b""
        while isinstance(part := self._http.next_event(), h11.Data):
            body += part.data
        if body:
            self._servers.writing["pkarr"].ring()
        if self._laptop.router is not self._router:
            if body:
                said = parse_packet(decode_relay_payload(bytes.fromhex(self._laptop.id), body))
                self._servers.wasted += [said for one in said.addresses if one.host == self._laptop.ip]
            await anyio.sleep_forever()
        key = request.target.decode().rpartition("/")[2]
        reply = await self._servers.pkarrs[self._url].exchange(
            self._router, request.method.decode(), key, body
        )
        if self._laptop.router is not self._router:
            await anyio.sleep_forever()
        headers = [*reply.headers.items(), ("content-length", str(len(reply.body)))]
        parts = (
            h11.Response(status_code=reply.status, headers=headers),
            h11.Data(reply.body),
            h11.EndOfMessage(),
        )
        answer = b"".join(map(self._http.send, parts))
        self._http.start_next_cycle()
        return answer

    async def aclose(self):
        """Do nothing, as the server keeps nothing for a connection."""

    def get_extra_info(self, info):
        return None
