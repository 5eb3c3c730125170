"""An update replaces the program's folder while the program runs."""

import os
import shutil
from pathlib import Path

import pytest

from peers.sidecar import ROOT, command, node, sidecar

pytestmark = pytest.mark.anyio

TOPIC = "07" * 32
WINE = ROOT / "tests/windows/kukuri-sidecar"


def move_away(folder):
    folder.rename(folder.with_name("old"))


def replace_each_file(folder):
    """Put files there that break whoever reads them, as those of another version may."""
    for file in folder.rglob("*"):
        if file.is_file():
            file.unlink()
            file.write_bytes(b"another version\n")


def replace_the_libraries_first(folder):
    replace_each_file(folder / "_internal")


def replace_sqlite_first(folder):
    for file in folder.glob("_internal/libsqlite3*"):
        file.unlink()
        file.write_bytes(b"another version\n")


def install(folder, temporary):
    """Copy the program under test to `folder`, and return the arguments that start that copy."""
    program = Path(*command(frozen=True))
    if program == WINE:
        shutil.copytree(ROOT / "dist/win-64/kukuri-sidecar", folder)
        return {"env": {"WINETEMP": f"Z:{temporary}", "PROGRAM_FOLDER": str(folder)}}
    shutil.copytree(program.parent, folder)
    return {"env": {"TMPDIR": str(temporary)}, "line": [str(folder / program.name)]}


async def use_what_loads_late(updated):
    async with node(frozen=True) as other:
        await updated.join(TOPIC, mode="signed", history={"hours": 1})
        await other.join(TOPIC, updated.address, mode="signed")
        await other.wait("topic.state", state="joined")
        await other.publish(TOPIC, b"still here?")
        assert await updated.wait_messages(TOPIC, 1) == [b"still here?"]
        assert len((await updated.call("topic.history", topic_id=TOPIC))["messages"]) == 1
        assert (await updated.call("diagnostics.run"))["results"]
        assert await updated.call("rpc.discover") == await other.call("rpc.discover")
    assert not [line for line in updated.log if "Traceback" in line]


@pytest.mark.long
@pytest.mark.parametrize(
    "update", [shutil.rmtree, move_away, replace_each_file, replace_the_libraries_first, replace_sqlite_first]
)
async def test_features_that_load_late_work_after_an_update(tmp_path, update):
    folder, temporary = tmp_path / "program", tmp_path / "tmp"
    temporary.mkdir()
    async with sidecar(**install(folder, temporary)) as updated:
        await updated.initialize()
        assert os.listdir(temporary) == []
        update(folder)
        await use_what_loads_late(updated)
    assert updated.process.returncode == 0
    assert not [line for line in updated.log if "Traceback" in line]
    assert os.listdir(temporary) == []


@pytest.mark.long
@pytest.mark.needs("mounts")
@pytest.mark.parametrize(
    "mount",
    [
        pytest.param('mount -t tmpfs -o noexec none "$TMPDIR"', id="noexec"),
        pytest.param('mount -t tmpfs -o size=64k none "$TMPDIR"', id="full"),
        pytest.param("true", id="cleaned"),
        pytest.param("mount -t tmpfs none /proc", id="cleaned, with a copy as on other systems"),
    ],
)
async def test_an_update_does_not_depend_on_the_temporary_folder(tmp_path, mount):
    if Path(*command(frozen=True)) == WINE:
        pytest.skip("Wine needs /proc and its own temporary folder")
    folder, temporary = tmp_path / "program", tmp_path / "tmp"
    temporary.mkdir()
    prefix = ["unshare", "-rm", "sh", "-c", f'{mount} && exec "$@"', "sh"]
    async with sidecar(prefix=prefix, **install(folder, temporary)) as updated:
        await updated.initialize()
        replace_each_file(folder)
        await updated.call("blob.list")
        for copy in temporary.iterdir():
            shutil.rmtree(copy)
        await use_what_loads_late(updated)
    assert updated.process.returncode == 0
    assert os.listdir(temporary) == []
