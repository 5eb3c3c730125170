"""The HTTP client against our server and against scripted ones: limits, proxies, certificates."""

from __future__ import annotations

import asyncio
import socket
import ssl
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from itertools import count
from pathlib import Path

import anyio
import pytest
from anyio.abc import SocketAttribute, SocketStream

from kits.http_kit import forward, head, scripted
from kukuri_sidecar.errors import RelayUnavailable
from kukuri_sidecar.net import http, tcp
from kukuri_sidecar.net.http import MAX_BODY_BYTES, MAX_CONNECTIONS, HttpClient
from kukuri_sidecar.net.http_server import HttpReply, HttpRequest, HttpServer
from kukuri_sidecar.net.websocket import connect
from kukuri_sidecar.wire.addr import SocketAddr

pytestmark = pytest.mark.anyio

LOCAL = SocketAddr("127.0.0.1", 0)


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


Client = Callable[..., HttpClient]


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    """Create clients whose connections are closed at the end of the test."""
    clients: list[HttpClient] = []

    def make(url: str, proxy_url: str | None = None) -> HttpClient:
        clients.append(HttpClient(url, proxy_url))
        return clients[-1]

    yield make
    for one in clients:
        await one.close()


@asynccontextmanager
async def serving(
    handler: Callable[[HttpRequest], Awaitable[HttpReply]], bind: SocketAddr = LOCAL
) -> AsyncIterator[str]:
    """Run our own server; yields its address."""
    server = HttpServer(bind, handler, max_body_bytes=MAX_BODY_BYTES)
    address = await server.bind()
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(server.run)
        yield str(address)
        tasks.cancel_scope.cancel()


async def echo(request: HttpRequest) -> HttpReply:
    return HttpReply(200, request.method.encode() + request.body, {"x-path": request.target})


async def test_one_connection_serves_several_questions(client: Client) -> None:
    connections = []

    async def talk(stream: SocketStream) -> None:
        connections.append(stream)
        for _ in range(3):
            await head(stream)
            await stream.send(b"HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\nX-A: b\r\n\r\nno")

    async with scripted(talk) as port:
        one = client(f"http://127.0.0.1:{port}/pkarr/")
        for _ in range(3):
            answer = await one.request("GET", "key")
            assert (answer.status, answer.headers["x-a"], answer.body) == (404, "b", b"no")
        assert len(connections) == 1


@pytest.mark.parametrize("count", [MAX_CONNECTIONS - 1, MAX_CONNECTIONS, MAX_CONNECTIONS + 1])
async def test_so_many_questions_at_a_time(client: Client, count: int) -> None:
    """A further request waits for a free connection instead of opening a new one."""
    connections, asked, everybody = set(), [], anyio.Event()

    async def talk(stream: SocketStream) -> None:
        with suppress(anyio.EndOfStream):
            while True:
                asked.append(await head(stream))
                connections.add(stream)  # A slow attempt is raced by another, and the loser stays unused.
                if len(asked) >= min(count, MAX_CONNECTIONS):
                    everybody.set()
                await everybody.wait()
                await stream.send(b"HTTP/1.1 204 No Content\r\n\r\n")

    async with scripted(talk) as port:
        one = client(f"http://127.0.0.1:{port}")
        async with anyio.create_task_group() as tasks:
            for _ in range(count):
                tasks.start_soon(one.request, "PUT", "key")
        assert (len(asked), len(connections)) == (count, min(count, MAX_CONNECTIONS))
        await one.close()


async def test_a_connection_that_leads_nowhere_any_more_is_replaced(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a change of networks the old connection is silent instead of closed."""
    monkeypatch.setattr(http, "REUSE_PATIENCE_S", 0.05)
    connections = []

    async def talk(stream: SocketStream) -> None:
        connections.append(stream)
        await head(stream)
        await stream.send(b"HTTP/1.1 204 No Content\r\n\r\n")
        await anyio.sleep_forever()

    async with scripted(talk) as port:
        one = client(f"http://127.0.0.1:{port}")
        for _ in range(2):
            assert (await one.request("GET", "key")).status == 204
        assert len(connections) == 2


@pytest.mark.parametrize("host", ["[fd00::1]:8080", "[fd00::1]", "192.0.2.1:8080", "pkarr.example"])
async def test_a_proxy_is_told_the_host_as_the_url_spells_it(client: Client, host: str) -> None:
    heads = []

    async def talk(stream: SocketStream) -> None:
        heads.append((await head(stream)).decode().split("\r\n"))
        await stream.send(b"HTTP/1.1 204 No Content\r\n\r\n")

    async with scripted(talk) as port:
        await client(f"http://{host}/pkarr", f"http://127.0.0.1:{port}").request("GET", "key")
    assert heads[0][0] == f"GET http://{host}/pkarr/key HTTP/1.1"
    assert [line for line in heads[0] if line.startswith("Host")] == [f"Host: {host}"]


@pytest.mark.needs("ipv6")
async def test_both_clients_put_an_ipv6_host_into_brackets(client: Client) -> None:
    hosts = []

    async def note(request: HttpRequest) -> HttpReply:
        hosts.append(request.headers["host"])
        return HttpReply(404)

    async with serving(note, SocketAddr("::1", 0)) as address:
        await client(f"http://{address}").request("GET", "key")
        with pytest.raises(RelayUnavailable):
            async with connect(f"http://{address}/relay", "any", proxy_url=None, max_message_bytes=1):
                pass
    assert hosts == [address, address]


async def test_the_server_and_the_client_understand_each_other(client: Client) -> None:
    async with serving(echo) as address:
        one = client(f"http://{address}/a")
        for body in (b"", b"x" * (MAX_BODY_BYTES - 3)):
            answer = await one.request("PUT", "b", body)
            assert (answer.status, answer.body, answer.headers["x-path"]) == (200, b"PUT" + body, "/a/b")


@pytest.mark.parametrize(("size", "is_read"), [(-1, True), (0, True), (1, False)])
async def test_an_answer_has_a_most(client: Client, size: int, is_read: bool) -> None:
    async def many(_: HttpRequest) -> HttpReply:
        return HttpReply(200, bytes(MAX_BODY_BYTES + size))

    async with serving(many) as address:
        one = client(f"http://{address}")
        if is_read:
            assert len((await one.request("GET", "")).body) == MAX_BODY_BYTES + size
        else:
            with pytest.raises(RelayUnavailable, match="more than"):
                await one.request("GET", "")


@pytest.mark.parametrize(
    "answer", [b"", b"garbage\r\n\r\n", b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhi"]
)
async def test_what_is_no_http_is_an_unavailable_relay(client: Client, answer: bytes) -> None:
    async def talk(stream: SocketStream) -> None:
        await head(stream)
        await stream.send(answer)

    async with scripted(talk) as port:
        with pytest.raises(RelayUnavailable) as caught:
            await client(f"http://127.0.0.1:{port}").request("GET", "")
        assert caught.value.details["url"] == f"http://127.0.0.1:{port}"
    with pytest.raises(RelayUnavailable):  # the server has stopped
        await client(f"http://127.0.0.1:{port}").request("GET", "")


async def test_http_goes_through_a_proxy_as_a_whole_url(client: Client) -> None:
    asked = []

    async def talk(stream: SocketStream) -> None:
        asked.append(await head(stream))
        await stream.send(b"HTTP/1.1 204 No Content\r\n\r\n")

    async with scripted(talk) as port:
        one = client("http://relay.example/pkarr", f"http://me:se%40cret@127.0.0.1:{port}")
        assert (await one.request("GET", "key")).status == 204
    assert asked[0].startswith(b"GET http://relay.example/pkarr/key HTTP/1.1\r\n")
    assert b"Proxy-Authorization: Basic bWU6c2VAY3JldA==\r\n" in asked[0]


async def no_content(stream: SocketStream) -> None:
    await head(stream)
    await stream.send(b"HTTP/1.1 204 No Content\r\n\r\n")


async def test_a_certificate_that_the_system_trusts_is_good(client: Client, trusted: ssl.SSLContext) -> None:
    async with scripted(no_content, trusted) as port:
        assert (await client(f"https://localhost:{port}").request("GET", "key")).status == 204
        with pytest.raises(RelayUnavailable, match=r"(?i)certificate"):  # the certificate is for another name
            await client(f"https://127.0.0.1:{port}").request("GET", "key")


async def test_a_certificate_of_nobody_is_refused(client: Client, certificate: Path) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    async with scripted(no_content, context) as port:
        with pytest.raises(RelayUnavailable, match=r"(?i)certificate"):
            await client(f"https://localhost:{port}").request("GET", "key")


async def test_https_goes_through_a_proxy_as_a_tunnel(client: Client, trusted: ssl.SSLContext) -> None:
    """A company network may allow only connections through its proxy."""
    asked = []

    async def tunnel(stream: SocketStream) -> None:
        asked.append(await head(stream))
        await stream.send(b"HTTP/1.1 200 OK\r\n\r\n")
        await forward(stream, port)

    async with scripted(no_content, trusted) as port, scripted(tunnel) as proxy:
        one = client(f"https://localhost:{port}", f"http://127.0.0.1:{proxy}")
        assert (await one.request("GET", "key")).status == 204
    assert asked[0].startswith(f"CONNECT localhost:{port} HTTP/1.1\r\n".encode())


async def test_a_host_may_end_in_a_dot(client, trusted, monkeypatch):
    resolve = tcp.resolve_host  # the hosts file does not know "localhost."
    monkeypatch.setattr(tcp, "resolve_host", lambda host: resolve(host._replace(host="localhost")))
    async with scripted(no_content, trusted) as port:
        assert (await client(f"https://localhost.:{port}").request("GET", "key")).status == 204


async def test_a_slow_certificate_check_leaves_the_event_loop_free(client, trusted, monkeypatch):
    """The check stands for that of Windows and macOS, and ends only if the event loop runs meanwhile."""
    from truststore import SSLContext, _api

    def verify(*_, **__):
        released = threading.Event()
        loop.call_soon_threadsafe(released.set)
        outcomes.append(released.wait(10))

    outcomes, loop = [], asyncio.get_running_loop()
    monkeypatch.setattr(_api, "_verify_peercerts_impl", verify)
    monkeypatch.setattr(http, "load_client", lambda _: SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    async with scripted(no_content, trusted) as port:
        assert (await client(f"https://localhost:{port}").request("GET", "key")).status == 204
    assert outcomes == [True]


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_a_refused_login_is_named(client, scheme):
    async def refuse(stream):
        await head(stream)
        await stream.send(b"HTTP/1.1 407 Login\r\nContent-Length: 0\r\n\r\n")

    async with scripted(refuse) as port:
        with pytest.raises(RelayUnavailable, match="the proxy refuses our login"):
            await client(f"{scheme}://relay.example", f"http://127.0.0.1:{port}").request("GET", "key")


async def test_a_tunnel_through_a_proxy_that_speaks_tls(client, trusted):
    async def tunnel(stream):
        await head(stream)
        await stream.send(b"HTTP/1.1 200 OK\r\n\r\n")
        await forward(stream, port)

    async with scripted(no_content, trusted) as port, scripted(tunnel, trusted) as proxy:
        one = client(f"https://localhost:{port}", f"https://localhost:{proxy}")
        assert (await one.request("GET", "key")).status == 204


@pytest.mark.parametrize("is_reused", [False, True])
async def test_a_request_that_is_cancelled_at_any_step_leaves_no_connection(
    monkeypatch: pytest.MonkeyPatch, is_reused: bool
) -> None:
    opened: list[socket.socket] = []
    connect = anyio.connect_tcp

    async def noted(*address: object) -> SocketStream:
        stream = await connect(*address)
        opened.append(stream.extra(SocketAttribute.raw_socket))
        return stream

    async def ask(one: HttpClient, answers: list[int]) -> None:
        answers.append((await one.request("GET", "")).status)

    monkeypatch.setattr(anyio, "connect_tcp", noted)
    async with serving(echo) as address:
        for steps in count():
            one, answers = HttpClient(f"http://{address}", None), []
            await one.request("GET", "")
            if not is_reused:
                await one.close()
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(ask, one, answers)
                for _ in range(steps):
                    await anyio.lowlevel.checkpoint()
                tasks.cancel_scope.cancel()
            await one.close()
            await anyio.wait_all_tasks_blocked()
            assert [raw for raw in opened if raw.fileno() >= 0] == [], steps
            if answers:
                break
