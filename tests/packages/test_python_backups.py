"""Both Python clients refuse a backup without a password, and a join with a removed key."""

import os
from contextlib import AsyncExitStack
from inspect import isawaitable

import pytest
from kukuri_client import Kukuri, RpcError, TestNetwork, aio

from e2e.hosts import until
from kits.listeners import heard
from peers.sidecar import DEADLINE_S, ROOT, command

pytestmark = pytest.mark.anyio

PROGRAM = {"command": command(), "env": {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}}


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture(scope="module")
def options():
    with TestNetwork(**PROGRAM) as network:
        yield {"app": "garden", "network": network, **PROGRAM}


def fails(kind):
    return pytest.raises(RpcError, check=lambda error: error.kind == kind)


async def test_an_unset_variable_writes_no_backup(options, tmp_path):
    with Kukuri.open(data_dir=tmp_path / "me", **options) as node:
        for password in (os.environ.get("UNSET"), ""):
            with fails("invalid_params"):
                node.backup(tmp_path / "plain", password=password)
        assert os.listdir(tmp_path) == ["me"]
        node.backup(tmp_path / "plain", password="", unencrypted=True)
    async with aio.Kukuri.open(data_dir=tmp_path / "me", **options) as node:
        with fails("invalid_params"):
            await node.backup(tmp_path / "second")
        await node.backup(tmp_path / "second", unencrypted=True)
        await node.backup(tmp_path / "locked", password="thorn", unencrypted=True)
    shown = [b"secret_key_hex" in (tmp_path / name).read_bytes() for name in ("plain", "second", "locked")]
    assert shown == [True, True, False]


async def test_a_removed_key_joins_only_with_same_device(options, tmp_path):
    with Kukuri.open(**options) as ada:
        room = ada.create("allotment")
        with Kukuri.open(data_dir=tmp_path / "old", **options) as laptop:
            (theirs := laptop.join(room.invite())).admitted()
            standings = heard(theirs, "standing")
            room.remove(laptop.id)
            while standings.get(timeout=DEADLINE_S) != "removed":
                pass
            laptop.backup(tmp_path / "backup", unencrypted=True)
        Kukuri.restore(tmp_path / "backup", data_dir=tmp_path / "new", **PROGRAM)
        with Kukuri.open(data_dir=tmp_path / "new", **options) as ben:
            with fails("device_key_shared"):
                ben.join(room.invite())
            ben.join(room.invite(), same_device=True).admitted()


@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
async def test_a_removed_key_follows_an_account_only_with_same_device(options, tmp_path, is_async):
    async def done(result):
        return await result if isawaitable(result) else result

    async def shows(status):
        async def is_so():
            return [one.status for one in (await done(ben.account.get())).rooms] == [status]

        await until(is_so, f"the status {status}")

    async with AsyncExitStack() as stack:
        ada = stack.enter_context(Kukuri.open(**options))
        phone = stack.enter_context(Kukuri.open(data_dir=tmp_path / "phone", **options))
        room = ada.create("allotment")
        with Kukuri.open(data_dir=tmp_path / "old", **options) as laptop:
            (theirs := laptop.join(room.invite())).admitted()
            standings = heard(theirs, "standing")
            room.remove(laptop.id)
            while standings.get(timeout=DEADLINE_S) != "removed":
                pass
            laptop.backup(tmp_path / "backup", unencrypted=True)
        Kukuri.restore(tmp_path / "backup", data_dir=tmp_path / "new", **PROGRAM)
        secret = phone.account.create()
        phone.join(room.invite()).admitted()
        if is_async:
            ben = await stack.enter_async_context(aio.Kukuri.open(data_dir=tmp_path / "new", **options))
        else:
            ben = stack.enter_context(Kukuri.open(data_dir=tmp_path / "new", **options))
        await done(ben.call("topic.leave", topic_id=room.id, discard=True))
        link = phone.account.link()
        with fails("device_key_shared"):
            await done(ben.account.join(link))
        await done(ben.account.join(link, same_device=True))
        await shows("offered")
        await done(ben.account.unlock(secret))
        with fails("device_key_shared"):
            await done(ben.account.add_room(room.id))
        await done(ben.account.add_room(room.id, same_device=True))
        await shows("in")
