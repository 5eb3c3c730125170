"""Both Python clients seal a profile with `storage_key`, and show the key to nobody."""

import os
import signal
import traceback
from pathlib import Path

import anyio
import pytest
from kukuri_client import Kukuri, RpcError, Sidecar, TestNetwork, aio

from peers.sidecar import ROOT, command

ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
PROGRAM = {"command": command(), "env": ENV}
KEY, OTHER = "5a" * 32, "6b" * 32


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture(scope="module")
def options():
    with TestNetwork(**PROGRAM) as network:
        yield {"app": "garden", "network": network, **PROGRAM}


def kill(sidecar) -> None:
    os.kill(sidecar.pid, getattr(signal, "SIGKILL", signal.SIGTERM))


def is_locked():
    return pytest.raises(RpcError, check=lambda error: error.kind == "profile_locked")


@pytest.mark.anyio
@pytest.mark.parametrize("key", [None, "", b"", KEY[2:], KEY + "\n", KEY.encode()], ids=range(6))
async def test_an_empty_or_malformed_key_starts_nothing(key, tmp_path: Path) -> None:
    given = {"app": "garden", "storage_key": key, "command": tmp_path / "missing"}
    for client in (Kukuri, aio.Kukuri):
        with pytest.raises(ValueError, match="storage_key") as refused:
            await client.open(**given).__aenter__()
        assert KEY[:8] not in str(refused.value)
        with pytest.raises(ValueError, match="storage_key"):
            await client.restore("backup", **given)


@pytest.mark.anyio
async def test_open_and_restore_seal_the_profile(options, caplog, tmp_path: Path) -> None:
    backup, restore = tmp_path / "backup", {"password": "thorn", "storage_key": KEY, **PROGRAM}
    async with aio.Kukuri.open(**options, data_dir=tmp_path / "opened", storage_key=KEY) as node:
        await node.backup(backup, password="thorn")
    Kukuri.restore(backup, data_dir=tmp_path / "blocking", **restore)
    await aio.Kukuri.restore(backup, data_dir=tmp_path / "async", **restore)
    for name in ("opened", "blocking", "async"):
        with is_locked() as refused:
            Kukuri.open(**options, data_dir=tmp_path / name, storage_key=OTHER).close()
    # Crash reporters print the variables of each frame. The first two are this test and `open`.
    frames = traceback.TracebackException.from_exception(refused.value, capture_locals=True).stack[2:]
    assert OTHER not in str([frame.locals for frame in frames])
    (tmp_path / "async/groups.json.bak").write_text("{}")
    with Kukuri.open(**options, data_dir=tmp_path / "async", storage_key=KEY) as restored:
        assert restored.id == node.id
    assert "'groups.json.bak' may hold keys" in caplog.text


@pytest.mark.long
@pytest.mark.anyio
@pytest.mark.skipif(os.name == "nt", reason="it replaces the folder of an open profile")
async def test_a_restart_has_the_key_and_a_locked_profile_ends_the_rooms(options, tmp_path: Path) -> None:
    own, foreign = tmp_path / "own", tmp_path / "foreign"
    Kukuri.open(**options, data_dir=foreign, storage_key=OTHER).close()
    async with aio.Kukuri.open(**options, data_dir=own, storage_key=KEY) as node:
        room, is_back = await node.create("roses"), anyio.Event()
        room.on("rejoin", lambda _: is_back.set())
        kill(node.sidecar)
        await is_back.wait()
        messages = room.messages()
        kill(node.sidecar)
        own.rename(tmp_path / "aside")
        foreign.rename(own)
        with is_locked():
            await anext(messages)
        with is_locked():
            await node.call("ping")


@pytest.mark.long
def test_a_locked_profile_is_not_tried_again(options, tmp_path: Path) -> None:
    keys, pauses = [KEY, OTHER, KEY], []
    params = {"api_version": 1, "client": {"name": "garden"}, "config": options["network"].config}

    def prepare(sidecar: Sidecar) -> None:
        sidecar.call("initialize", **params, data_dir=str(tmp_path), storage_key_hex=keys.pop(0))

    with Sidecar.keep(
        prepare, **PROGRAM, first_pause_s=0.01, on_down=lambda _, pause: pauses.append(pause)
    ) as kept:
        events = kept.subscribe()
        kill(kept)
        with is_locked():
            list(events)
        with is_locked():
            kept.subscribe().get()
    assert (keys, pauses[1:]) == ([KEY], [float("inf")])


def test_the_sidecar_takes_a_key_in_upper_case_and_names_a_locked_folder(options, tmp_path: Path) -> None:
    backup, first, second = (str(tmp_path / name) for name in ("backup", "first", "second"))
    assert KEY.upper() != KEY
    with Sidecar(**PROGRAM) as sidecar:
        start = {"api_version": 1, "config": options["network"].config, "data_dir": first}
        sidecar.call("initialize", **start, storage_key_hex=KEY.upper())
        sidecar.call("profile.backup", path=backup, password="thorn")
        restore = {"path": backup, "password": "thorn", "data_dir": second}
        sidecar.call("profile.restore", **restore, storage_key_hex=KEY.upper())
    for folder in (first, second):
        with is_locked() as refused:
            Kukuri.open(**options, data_dir=folder)
        assert refused.value.details == {"reason": "missing", "data_dir": folder}
        assert folder not in str(refused.value)
        Kukuri.open(**options, data_dir=folder, storage_key=KEY).close()
