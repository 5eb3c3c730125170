"""`initialize` judges the calls of `unanswered` as their own methods do."""

import json
import os
import socket
from contextlib import suppress

import pytest

from kits.named_rows import table
from peers.sidecar import LOOPBACK, RpcError, sidecar

pytestmark = pytest.mark.anyio

LOCKED = {"KUKURI_SIDECAR_PERSIST_PEERS": "true"}
TAKEN = "the address of another socket"


@pytest.fixture
def anyio_backend():
    return "asyncio"


def change(patch=None, **params):
    """Return a call with a valid part, which shows if a refused call is applied in part."""
    return "config.set", {"patch": {"max_peers": 7, **(patch or {})}, **params}


@table(
    "calls, applied",
    {
        "valid": ([change()], [True]),
        "a null for an option": ([change(persist=None)], [True]),
        "a dry run": ([change(dry_run=True)], [False]),
        "a wrong value": ([change({"enable_dht": "no"})], [False]),
        "an unknown field": ([change({"misspelt": None})], [False]),
        "a locked field": ([change({"persist_peers": False})], [False]),
        "a locked field with its value": ([change({"persist_peers": True})], [True]),
        "a wrong option": ([change(persist="yes")], [False]),
        "params that are no object": ([("config.set", [change()[1]])], [False]),
        "half an emoji": ([change({"relay": {"token": "\ud83c"}})], [False]),
        "an edited mask": ([change({"relay": {"token": "***x"}}, masked=True)], [False]),
        "a mask that is written back": (
            [change({"relay": {"token": "hush"}}), change({"relay": {"token": "***"}}, masked=True)],
            [True, True],
        ),
        "a free address": ([change({"net": {"bind_v4": "127.0.0.2:0"}})], [True]),
        "a taken address": ([change({"net": {"bind_v4": TAKEN}})], [False]),
        "the switch": ([("node.set_offline", {"offline": True})], [True]),
        "the switch with a wrong option": ([("node.set_offline", {"offline": True, "now": 1})], [False]),
        "the later of two that conflict": (
            [change({"connect": {"backoff_max_ms": 3000}}), change({"connect": {"backoff_min_ms": 9000}})],
            [True, False],
        ),
        "a valid one after a wrong one": ([change({"offline": 1}), change({"max_peers": 9})], [False, True]),
    },
)
async def test_a_start_ends_with_the_settings_that_the_calls_would_have_made(calls, applied):
    start = {"api_version": 1, "ephemeral": True, "config": LOOPBACK}
    with socket.socket(type=socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        calls = json.loads(json.dumps(calls).replace(TAKEN, f"127.0.0.1:{other.getsockname()[1]}"))
        unanswered = [{"method": method, "params_json": json.dumps(params)} for method, params in calls]
        async with sidecar(env=LOCKED) as restarted, sidecar(env=LOCKED) as running:
            assert (await restarted.call("initialize", **start, unanswered=unanswered))["applied"] == applied
            assert (await running.call("initialize", **start))["applied"] == []
            for method, params in calls:
                with suppress(RpcError):
                    await running.call(method, **params if isinstance(params, dict) else {})
            assert await restarted.call("config.get") == await running.call("config.get")


def without_room_beside(folder):
    """Return a file whose path is so long that not even root can put a temporary one beside it."""
    most = os.pathconf(folder, "PC_PATH_MAX") - len("/c") - 1
    while (left := most - len(bytes(folder))) > 1:
        folder /= "d" * min(200, left - 1)
    folder.mkdir(parents=True)
    return folder / "c"


@table("can_save", {"it is saved": True, "it cannot be saved": False})
async def test_a_call_with_persist_applies_only_if_it_is_saved(can_save, tmp_path):
    file = tmp_path / "config.json"
    if not can_save:
        file.symlink_to(without_room_beside(tmp_path.resolve()))
    file.write_text("{}")
    method, params = change(persist=True)
    unanswered = [{"method": method, "params_json": json.dumps(params)}]
    async with sidecar() as host:
        start = {"api_version": 1, "data_dir": str(tmp_path), "config": LOOPBACK}
        assert (await host.call("initialize", **start, unanswered=unanswered))["applied"] == [can_save]
        assert ((await host.call("config.get"))["config"]["max_peers"] == 7) is can_save
    assert json.loads(file.read_bytes()) == ({"max_peers": 7} if can_save else {})
