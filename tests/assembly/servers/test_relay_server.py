"""`serve relay`: its other responses besides forwarding QUIC datagrams, and its limits."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import anyio
import pytest

from kukuri_sidecar.assembly.servers.relay_server import (
    MAX_QUEUE,
    MIN_BYTES_PER_S,
    RelayOptions,
    RelayServer,
    _ClientSocket,
    check_options,
)
from kukuri_sidecar.errors import InvalidConfig, RelayUnavailable
from kukuri_sidecar.net.http import HttpClient
from kukuri_sidecar.net.websocket import WebSocket, WebSocketEnded, connect
from kukuri_sidecar.proto.relay.server import SendToClient
from kukuri_sidecar.wire import relay_frames as wire
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.keys import SecretKey

pytestmark = pytest.mark.anyio

ONE, TWO = SecretKey(b"1" * 32), SecretKey(b"2" * 32)


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@asynccontextmanager
async def relay(max_clients: int = 10, bytes_per_s: int = 0, **more: Any) -> AsyncIterator[str]:
    options = RelayOptions((SocketAddr("127.0.0.1", 0),), max_clients, bytes_per_s, **more)
    async with anyio.create_task_group() as tasks:
        yield f"http://{(await tasks.start(RelayServer(options, random.SystemRandom()).run))[0]}"
        tasks.cancel_scope.cancel()


def client(url: str, protocol: str = wire.SUBPROTOCOL_V2):
    return connect(f"{url}/relay", protocol, proxy_url=None, max_message_bytes=wire.MAX_FRAME_BYTES)


async def prove(websocket: WebSocket, secret: SecretKey) -> None:
    [greeting] = await websocket.receive()
    await websocket.send([wire.answer(greeting[1:], secret)])
    assert await websocket.receive() == [wire.CONFIRMED_FRAME]


async def test_probes_of_iroh_are_answered() -> None:
    async with relay() as url:
        asker = HttpClient(url, None)
        assert (await asker.request("GET", "ping")).status == 200
        answer = await asker.request("GET", "generate_204", headers=[("X-Iroh-Challenge", "abc")])
        assert (answer.status, answer.headers["x-iroh-response"]) == (204, "response abc")
        assert (await asker.request("GET", "relay")).status == 400
        assert (await asker.request("GET", "other")).status == 404
        assert (await asker.request("PUT", "ping")).status == 405
        await asker.close()


async def test_another_protocol_is_refused() -> None:
    async with relay() as url:
        with pytest.raises(RelayUnavailable, match="no relay answers"):
            async with client(url, "chat"):
                pass


async def test_one_client_too_many_hears_why() -> None:
    async with relay(max_clients=1) as url, client(url) as first:
        await prove(first, ONE)
        async with client(url) as second:
            assert await second.receive() == [wire.encode_denied("the relay is full")]
            with pytest.raises(WebSocketEnded):
                await second.receive()


@pytest.mark.parametrize("size", [wire.MAX_FRAME_BYTES - 1, wire.MAX_FRAME_BYTES, wire.MAX_FRAME_BYTES + 1])
async def test_frames_have_a_most(size: int) -> None:
    async with relay() as url, client(url) as one, client(url) as two:
        await prove(one, ONE)
        await prove(two, TWO)
        await one.send([wire.encode_datagram(TWO.endpoint_id, bytes(size - 34))])
        with anyio.fail_after(20):
            if size <= wire.MAX_FRAME_BYTES:
                assert [len(message) for message in await two.receive()] == [size]
            else:
                with pytest.raises(WebSocketEnded):
                    await one.receive()


async def test_who_sends_too_much_is_read_later(monkeypatch: pytest.MonkeyPatch) -> None:
    """One second's worth passes at once; the rest is delayed, but not lost."""
    waited = []
    sleep = anyio.sleep

    async def note(seconds: float) -> None:
        waited.append(seconds)
        await sleep(0)

    async with relay(bytes_per_s=MIN_BYTES_PER_S) as url, client(url) as one, client(url) as two:
        await prove(one, ONE)
        await prove(two, TWO)
        monkeypatch.setattr(anyio, "sleep", note)
        frame = wire.encode_datagram(TWO.endpoint_id, bytes(wire.MAX_BODY_BYTES - 33))
        for _ in range(20):
            await one.send([frame])
            with anyio.fail_after(20):
                assert len(await two.receive()) == 1
    assert max(waited) > 0


@pytest.mark.parametrize(
    ("options", "field"),
    [
        ({"max_clients": 0}, "max-clients"),
        ({"bytes_per_s": MIN_BYTES_PER_S - 1}, "bytes-per-s"),
        ({"bind": "nowhere"}, "bind"),
    ],
)
def test_options(options: dict, field: str) -> None:
    good = {"bind": "127.0.0.1:0", "max_clients": 1, "bytes_per_s": MIN_BYTES_PER_S}
    assert check_options(**good).max_clients == 1
    assert check_options(**{**good, "bytes_per_s": 0}).bytes_per_s == 0
    with pytest.raises(InvalidConfig) as caught:
        check_options(**{**good, **options})
    assert caught.value.details["field"] == field


async def is_confirmed(url: str, signed_url: str | None) -> bool:
    async with client(url, wire.SUBPROTOCOL_V3) as websocket:
        [greeting] = await websocket.receive()
        await websocket.send([wire.answer(greeting[1:], ONE, signed_url)])
        return (await websocket.receive())[0] == wire.CONFIRMED_FRAME


async def test_version_3_takes_only_signatures_of_our_urls() -> None:
    async with relay(urls=("https://a.example/", "https://b.example/path/")) as url:
        assert await is_confirmed(url, "https://a.example/")
        for dialled in (url, f"{url}/path"):
            assert await is_confirmed(dialled, "https://b.example/path/")
        for other in ("https://b.example/", f"{url}/", None):
            assert not await is_confirmed(url, other)
        async with client(url) as older:
            await prove(older, ONE)


@pytest.mark.parametrize(
    ("options", "protocol"),
    [
        ({}, wire.SUBPROTOCOL_V3),
        ({"urls": ("https://a.example/",), "requires_v3": True}, wire.SUBPROTOCOL_V2),
    ],
)
async def test_no_common_version_is_status_426(options: dict[str, Any], protocol: str) -> None:
    async with relay(**options) as url:
        with pytest.raises(RelayUnavailable) as caught:
            async with client(url, protocol):
                pass
        assert caught.value.details["reason"] == "HTTP status 426"


@pytest.mark.parametrize("urls", [[], ["relay.example"]])
def test_version_3_needs_a_valid_url(urls: list[str]) -> None:
    with pytest.raises(InvalidConfig, match="url"):
        check_options(bind="127.0.0.1:0", max_clients=1, bytes_per_s=0, urls=urls, requires_v3=True)


@pytest.mark.parametrize("count", [MAX_QUEUE - 1, MAX_QUEUE, MAX_QUEUE + 1])
async def test_only_the_newest_pongs_wait_for_a_client_that_does_not_read(count: int) -> None:
    written = []

    async def send(messages):
        written.extend(messages)

    slow = _ClientSocket(SimpleNamespace(send=send))
    pongs = [b"%d" % number for number in range(count)]
    for pong in pongs:
        slow.put(SendToClient(slow, pong, is_datagram=False))
    slow.finish()
    await slow.write()
    assert written == pongs[-MAX_QUEUE:]
