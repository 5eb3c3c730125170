"""Servers in real processes that have few file descriptors, as on macOS, where 256 are the default."""

import json
import os
import socket
import struct
import sys
from contextlib import AsyncExitStack, ExitStack
from signal import SIGCONT, SIGSTOP

import anyio
import dns.message
import pytest

from e2e.hosts import until
from kukuri_sidecar.wire.addr import SocketAddr
from peers.launcher import from_source
from peers.serve import serving
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, node

resource = pytest.importorskip("resource")
pytestmark = [pytest.mark.anyio, pytest.mark.needs("prlimit")]

FEW, CLIENTS = 256, 300
SOFT = ("prlimit", f"--nofile={FEW}:1024")
HARD = ("prlimit", f"--nofile={FEW}")
GET = b"GET /ping HTTP/1.1\r\nHost: a\r\n\r\n"
UPGRADE = (
    b"GET /relay HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: upgrade\r\n"
    b"Sec-WebSocket-Key: a\r\nSec-WebSocket-Protocol: iroh-relay-v2\r\n\r\n"
)
QUERY = dns.message.make_query("a.iroh.test.", "TXT").to_wire(prepend_length=True)
# The server believes that it runs on Windows, and its selector fails as ``select`` does there.
AS_ON_WINDOWS = """
import runpy, selectors, types
from kukuri_sidecar.net import file_limit
class Selector(selectors.SelectSelector):
    def select(self, timeout=None):
        if len(self._readers) > 512:
            raise ValueError("too many file descriptors in select()")
        return super().select(timeout)
selectors.DefaultSelector = Selector
file_limit.sys = types.SimpleNamespace(platform="win32")
runpy.run_module("kukuri_sidecar", run_name="__main__")
"""


@pytest.fixture
def anyio_backend():
    return "asyncio"


def ask(stack, address, question, count=1):
    """Connect and send, which needs no ``accept`` of the server."""
    made = [stack.enter_context(socket.create_connection(SocketAddr.parse(address))) for _ in range(count)]
    for client in made:
        client.settimeout(DEADLINE_S)
        client.sendall(question)
    return made


async def is_full(capfd):
    async def warned():
        return "new clients wait" in capfd.readouterr().err

    await until(warned, "warning")


def answered_in_turn(clients, start=b""):
    for client in clients:
        with client:
            answer = client.recv(1024)
        assert answer
        assert answer.startswith(start)


async def test_a_relay_raises_the_soft_limit():
    async with serving("relay", prefix=SOFT) as relay:
        with ExitStack() as stack:
            for client in ask(stack, relay.line["addresses"][0], UPGRADE, CLIENTS):
                assert client.recv(1024).startswith(b"HTTP/1.1 101")


@pytest.mark.long
async def test_so_do_a_node_a_keeper_and_a_dht(tmp_path):
    config = tmp_path / "config.json"
    config.write_text(json.dumps(LOOPBACK))
    keeper = ("keeper", "--data-dir", str(tmp_path / "keeper"), "--config", str(config), "--topic", "a")
    async with AsyncExitStack() as stack:
        for program in (node(prefix=SOFT), serving(*keeper, prefix=SOFT), serving("dht", prefix=SOFT)):
            running = await stack.enter_async_context(program)
            assert resource.prlimit(running.process.pid, resource.RLIMIT_NOFILE) == (1024, 1024)


async def test_at_the_hard_limit_new_clients_of_a_relay_wait(capfd):
    async with serving("relay", prefix=HARD) as relay:
        with ExitStack() as stack:
            clients = ask(stack, relay.line["addresses"][0], b"", CLIENTS)
            await is_full(capfd)
            for client in clients:  # The first upgrade imports a library, which takes a descriptor.
                client.sendall(UPGRADE)
            answered_in_turn(clients, b"HTTP/1.1 101")


@pytest.mark.long
async def test_the_record_server_and_its_dns_share_the_limit(capfd):
    async with serving("pkarr-relay", "--dns", "127.0.0.1:0", prefix=HARD) as server:
        with ExitStack() as stack:
            by_dns = ask(stack, server.line["dns_addresses"][0], QUERY, 50)
            by_http = ask(stack, server.line["addresses"][0], GET, FEW - 50)
            await is_full(capfd)
            answered_in_turn(by_dns)
            answered_in_turn(by_http, b"HTTP/1.1 4")


async def test_clients_wait_when_the_system_refuses_a_descriptor(capfd):
    async with serving("relay", prefix=HARD) as relay:
        resource.prlimit(relay.process.pid, resource.RLIMIT_NOFILE, (32, FEW))
        with ExitStack() as stack:
            clients = ask(stack, relay.line["addresses"][0], GET, 40)
            await is_full(capfd)
            answered_in_turn(clients, b"HTTP/1.1 200")


@pytest.mark.long
async def test_on_windows_no_more_are_accepted_than_select_takes(capfd):
    async with serving("relay", command=(sys.executable, "-c", AS_ON_WINDOWS)) as relay:
        with ExitStack() as stack:
            clients = ask(stack, relay.line["addresses"][0], GET, 520)
            await is_full(capfd)
            answered_in_turn(clients, b"HTTP/1.1 200")


@pytest.mark.parametrize(
    "program",
    [(*HARD, *from_source()), (sys.executable, "-c", AS_ON_WINDOWS)],
    ids=["hard limit", "windows"],
)
async def test_a_dht_of_more_nodes_than_sockets_is_refused(program):
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
    command = [*program, "serve", "dht", "--nodes", "520"]
    async with await anyio.open_process(command, env=environment) as process:
        with anyio.fail_after(DEADLINE_S):
            assert await process.wait() == 2
        assert b"nodes: this process can open only" in await process.stderr.receive()


async def test_a_client_that_resets_while_it_waits_ends_no_server(capfd):
    async with serving("pkarr-relay", "--dns", "127.0.0.1:0") as server:
        for key, question in (("dns_addresses", QUERY), ("addresses", GET)):
            with ExitStack() as stack:
                server.process.send_signal(SIGSTOP)
                (gone,) = ask(stack, server.line[key][0], question)
                gone.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                gone.close()
                server.process.send_signal(SIGCONT)
                answered_in_turn(ask(stack, server.line[key][0], question))
    assert capfd.readouterr().err == ""
