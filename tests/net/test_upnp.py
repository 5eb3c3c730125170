"""Routers whose port is taken, that allow only permanent mappings, lack an address, or answer nonsense."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import anyio
import pytest

from kukuri_sidecar.net.http_server import HttpReply, HttpRequest, HttpServer
from kukuri_sidecar.net.upnp import MAX_PORTS, RouterRefuses, UpnpRouter
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.upnp import MAX_DOCUMENT_BYTES, UpnpService

pytestmark = pytest.mark.anyio

SERVICE = "urn:schemas-upnp-org:service:WANIPConnection:1"
ADDRESS = "<NewExternalIPAddress>45.9.9.1</NewExternalIPAddress>"
PORT = 40_000


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@asynccontextmanager
async def router(answer: Callable[[str, str], str | int]) -> AsyncIterator[UpnpRouter]:
    """Run a router that answers each call with a text or an error code."""

    async def handle(request: HttpRequest) -> HttpReply:
        said = answer(request.headers["soapaction"].strip('"').partition("#")[2], request.body.decode())
        if isinstance(said, str):
            return HttpReply(200, said.encode())
        return HttpReply(500, f"<errorCode>{said}</errorCode>".encode())

    server = HttpServer(SocketAddr("127.0.0.1", 0), handler=handle, max_body_bytes=4_096)
    address = await server.bind()
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(server.run)
        yield UpnpRouter([UpnpService(SERVICE, f"http://{address}/control")], "127.0.0.1")
        tasks.cancel_scope.cancel()


def taken(*ports: int, code: int = 718) -> Callable[[str, str], str | int]:
    """These ports are mapped to another host."""

    def answer(action: str, body: str) -> str | int:
        if action != "AddPortMapping":
            return ADDRESS
        found = re.search("<NewExternalPort>([0-9]+)<", body)
        assert found
        return code if int(found[1]) in ports else ""

    return answer


@pytest.mark.parametrize("code", [718, 729])
async def test_a_port_that_somebody_has_is_not_the_only_one(code: int) -> None:
    async with router(taken(PORT, code=code)) as one:
        assert await one.open(PORT, 600, PORT) == SocketAddr("45.9.9.1", PORT + 1)


async def test_but_not_all_are_tried() -> None:
    async with router(taken(*range(PORT, PORT + MAX_PORTS))) as one:
        with pytest.raises(RouterRefuses, match="718"):
            await one.open(PORT, 600, PORT)
    async with router(taken(*range(PORT, PORT + MAX_PORTS - 1))) as one:
        assert (await one.open(PORT, 600, PORT)).port == PORT + MAX_PORTS - 1


@pytest.mark.parametrize(
    ("address", "mapping", "code"),
    [
        (ADDRESS, 725, "725"),  # a permanent mapping would keep the port open for ever
        ("<NewExternalIPAddress>0.0.0.0</NewExternalIPAddress>", "", "no address"),
        ("<NewExternalIPAddress>; rm -rf /</NewExternalIPAddress>", "", "no address"),
        ("", "", "no address"),
        ("x" * (MAX_DOCUMENT_BYTES + 1), "", "answers more than"),
        (401, "", "401"),
    ],
)
async def test_refusals(address: str | int, mapping: str | int, code: str) -> None:
    async with router(lambda action, _: mapping if action == "AddPortMapping" else address) as one:
        with pytest.raises(RouterRefuses, match=code):
            await one.open(PORT, 600, PORT)


async def test_nobody_there() -> None:
    one = UpnpRouter([UpnpService(SERVICE, "http://127.0.0.1:9/")], "127.0.0.1")
    with pytest.raises(RouterRefuses):
        await one.open(PORT, 600, PORT)
