"""Receipts for files that a viewer holds open on Windows, which then refuses to open them for writing."""

import errno
import os
from asyncio import sleep
from pathlib import Path
from types import SimpleNamespace

import pytest

from kits.named_rows import table
from kukuri_sidecar.node.storage import durable
from sim.family import founder
from sim.leavers import restart
from sim.safe_files import add, announce, away, back, is_sent, keeper_of, limit, member
from sim.town.power import Power
from sim.town.town import in_town


@pytest.fixture
def viewed(monkeypatch):
    """The files that are open in a viewer."""
    files, real = set(), Path.open

    def open_unless_viewed(path, mode="r", *others, **options):
        if path in files and mode != "rb":
            raise PermissionError(errno.EACCES, "Permission denied")
        return real(path, mode, *others, **options)

    monkeypatch.setattr(durable, "sys", SimpleNamespace(platform="win32"))
    monkeypatch.setattr(Path, "open", open_unless_viewed)
    return files


async def pair(town):
    ada = await founder(town)
    await limit(ben := await member(town, ada), spare_bytes=0)
    return ada, ben


def is_flushed(power, path):
    status = path.stat()
    return power._stamps.get(status.st_ino) == (status.st_size, status.st_mtime_ns)


@pytest.mark.parametrize(
    "way", ["path", "small", "store", "second path", "folder", "keeper to path", "keeper to store"]
)
@in_town
async def test_a_download_that_is_open_in_a_viewer_is_on_the_disk_and_gets_a_receipt(town, viewed, way):
    with Power() as power:
        ada, ben = await pair(town)
        file, target = await add(ada, 100 if way == "small" else 30_000), town.new_folder() / "saved"
        if way == "folder":
            ((album := town.new_folder()) / "rose").write_bytes(b"a rose")
            (album / "fern").write_bytes(b"a fern")
            file = await ada.call("blob.add", path=str(album))
        if "keeper" in way:
            keeper = await keeper_of(town, ada)
            await announce(ada, file)
            assert await is_sent(ada)
            await away(ada)
        if way == "second path":
            await ben.call("blob.get", ticket=file["ticket"], path=str(target.with_name("first")))
        got = await ben.call("blob.get", ticket=file["ticket"], path=None if "store" in way else str(target))
        viewed.add(opened := target / "rose" if way == "folder" else Path(got["path"]))
        await restart(ben)
        if "keeper" in way:
            await away(keeper)
            await back(ada)
            assert (await ada.call("topic.leave", dry_run=True))["reasons"] == ["last_admin"]
        else:
            await announce(ada, file)
            assert await is_sent(ada, 20)
        assert is_flushed(power, opened)


@table(
    "kind, cause",
    {
        "the host has added it": ("file", "added"),
        "it was saved again": ("file", "saved"),
        "it was there before, and open": ("file", "equal"),
        "a file of a folder was saved again": ("folder", "saved"),
        "a file of a folder was there before, and open": ("folder", "equal"),
    },
)
@in_town
async def test_an_open_file_that_may_not_be_on_the_disk_gets_none_until_it_is_closed(
    town, viewed, kind, cause
):
    ada, ben = await pair(town)
    source, target = (town.new_folder() / "album" for _ in range(2))
    for top in (source, *[target] * (cause != "saved")):
        top.mkdir()
        for name in ("rose", "fern"):
            (top / name).write_bytes(name.encode())
    rose, below = target / "rose", "rose" if kind == "file" else ""
    file = await ada.call("blob.add", path=str(source / below))
    if cause == "saved":
        (target / below).parent.mkdir(exist_ok=True)
    else:
        viewed.add(rose)
    if cause == "added" or (kind, cause) == ("file", "equal"):
        await ben.call("blob.add", path=str(rose), copy=False)
    if cause != "added":
        await ben.call("blob.get", ticket=file["ticket"], path=str(target / below), overwrite=True)
    if cause == "saved":
        save_again(rose)
        viewed.add(rose)
    await announce(ada, file)
    assert not await is_sent(ada, 20)
    viewed.clear()
    await sleep(15)
    assert await is_sent(ada)


def save_again(path):
    later_ns = path.stat().st_mtime_ns + 10**9
    path.write_bytes(path.read_bytes())
    os.utime(path, ns=(later_ns, later_ns))
