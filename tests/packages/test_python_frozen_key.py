"""Which program gets the storage key of a frozen application, and with which arguments."""

import os
import shlex
import signal
import sys
from pathlib import Path
from threading import Event

import anyio
import pytest
from kukuri_client import Kukuri, Sidecar, SidecarExit, aio

from peers import stand_ins
from peers.sidecar import LOOPBACK, command

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="the programs are shell scripts")

KEY = "5a" * 32
BUNDLED = "bundle/sidecar/kukuri-sidecar"


def program(root: Path, name: str, line: list[str]) -> Path:
    """Write a script that notes its start and becomes the sidecar."""
    path = root / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\necho {name} >> '{root}/starts'\nexec {shlex.join(line)} \"$@\"\n")
    path.chmod(0o755)
    return path


def starts(root: Path) -> list[str]:
    return (root / "starts").read_text().split()


def opened(root: Path, **options) -> str:
    Kukuri.open("garden", data_dir=root / "profile", config=LOOPBACK, **options).close()
    return starts(root)[-1]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def root(tmp_path, monkeypatch):
    with stand_ins.quick_command() as line:
        for name in (BUNDLED, "chosen", "resources/sidecar/kukuri-sidecar"):
            program(tmp_path, name, line)
        monkeypatch.setenv("KUKURI_SIDECAR_BIN", str(program(tmp_path, "named", line)))
        monkeypatch.setattr(sys, "frozen", True, raising=False)
        monkeypatch.setattr(sys, "_MEIPASS", str(tmp_path / "bundle"), raising=False)
        yield tmp_path


@pytest.fixture
def args(tmp_path):
    path = tmp_path / "our defaults.json"
    path.write_text('{"max_peers": 7}')
    return ["--config", path]


def test_the_bundled_program_gets_the_key_at_the_start_after_a_crash_and_to_restore(root, args, caplog):
    down = Event()
    options = {"config": LOOPBACK, "storage_key": KEY, "first_pause_s": 0.01, "args": args}
    with Kukuri.open("garden", data_dir=root / "own", on_down=lambda *_: down.set(), **options) as node:
        os.kill(node.sidecar.pid, signal.SIGINT if os.name == "posix" else signal.SIGTERM)
        assert down.wait(60)
        assert node.call("config.get")["config"]["max_peers"] == 7
        node.backup(root / "backup", password="thorn")
    Kukuri.restore(root / "backup", data_dir=root / "restored", password="thorn", storage_key=KEY, args=args)
    assert starts(root) == [BUNDLED] * 3
    assert caplog.text.count("KUKURI_SIDECAR_BIN is ignored") == 2


@pytest.mark.anyio
async def test_so_it_does_with_the_async_client(root, args):
    down = anyio.Event()
    options = {"config": LOOPBACK, "storage_key": KEY, "first_pause_s": 0.01, "args": args}
    async with aio.Kukuri.open(
        "garden", data_dir=root / "own", on_down=lambda *_: down.set(), **options
    ) as node:
        os.kill(node.sidecar.pid, signal.SIGINT if os.name == "posix" else signal.SIGTERM)
        await down.wait()
        assert (await node.call("config.get"))["config"]["max_peers"] == 7
        await node.backup(root / "backup", password="thorn")
    await aio.Kukuri.restore(root / "backup", data_dir=root / "restored", password="thorn", storage_key=KEY)
    assert starts(root) == [BUNDLED] * 3


@pytest.mark.anyio
async def test_args_follow_a_given_command_also_to_restore(tmp_path):
    options = {"data_dir": tmp_path / "restored", "command": command(), "args": ["--no-such-flag"]}
    lines = []
    with pytest.raises(SidecarExit):
        Kukuri.restore(tmp_path / "backup", log=lines.append, **options)
    assert "--no-such-flag" in "".join(lines)
    lines.clear()
    with pytest.raises(SidecarExit):
        await aio.Kukuri.restore(tmp_path / "backup", log=lines.append, **options)
    assert "--no-such-flag" in "".join(lines)


@pytest.mark.anyio
async def test_args_in_one_string_are_refused_before_anything_starts(root):
    options = {"data_dir": root / "own", "config": LOOPBACK, "args": "--config defaults.json"}
    with pytest.raises(TypeError, match="args takes a list"):
        Kukuri.open("garden", **options)
    with pytest.raises(TypeError, match="args takes a list"):
        async with aio.Kukuri.open("garden", **options):
            pass
    assert not (root / "starts").exists()


@pytest.mark.long
def test_the_variable_wins_without_a_key_a_bundled_program_or_freezing(root, monkeypatch):
    assert opened(root) == "named"
    assert opened(root, storage_key=KEY, command=root / "chosen") == "chosen"
    monkeypatch.setattr(sys, "_MEIPASS", str(root))
    assert opened(root, storage_key=KEY) == "named"
    monkeypatch.setattr(sys, "executable", str(root / "bundle/app"))
    monkeypatch.delattr(sys, "frozen")
    assert opened(root, storage_key=KEY) == "named"


def test_only_py2app_may_name_the_resources_in_a_variable(root, monkeypatch):
    monkeypatch.setenv("RESOURCEPATH", str(root / "resources"))
    monkeypatch.delattr(sys, "_MEIPASS")
    monkeypatch.setattr(sys, "executable", str(root / "bundle/app"))
    assert opened(root, storage_key=KEY) == BUNDLED
    monkeypatch.setattr(sys, "frozen", "macosx_app")
    assert opened(root, storage_key=KEY).startswith("resources/")


@pytest.mark.anyio
async def test_the_low_level_clients_send_no_key_to_a_program_that_the_variable_has_chosen(
    root, args, monkeypatch
):
    params = {"api_version": 1, "data_dir": str(root / "own"), "config": LOOPBACK, "storage_key_hex": KEY}
    with Sidecar(args=args) as sidecar, pytest.raises(PermissionError, match="unset KUKURI_SIDECAR_BIN"):
        sidecar.call("initialize", **params)
    async with aio.Sidecar(args=args) as sidecar:
        with pytest.raises(PermissionError, match="unset KUKURI_SIDECAR_BIN"):
            await sidecar.call("initialize", **params)
    assert not (root / "own").exists()
    monkeypatch.delenv("KUKURI_SIDECAR_BIN")
    with Sidecar() as sidecar:
        assert sidecar.call("initialize", **params)["endpoint_id"]
