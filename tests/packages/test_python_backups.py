"""Both Python clients refuse a backup without a password, and a join with a removed key."""

import os

import pytest
from kukuri_client import Kukuri, RpcError, TestNetwork, aio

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
