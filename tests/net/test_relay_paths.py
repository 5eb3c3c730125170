"""Relays as a transport for QUIC: through our own server, TLS and a company's proxy."""

from __future__ import annotations

import random
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import anyio
import pytest
from anyio.abc import SocketStream

from kits.http_kit import forward, head, pump, scripted
from kukuri_sidecar.assembly.servers.relay_server import RelayOptions, RelayServer
from kukuri_sidecar.net import http, relay_link, relay_paths, websocket
from kukuri_sidecar.net.http_server import HttpReply, HttpRequest
from kukuri_sidecar.net.relay_paths import MAX_LINKS, OPENING_BURST, Datagram, RelayPaths, is_relayed
from kukuri_sidecar.proto.relay.client import RelayClient
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.keys import SecretKey

pytestmark = pytest.mark.anyio

ONE, TWO = SecretKey(b"1" * 32), SecretKey(b"2" * 32)


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


class Side:
    """The relay paths of one endpoint, and the datagrams that arrived through them."""

    def __init__(self, secret: SecretKey, proxy_url: str | None = None) -> None:
        self.received: list[Datagram] = []
        self.changed = anyio.Event()
        self.paths = RelayPaths(
            secret,
            random.SystemRandom(),
            receive=self.receive,
            proxy_for=lambda _: proxy_url,
            token_for=lambda _: None,
            changed=self.wake,
        )
        self.paths.may_call = lambda _url: True
        self.paths.may_reach = lambda _url, ip: ip in ("127.0.0.1", "::1")

    def receive(self, batch: list[Datagram]) -> None:
        self.received += batch
        self.wake()

    def wake(self) -> None:
        self.changed.set()
        self.changed = anyio.Event()

    async def until_served(self, url: str) -> None:
        with anyio.fail_after(20):
            while self.paths.latency_s(url) is None:
                await self.changed.wait()


@asynccontextmanager
async def running(*sides: Side) -> AsyncIterator[SocketAddr]:
    """Run a relay and both sides; yields the relay's address."""
    server = RelayServer(RelayOptions((SocketAddr("127.0.0.1", 0),), 10, 0), random.SystemRandom())
    async with anyio.create_task_group() as tasks:
        (address,) = await tasks.start(server.run)
        for side in sides:
            await tasks.start(side.paths.run)
        yield address
        tasks.cancel_scope.cancel()


async def exchange(one: Side, two: Side, url: str) -> None:
    """Send a datagram, and a reply to the address it came from."""
    to_two = one.paths.address(url, TWO.endpoint_id)
    assert to_two is not None
    assert is_relayed(to_two)
    assert two.paths.link(url) is not None
    await one.until_served(url)
    await two.until_served(url)
    assert one.paths.send([(b"there", to_two)]) == []
    with anyio.fail_after(20):
        while not two.received:
            await two.changed.wait()
        [(data, sender)] = two.received
        assert (data, two.paths.url_of(sender)) == (b"there", url)
        assert two.paths.send([(b"and back", sender)]) == []
        while not one.received:
            await one.changed.wait()
    assert one.received == [(b"and back", to_two)]


async def test_no_relay_is_called_until_somebody_allows_it() -> None:
    side = Side(ONE)
    side.paths = RelayPaths(
        ONE,
        random.SystemRandom(),
        receive=side.receive,
        proxy_for={}.get,
        token_for={}.get,
        changed=side.wake,
    )
    async with running(side) as address:
        assert side.paths.link(f"http://{address}/") is None


async def test_datagrams_travel_both_ways() -> None:
    one, two = Side(ONE), Side(TWO)
    async with running(one, two) as address:
        await exchange(one, two, f"http://{address}/")


async def test_through_tls_and_a_proxy(trusted: ssl.SSLContext, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only TLS through the proxy is possible.

    The trailing dot of a host name is not part of the certificate.
    """
    monkeypatch.setattr(websocket, "load_client", http.load_client)
    asked = []

    async def tunnel(stream: SocketStream) -> None:
        asked.append((await head(stream)).split(b" ")[:2])
        await stream.send(b"HTTP/1.1 200 OK\r\n\r\n")
        await forward(stream, outer)

    async with scripted(tunnel) as proxy:
        one, two = (Side(secret, f"http://127.0.0.1:{proxy}") for secret in (ONE, TWO))
        async with (
            running(one, two) as inner,
            scripted(lambda stream: forward(stream, inner.port), trusted) as outer,
        ):
            await exchange(one, two, f"https://localhost.:{outer}/")
    assert asked == [[b"CONNECT", f"localhost:{outer}".encode()]] * 2


@pytest.mark.parametrize("url", ["http://127.0.0.1:9/", "http://relay.example:65536/", "http://[1.2.3.4/"])
async def test_a_dead_relay_leads_nowhere_and_says_why(url: str) -> None:
    """Relay URLs may come from unknown peers, and some are invalid."""
    one = Side(ONE)
    async with running(one):
        address = one.paths.address(url, TWO.endpoint_id)
        assert address is not None
        assert one.paths.send([(b"x", address)]) == []  # the failure is not known yet
        with anyio.fail_after(20):
            while one.paths.error_of(address) is None:
                await one.changed.wait()
        assert one.paths.send([(b"x", address)]) == [address]
        assert one.paths.error_of(address).details["url"] == url


@pytest.mark.parametrize("count", [MAX_LINKS - 1, MAX_LINKS, MAX_LINKS + 1])
async def test_dead_relays_make_room_and_kept_ones_stay(count: int) -> None:
    one = Side(ONE)
    async with running(one):
        urls = [f"http://127.0.0.1:9/{number}" for number in range(count)]
        one.paths.kept = urls[:1]
        assert all(one.paths.link(url) for url in urls)
        assert len(one.paths._links) == min(count, MAX_LINKS)
        assert urls[0] in one.paths.urls


async def test_a_forgotten_path_is_found_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(relay_paths, "MAX_PATHS", 1)
    one = Side(ONE)
    async with running(one):
        url = "http://127.0.0.1:9/"
        first = one.paths.address(url, TWO.endpoint_id)
        one.paths.address(url, ONE.endpoint_id)
        assert one.paths.url_of(first) is None
        assert one.paths.address(url, TWO.endpoint_id) == first


async def test_without_relays_there_is_no_way() -> None:
    one = Side(ONE)
    one.paths.is_on = False
    async with running(one):
        assert one.paths.address("http://127.0.0.1:9/", TWO.endpoint_id) is None


@pytest.mark.parametrize("count", [OPENING_BURST - 1, OPENING_BURST, OPENING_BURST + 1])
async def test_strangers_make_no_flood_of_us(count: int) -> None:
    one = Side(ONE)
    async with running(one):
        opened = [one.paths.link(f"http://127.0.0.1:9/{number}") for number in range(count)]
        assert sum(link is not None for link in opened) == min(count, OPENING_BURST)


@pytest.mark.parametrize(
    ("path", "targets"),
    [("", ["/relay"]), ("/Path", ["/Path/relay"]), ("/wrong", ["/wrong/relay", "/relay"])],
)
async def test_all_spellings_of_a_relay_share_one_websocket(path: str, targets: list[str]) -> None:
    seen: list[str] = []

    class Recording(RelayServer):
        async def _answer(self, request: HttpRequest) -> HttpReply:
            seen.append(request.target)
            return await super()._answer(request)

    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    urls = (f"http://localhost:{port}/", f"http://localhost:{port}/Path/")
    options = RelayOptions((SocketAddr("127.0.0.1", port),), 10, 0, urls, requires_v3=True)
    hosts = (f"LocalHost:{port}", f"localhost:{port}", f"localhost.:0{port}")
    spellings = [f"http://{host}{path}{end}" for host in hosts for end in ("", "/")]
    spellings.append(f"HTTP://localhost:{port}{path}")
    one = Side(ONE)
    async with anyio.create_task_group() as tasks:
        await tasks.start(Recording(options, random.SystemRandom()).run)
        await tasks.start(one.paths.run)
        assert len({one.paths.address(url, TWO.endpoint_id) for url in spellings}) == 1
        for url in spellings:
            await one.until_served(url)
        assert (seen, one.paths.urls) == (targets, spellings[:1])
        tasks.cancel_scope.cancel()


@pytest.mark.parametrize("password", ["gr%C3%BCn", "grün"])
async def test_a_plain_relay_is_reached_by_connect(password):
    asked = []

    async def tunnel(stream):
        asked.append(await head(stream))
        await stream.send(b"HTTP/1.1 200 OK\r\n\r\n")
        await forward(stream, address.port)

    async with scripted(tunnel) as proxy:
        one, two = Side(ONE, f"http://me:{password}@127.0.0.1:{proxy}"), Side(TWO)
        async with running(one, two) as address:
            await exchange(one, two, f"http://{address}/")
    assert asked[0].startswith(f"CONNECT {address} ".encode())
    assert b"Proxy-Authorization: Basic bWU6Z3LDvG4=\r\n" in asked[0]


async def until_error(side, url):
    with anyio.fail_after(20):
        while side.paths.failure(url) is None:
            await side.changed.wait()
    return side.paths.failure(url).details["reason"]


async def test_a_damaged_tls_record_costs_one_connection(trusted, monkeypatch):
    monkeypatch.setattr(websocket, "load_client", http.load_client)
    streams = []

    async def line(stream):
        streams.append(stream)
        await forward(stream, outer)

    one = Side(ONE)
    async with (
        running(one) as inner,
        scripted(lambda stream: forward(stream, inner.port), trusted) as outer,
        scripted(line) as port,
    ):
        url = f"https://localhost:{port}/"
        one.paths.link(url)
        await one.until_served(url)
        await streams[0].send(b"\x17\x03\x03\x00\x20" + bytes(32))
        assert "SSL" in await until_error(one, url)
        await one.until_served(url)
        assert len(streams) == 2


@pytest.mark.parametrize("error", [websocket.WebSocketEnded("takes nothing any more"), KeyError("a bug")])
async def test_a_failure_of_the_writer_costs_one_connection(monkeypatch, error):
    async def fail(*_):
        monkeypatch.undo()
        raise error

    monkeypatch.setattr(relay_link.RelayLink, "_write", fail)
    one, two = Side(ONE), Side(TWO)
    async with running(one, two) as address:
        one.paths.link(f"http://{address}/")
        await until_error(one, f"http://{address}/")
        await exchange(one, two, f"http://{address}/")


async def test_a_relay_that_accepts_and_closes_is_tried_ever_more_rarely(monkeypatch):
    failures, enough, pause_s = [], anyio.Event(), RelayClient.pause_s

    def note(core, count):
        failures.append((core.is_served, count))
        if len(failures) == 5:
            enough.set()
        return pause_s(core, count)

    async def line(stream):
        async with await anyio.connect_tcp(*address) as relay, anyio.create_task_group() as tasks:
            tasks.start_soon(pump, relay, stream)
            for _ in range(2):  # the request and the proof of identity
                await relay.send(await stream.receive())
            await stream.receive()  # the ping
            tasks.cancel_scope.cancel()

    monkeypatch.setattr(RelayClient, "pause_s", note)
    one = Side(ONE)
    async with scripted(line) as port, running(one) as address:
        one.paths.link(f"http://127.0.0.1:{port}/")
        with anyio.fail_after(20):
            await enough.wait()
    assert failures[:5] == [(True, count) for count in range(1, 6)]
