"""A getter can reach a restarting provider after its service for files has ended, and before it runs."""

import json
from contextlib import asynccontextmanager

import anyio
import pytest

from kits.blob_kit import bare_endpoint
from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.startup import NodeOptions
from kukuri_sidecar.node.config.file import ConfigFile
from kukuri_sidecar.rooms.blobs.blobs import Blobs
from kukuri_sidecar.rooms.blobs.constants import ALPN
from kukuri_sidecar.rooms.blobs.streams import Channel, StreamBroken
from kukuri_sidecar.wire.blob_request import UNAVAILABLE, Get, encode_get
from kukuri_sidecar.wire.ids import BlobHash
from node.config.test_live import LOOPBACK

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return "asyncio"


@asynccontextmanager
async def request_after(moment, folder):
    """Run a node, and ask it for a file once ``moment`` is set."""
    options = NodeOptions(data_dir=folder, bundle=ConfigFile("app.json", json.dumps(LOOPBACK).encode()))
    node = await Node.open(options, lambda _: None)
    with anyio.fail_after(60):
        async with anyio.create_task_group() as tasks, bare_endpoint() as (endpoint, _):
            tasks.start_soon(node.run)
            await moment.wait()
            connection = await endpoint.dial(None, node.endpoint.bound, ALPN, Channel, timeout_s=20)
            yield node, connection.user.request(encode_get(Get(BlobHash(bytes(32)), (0,))))
            tasks.cancel_scope.cancel()


async def test_a_request_before_the_service_runs_is_answered(tmp_path, monkeypatch):
    is_reached, may_run, run = anyio.Event(), anyio.Event(), Blobs.run

    async def run_late(self, *, task_status):
        is_reached.set()
        await may_run.wait()
        await run(self, task_status=task_status)

    monkeypatch.setattr(Blobs, "run", run_late)
    async with request_after(is_reached, tmp_path) as (node, stream):
        while not node.blobs._early:  # noqa: ASYNC110 - nothing signals it
            await anyio.sleep(0.01)
        may_run.set()
        with pytest.raises(StreamBroken) as broken:
            await stream.receive()
    assert broken.value.code == UNAVAILABLE


async def test_a_request_after_the_service_has_ended_is_no_error(tmp_path, monkeypatch, caplog):
    has_ended, run = anyio.Event(), Blobs.run

    async def end_early(self, *, task_status):
        async with anyio.create_task_group() as tasks:
            await tasks.start(run, self)
            tasks.cancel_scope.cancel()
        task_status.started()
        has_ended.set()
        await anyio.sleep_forever()

    monkeypatch.setattr(Blobs, "run", end_early)
    async with request_after(has_ended, tmp_path) as (_, stream):
        connection = stream.connection
        while connection.backlog(stream.id) and not connection.is_closed:  # noqa: ASYNC110 - a getter hears no ACK
            await anyio.sleep(0.01)
    assert not [record for record in caplog.records if record.levelname == "ERROR"]
