"""A relay that answers, but does not take us: the diagnosis names the cause."""

import random

import anyio
import pytest

from kukuri_sidecar.assembly.servers.relay_server import RelayOptions, RelayServer
from kukuri_sidecar.wire.addr import SocketAddr
from peers.sidecar import node

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.mark.parametrize(
    ("code", "remedy"), [("relay_version_differs", "Update"), ("relay_url_unlisted", "`--url`")]
)
async def test_the_cause_is_named(code, remedy):
    options = RelayOptions((SocketAddr("127.0.0.1", 0),), 10, 0, urls=("https://relay.example/",))
    relay = RelayServer(options, random.SystemRandom())
    if code == "relay_version_differs":
        relay._protocols = ("iroh-relay-v99",)
    async with anyio.create_task_group() as tasks:
        (address,) = await tasks.start(relay.run)
        async with node(config={"relay": {"urls": [f"http://{address}/"]}}) as host:
            report = await host.call("diagnostics.run", checks=["relay.each"])
        tasks.cancel_scope.cancel()
    (result,) = report["results"]
    assert result["advice_id"] == code
    assert remedy in result["advice"]
    assert "token" not in result["advice"]
