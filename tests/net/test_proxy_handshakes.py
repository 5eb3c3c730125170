"""SOCKS5 and CONNECT: microsocks as it comes, and replies in every form, split or followed by data."""

import socket

import anyio
import httpcore2
import pytest
from anyio.streams.buffered import BufferedByteReceiveStream

from kits.http_kit import head, scripted
from kits.needs import require
from kukuri_sidecar.net.http_backend import Backend
from kukuri_sidecar.net.obstacles import Obstacle
from lab.machines import MICROSOCKS

pytestmark = pytest.mark.anyio

BY_LOGIN, WELCOME = b"\5\2", b"\1\0"
BOUND = {"ipv4": b"\1" + bytes(4), "name": b"\3\5proxy", "no name": b"\3\0", "ipv6": b"\4" + bytes(16)}


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def first_words(proxy_url, host="relay.example", port=443):
    """Return all that the server says through the proxy."""
    stream, said = await Backend(None, proxy_url, None).connect_tcp(host, port, 10), b""
    try:
        while data := await stream.read(100):
            said += data
    finally:
        await stream.aclose()
    return said


async def whole(stream, data):
    await stream.send(data)


async def bytewise(stream, data):
    for byte in data:
        await stream.send(bytes([byte]))
        await anyio.sleep(0.002)  # The client reads meanwhile.


def socks(*replies, send=whole):
    async def talk(stream):
        for reply in replies:
            await stream.receive()
            await send(stream, reply)

    return scripted(talk)


@pytest.fixture
async def microsocks():
    """Yield the port of a proxy that asks for no login."""
    require("debian")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    async with await anyio.open_process([MICROSOCKS, "-i", "127.0.0.1", "-p", str(port)]) as process:
        try:
            while True:
                with socket.socket() as probe:
                    if probe.connect_ex(("127.0.0.1", port)) == 0:
                        break
                assert process.returncode is None
                await anyio.sleep(0.01)
            yield port
        finally:
            process.kill()


@pytest.mark.parametrize("login", ["", "me:secret@"])
async def test_a_proxy_that_needs_no_login(microsocks, login):
    async with scripted(lambda stream: stream.send(b"hello")) as port:
        assert await first_words(f"socks5://{login}127.0.0.1:{microsocks}", "127.0.0.1", port) == b"hello"


@pytest.mark.parametrize("send", [whole, bytewise])
@pytest.mark.parametrize("bound", BOUND)
async def test_a_socks_reply_ends_where_its_address_ends(bound, send):
    async with socks(BY_LOGIN, WELCOME, b"\5\0\0" + BOUND[bound] + b"\4\x38hello", send=send) as port:
        assert await first_words(f"socks5://me:secret@127.0.0.1:{port}") == b"hello"


async def test_the_proxy_gets_the_login_and_the_unresolved_name():
    async def talk(stream):
        received = BufferedByteReceiveStream(stream)
        for request, reply in (  # RFC 1928 sections 3 and 4, RFC 1929 section 2
            (b"\5\2\0\2", BY_LOGIN),
            (b"\1\2me\6secret", b"\5\0"),  # Some proxies put the version of SOCKS here.
            (b"\5\1\0\3\x0drelay.example\1\xbb", b"\5\0\0\1" + bytes(6) + b"hello"),
        ):
            assert await received.receive_exactly(len(request)) == request
            await stream.send(reply)

    async with scripted(talk) as port:
        assert await first_words(f"socks5://me:secret@127.0.0.1:{port}") == b"hello"


@pytest.mark.parametrize(
    ("login", "replies", "reason"),
    [
        ("", [b"\5\xff"], Obstacle.PROXY_LOGIN),
        ("", [BY_LOGIN], Obstacle.PROXY_LOGIN),
        ("me:wrong@", [BY_LOGIN, b"\1\1"], Obstacle.PROXY_LOGIN),
        (f"me:{'x' * 256}@", [BY_LOGIN], Obstacle.PROXY_LOGIN),
        ("", [b"HTTP/1.1 400 Bad Request\r\n\r\n"], Obstacle.PROXY_DEAD),
        ("", [b"\5"], Obstacle.PROXY_DEAD),
        ("", [b"\5\0", b"\5\0\0\1\0"], Obstacle.PROXY_DEAD),
        ("", [b"\5\0", b"\5\0\0\7" + bytes(6)], Obstacle.PROXY_DEAD),
        ("", [b"\5\0", b"\5\2"], Obstacle.PROXY_FORBIDS),
        ("", [b"\5\0", b"\5\5\0\1" + bytes(6)], "connection refused"),
        ("", [b"\5\0", b"\5\xf0\0\1" + bytes(6)], "code 240"),
    ],
    ids=lambda value: str(value)[:20],
)
async def test_a_socks_failure_names_its_cause(login, replies, reason):
    async with socks(*replies) as port:
        with pytest.raises(httpcore2.ProxyError, match=reason):
            await first_words(f"socks5://{login}127.0.0.1:{port}")


async def test_a_name_that_socks_cannot_carry():
    async with socks(b"\5\0") as port:
        with pytest.raises(httpcore2.ProxyError, match="too long"):
            await first_words(f"socks5://127.0.0.1:{port}", "a" * 256)


@pytest.mark.parametrize("send", [whole, bytewise])
@pytest.mark.parametrize("reply", [b"HTTP/1.0 200 OK\r\n\r\n", b"HTTP/1.1 200 \r\nContent-Length: 2\r\n\r\n"])
async def test_a_connect_reply_ends_with_its_headers(reply, send):
    async def talk(stream):
        await head(stream)
        await send(stream, reply + b"hello")

    async with scripted(talk) as port:
        assert await first_words(f"http://127.0.0.1:{port}") == b"hello"
