"""`--status` of the servers, as a monitor sees it."""

import json
import os
import re
import socket
import subprocess
from http.client import HTTPConnection

import anyio
import pytest

from kits.needs import DEBIAN
from kukuri_sidecar.assembly.servers.status import Status, parse_address
from kukuri_sidecar.errors import InvalidConfig
from peers.launcher import from_source
from peers.serve import serving
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT

pytestmark = pytest.mark.anyio

ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}


def options(mode, folder):
    (folder / "config.json").write_text(json.dumps(LOOPBACK))
    keeper = ["--enrol", "--data-dir", str(folder / "keeper"), "--config", str(folder / "config.json")]
    return keeper if mode == "keeper" else []


async def get(address, path, method="GET", headers=()):
    def ask():
        connection = HTTPConnection(str(address), timeout=DEADLINE_S)
        try:
            connection.request(method, path, headers=dict(headers))
            reply = connection.getresponse()
            return reply.status, reply.read().decode()
        finally:
            connection.close()

    return await anyio.to_thread.run_sync(ask)


@pytest.mark.parametrize(
    "text",
    ["9100", ":9100", " 9100\n", "LocalHost:9100", "http://localhost:9100/metrics", "http://127.0.0.1:9100/"],
)
def test_loopback_as_people_write_it(text):
    assert str(parse_address(text)) == "127.0.0.1:9100"


@pytest.mark.parametrize("text", ["[::1]:9100", "0.0.0.0:65535"])
def test_an_address_is_taken_as_given(text):
    assert str(parse_address(text)) == str(parse_address(f"http://{text}/health?x")) == text


@pytest.mark.parametrize("text", ["", "65536", "localhost", "::1", "example.com:9100", "https://[::1]:9100"])
def test_no_address(text):
    with pytest.raises(InvalidConfig, match="--status: give a port"):
        parse_address(text)


async def test_a_monitor_is_answered_before_the_start_and_during_the_stop():
    status = Status("keeper", "0")
    await status.bind()
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(status.run)
        code, body = await get(status.address, "/health")
        assert (code, [*json.loads(body)["problems"]]) == (503, ["starting"])
        assert "kukuri_keeper_healthy 0\n" in (await get(status.address, "/metrics"))[1]
        status.watch([])
        assert await get(status.address, "/health/?from=monitor") == (200, '{"problems": {}}\n')
        assert await get(status.address, "/health", "HEAD") == (200, "")
        assert (await get(status.address, "/health", "POST"))[0] == 405
        assert (await get(status.address, "/"))[0] == 404
        status.stopping()
        assert "stopping" in (await get(status.address, "/health"))[1]
        tasks.cancel_scope.cancel()


@pytest.mark.long
@pytest.mark.needs("debian")
@pytest.mark.parametrize("mode", ["keeper", "relay", "dht", "pkarr-relay"])
async def test_promtool_accepts_the_metrics_and_the_reference_names_them(tmp_path, mode):
    async with serving(mode, *options(mode, tmp_path), "--status", "0") as served:
        address = served.line["status_address"]
        assert address.startswith("127.0.0.1:")
        assert (await get(address, "/health"))[0] == 200
        _, metrics = await get(address, "/metrics")
    promtool = [DEBIAN / "usr/bin/promtool", "check", "metrics"]
    checked = await anyio.run_process(promtool, input=metrics.encode(), check=False)
    assert (checked.returncode, checked.stderr) == (0, b"")
    names = set(re.findall(rf"^kukuri_{mode.replace('-', '_')}_(\w+)", metrics, re.MULTILINE))
    page = (ROOT / "docs/reference/keeper.md").read_text("utf-8")
    assert "refusals_total" in names
    assert [name for name in names if f"`{name}`" not in page] == []


@pytest.mark.long
@pytest.mark.parametrize("mode", ["keeper", "relay"])
async def test_a_busy_port_ends_the_start(tmp_path, mode):
    with socket.create_server(("127.0.0.1", 0)) as busy:
        port = str(busy.getsockname()[1])
        line = [*from_source(), "serve", mode, *options(mode, tmp_path), "--status", port]
        ended = await anyio.run_process(line, stdin=subprocess.DEVNULL, env=ENV, check=False)
    assert (ended.returncode, ended.stdout) == (2, b"")
    assert f"serve {mode}: --status: cannot listen on 127.0.0.1:{port}: " in ended.stderr.decode()


@pytest.mark.long
async def test_without_the_option_a_keeper_imports_no_http_server(tmp_path):
    line = [*from_source("-X", "importtime"), "serve", "keeper", *options("keeper", tmp_path)]
    with (tmp_path / "log").open("wb") as log:
        async with await anyio.open_process(line, stderr=log, env=ENV) as process:
            assert b"status_address" not in await process.stdout.receive()
    imported = (tmp_path / "log").read_text()
    assert "servers.keeper" in imported
    assert not re.search(r"servers\.status|http_server", imported)


@pytest.mark.long
async def test_a_full_relay_says_so():
    upgrade = "Upgrade: websocket\r\nSec-WebSocket-Key: a\r\nSec-WebSocket-Protocol: iroh-relay-v2"
    async with serving("relay", "--max-clients", "1", "--status", "0") as served:
        host, port = served.line["addresses"][0].split(":")
        async with (
            await anyio.connect_tcp(host, int(port)) as a,
            await anyio.connect_tcp(host, int(port)) as b,
        ):
            for client in (a, b):
                await client.send(f"GET /relay HTTP/1.1\r\nHost: x\r\n{upgrade}\r\n\r\n".encode())
                received = b""
                while not received.partition(b"\r\n\r\n")[2]:
                    received += await client.receive()
            code, body = await get(served.line["status_address"], "/health")
            assert (code, [*json.loads(body)["problems"]]) == (503, ["max-clients"])
            assert '{reason="max-clients"} 1\n' in (await get(served.line["status_address"], "/metrics"))[1]
