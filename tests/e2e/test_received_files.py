"""What a download does to the files at its target, how it names them, and how it names those that fail."""

import os
import stat
import sys
from pathlib import Path

import pytest

from e2e.hosts import close_stdin, nodes, refused
from kits.blob_kit import content
from kits.folder_kit import blobs_of, collection_provider, read_folder, write_folder
from kits.room_secrets import KEY_HEX
from peers.sidecar import command, named, node, sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.long]
linux = pytest.mark.skipif(sys.platform != "linux", reason="needs modes, and any character in a name")

FILES = {"a": b"first", "e/b": content(40_000), "e/c": content(600_000), "z": b""}


async def send(author, reader, source, target, **more):
    ticket = (await author.call("blob.add", path=named(source), **more))["ticket"]
    return await reader.call("blob.get", ticket=ticket, path=named(target), overwrite=True)


@linux
async def test_a_replaced_file_keeps_its_mode(tmp_path):
    source, target = write_folder(tmp_path / "d", FILES), tmp_path / "b"
    modes = {"a": 0o600, "e/b": 0o755, "e/c": 0o444, "z": 0o4750, "fetched": 0o600, "copied": 0o755}
    for name, mode in modes.items():
        (write_folder(target, {name: b"old"}) / name).chmod(mode)
    async with nodes(2) as (author, reader):
        await send(author, reader, source, target)
        for name in ("fetched", "copied"):
            await send(author, reader, source / "a", target / name)
    assert read_folder(target) == FILES | {"fetched": b"first", "copied": b"first"}
    assert {name: stat.S_IMODE((target / name).stat().st_mode) for name in modes} == modes | {"z": 0o750}


@linux
async def test_an_icon_is_skipped_and_a_file_that_fails_is_named(tmp_path):
    source = write_folder(tmp_path / "d", FILES | {"Icon\r": b"", "e/._Icon\r": b"fork"})
    as_user = [] if os.geteuid() else ["setpriv", "--bounding-set=-dac_override,-dac_read_search"]
    async with sidecar(line=[*as_user, *command()]) as author, node() as reader:
        await author.initialize()
        for name in ("a", "e", "e/c"):
            (source / name).chmod(0)
            assert (await refused(author, "file_error", "blob.add", path=str(source)))["name"] == f"d/{name}"
            (source / name).chmod(0o700)
        for name in ("e/c", "e/b", "a"):
            added = await author.call("blob.add", path=str(source))
            assert (added["files"], added["skipped"]) == (len(FILES), 2)
            (source / name).write_text(name)
            details = await refused(reader, "source_changed", "blob.get", ticket=added["ticket"])
            assert details["name"] == f"d/{name}"


async def test_equal_files_are_neither_fetched_nor_touched_but_served(tmp_path):
    files, target = FILES | {"film": os.urandom(10_000_000)}, tmp_path / "b"
    source = write_folder(tmp_path / "d", files)
    async with nodes(3) as (author, reader, third):
        await send(author, reader, source, target)
        before = (target / "film").stat()
        write_folder(source, files := files | {"a": b"again"})
        got, after = await send(author, reader, source, target), (target / "film").stat()
        assert (got["received_bytes"], read_folder(target)) == (5, files)
        assert (after.st_ino, after.st_mtime_ns) == (before.st_ino, before.st_mtime_ns)
        passed = await third.call("blob.get", hash=got["hash"], collection=True, peers=[reader.address])
        assert read_folder(Path(passed["path"])) == files
        assert (await send(author, reader, source / "a", target / "a", collection=True))[
            "received_bytes"
        ] == 0
    assert not list(tmp_path.rglob("*.part"))


async def test_an_equal_file_is_not_trusted_once_it_changes_or_if_it_is_private(tmp_path):
    target, blobs = write_folder(tmp_path / "b", {"a": b"1"}), blobs_of([("d/a", b"1"), ("d/b", b"2")])
    into = {"path": str(target), "overwrite": True}

    def edit(index, edges, answer):
        if (index, edges) == (3, (0,)):
            (target / "a").write_text("edited")
        return answer

    async with node() as reader:
        async with collection_provider(blobs, edit) as (get, _):
            assert (await refused(reader, "file_error", "blob.get", **get, **into))["name"] == "d/a"
        topic = (await reader.call("topic.join", key_hex=KEY_HEX))["topic_id"]
        async with collection_provider(blobs) as (get, _):
            await reader.call("blob.get", **get, **into)
            for private, fetched in ((target / "a", 1), (target, 2)):
                await reader.call("blob.remove", hash=get["hash"])
                await reader.call("blob.add", path=str(private), topic_id=topic, copy=False)
                assert (await reader.call("blob.get", **get, **into))["received_bytes"] == fetched


async def test_long_paths_work_and_are_shown_as_given(tmp_path):
    deep = "/".join(["深" * 60] * 5)
    source, target = write_folder(tmp_path / "d", {deep: b"deep"}), tmp_path / "b"
    async with nodes(2) as (author, reader):
        for one, path in ((source, target), (source / deep, target / f"{deep}2")):
            assert (await send(author, reader, one, path))["path"] == named(path)
            assert named(path) in [row["path"] for row in (await reader.call("blob.list"))["blobs"]]
    assert read_folder(target) == {deep: b"deep", f"{deep}2": b"deep"}


async def test_a_copy_has_a_safe_extension_and_goes_with_its_blob(tmp_path):
    async def stored(host, extension):
        added = await host.call("blob.add", data_b64="AAAA")
        return Path((await host.call("blob.get", hash=added["hash"], extension=extension))["path"])

    async with node(data_dir=str(tmp_path)) as host:
        alias = await stored(host, ".JPG")
        for unsafe in ("html", "svg", "exe", "jpg.bat", "jpg/../a", ""):
            data = await stored(host, unsafe)
            assert (alias.suffix, data.suffix, alias.samefile(data)) == (".jpg", ".data", False)
        await host.call("blob.remove", hash=alias.stem)
        assert not alias.parent.exists()
        await stored(host, "jpg")
    (alias.parent / "mine.jpg").touch()
    for path in (tmp_path / "blobs").glob(f"{alias.stem}.*"):  # The copy is left without its blob.
        path.unlink()
    async with node(data_dir=str(tmp_path)) as host, node() as ephemeral:
        await host.call("blob.list")
        assert [*read_folder(alias.parent)] == ["mine.jpg"]
        alias = await stored(ephemeral, "pdf")
        await close_stdin(ephemeral)
        assert not alias.parents[1].exists()
