"""Caches, and disks that fail, with a node in this process and a real provider."""

import ctypes
import errno
import json
import os
import shutil
import sys
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import anyio
import pytest
from anyio import to_thread

from kits.blob_kit import content, false_provider, hash_of
from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.startup import NodeOptions
from kukuri_sidecar.errors import DiskFull, LimitReached, Refused
from kukuri_sidecar.node.config.file import ConfigFile
from kukuri_sidecar.node.peers.side_dials import SideDials
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs import store as store_module
from kukuri_sidecar.rooms.blobs import web_mark
from kukuri_sidecar.rooms.blobs.constants import DAY_MS, KEPT_DAYS
from kukuri_sidecar.rooms.blobs.directory import Directory
from kukuri_sidecar.rooms.blobs.files import require_space
from kukuri_sidecar.rooms.blobs.records import EVERYBODY, MAX_PATHS, Held, HostFile, Pin, Use
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.rooms.blobs.streams import Channel
from kukuri_sidecar.rooms.blobs.wanted import Wanted
from kukuri_sidecar.wire import access
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import BlobHash, TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_topic import TopicKeys
from kukuri_sidecar.wire.ticket import parse_peer
from node.config.test_live import LOOPBACK

pytestmark = pytest.mark.anyio

DATA = content(50_000)
HASH = BlobHash(content_hash(DATA))
ROOM, OTHER_ROOM = TopicId(b"r" * 32), TopicId(b"o" * 32)


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
async def world(tmp_path):
    """A node whose store has room for ``DATA`` once, and ``get``, which fetches that."""
    config = {**LOOPBACK, "limits": {"blob_store_bytes": 60_000}}
    options = NodeOptions(
        data_dir=tmp_path / "profile", bundle=ConfigFile("app.json", json.dumps(config).encode())
    )
    events, available = [], []
    node = await Node.open(options, events.append)
    node.blobs.on_available.connect(lambda *told: available.append(told))
    async with anyio.create_task_group() as tasks, false_provider(DATA, None) as (provider, _):
        await tasks.start(node.run)
        for topic_id in (ROOM, OTHER_ROOM):
            await node.topics.join(JoinRequest(topic_id, None, (), None, None))

        async def get(topic_id=None, target=None, **more):
            wanted = Wanted(
                hash=HASH,
                ticket_peer=parse_peer(provider),
                peers=(),
                topic_id=topic_id,
                target=target,
                overwrite=False,
                max_bytes=len(DATA),
                timeout_s=30,
                request_id=None,
                **more,
            )
            return await node.blobs.transfers.get(wanted)

        transfers = node.blobs.transfers
        yield SimpleNamespace(
            get=get, transfers=transfers, store=transfers.store, events=events, available=available
        )
        tasks.cancel_scope.cancel()


async def test_a_cache_is_outside_the_limits_and_silent(world, monkeypatch):
    await world.transfers.add(bytes(59_000), None, None)
    monkeypatch.setattr(store_module, "MAX_BLOBS", 1)
    before, world.events[:] = world.transfers.usage()[:2], []
    for room in (ROOM, OTHER_ROOM):
        path = (await world.get(room, is_cache=True)).path
    assert world.transfers.usage()[:2] == before
    assert world.available == [(ROOM, HASH), (OTHER_ROOM, HASH)]
    assert not [event for event in world.events if "Blob" in type(event).__name__]
    with pytest.raises(LimitReached):
        await world.get(ROOM)
    assert await world.transfers.unpin(HASH, ROOM, PinKind.CACHED)
    assert ([*world.store.in_topic(ROOM)], path.read_bytes()) == ([], DATA)
    assert await world.transfers.unpin(HASH, OTHER_ROOM, PinKind.CACHED)
    assert not path.exists()


@pytest.mark.parametrize("by", ["get", "get to a path", "add"])
async def test_what_the_host_has_asked_for_is_no_cache_any_more(world, tmp_path, by):
    await world.get(ROOM, is_cache=True)
    if by == "add":
        await world.transfers.add(DATA, ROOM, None)
    else:
        assert (await world.get(ROOM, None if by == "get" else tmp_path / "a")).received_bytes == 0
    await world.get(ROOM, is_cache=True)
    await world.transfers.unpin(HASH, ROOM, PinKind.CACHED)
    reopened = Store(tmp_path / "profile" / "blobs", lambda: 0)
    reopened.load()
    assert reopened.has_data(HASH)
    assert (reopened.count, reopened.used_bytes) == world.transfers.usage()[:2] == (1, 50_192)


async def test_a_cache_that_the_quota_cannot_take_is_served_from_the_hosts_file(world, tmp_path):
    await world.transfers.add(bytes(20_000), None, None)
    cached = await world.get(ROOM, is_cache=True)
    assert (await world.get(ROOM, tmp_path / "a")).is_served
    assert (world.store.held[HASH].path, cached.path.exists()) == (str(tmp_path / "a"), False)


@pytest.mark.parametrize(("free", "fits"), [(0, True), (50_191, False), (50_192, True), (50_193, True)])
async def test_a_file_that_the_disk_cannot_take_is_refused_before_writing(
    world, tmp_path, monkeypatch, free, fits
):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free))
    if fits:
        await world.get(target=tmp_path / "a")
        return
    (tmp_path / "mine").write_bytes(DATA)
    for refused in (
        world.get(target=tmp_path / "a"),
        world.get(),
        world.transfers.add(tmp_path / "mine", None, None, copy=True),
    ):
        with pytest.raises(DiskFull):
            await refused
    assert (
        sorted(path.name for path in tmp_path.rglob("*") if path.suffix in (".part", ".new", ".data")) == []
    )


async def test_a_close_that_overtakes_the_end_of_the_dial_is_a_refusal(world, monkeypatch):
    """The close of a Rust provider with an allow-list can be read in the same pass as the handshake's end."""
    dial = SideDials.open

    async def dial_and_close(*arguments, **options):
        connection = await dial(*arguments, **options)
        connection.close(1, "not allowed")
        while isinstance(connection.user, Channel):  # noqa: ASYNC110 - nothing signals it
            await anyio.sleep(0.01)
        return connection

    monkeypatch.setattr(SideDials, "open", dial_and_close)
    with pytest.raises(Refused):
        await world.get()


def failing(number):
    def fail(*_arguments, **_options):
        raise OSError(number, os.strerror(number))

    return fail


async def test_a_profile_on_another_disk_without_modes_takes_the_tree(world, tmp_path, monkeypatch):
    replace = Path.replace
    monkeypatch.setattr(
        Path, "replace", lambda a, b: (replace if a.parent == b.parent else failing(errno.EXDEV))(a, b)
    )
    monkeypatch.setattr(os, "rename", failing(errno.EXDEV))
    monkeypatch.setattr(os, "chmod", failing(errno.EPERM))
    assert (await world.get(target=tmp_path / "a")).is_served
    assert world.store.has_tree(HASH)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a", "profile"]


async def test_a_full_profile_does_not_fail_a_download_to_another_disk(world, tmp_path, monkeypatch):
    monkeypatch.setattr(Directory, "file", failing(errno.ENOSPC))
    assert not (await world.get(target=tmp_path / "a")).is_served
    assert hash_of(tmp_path / "a") == HASH.hex()
    assert (world.store.held, world.store.unfinished) == ({}, {})
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a", "profile"]


@pytest.mark.skipif(sys.platform != "linux", reason="tests/e2e/test_blob_sources.py reads the real mark")
async def test_the_marks_of_other_systems_are_set_before_the_file_has_its_name(world, tmp_path, monkeypatch):
    calls, system = [], SimpleNamespace(platform="darwin")
    monkeypatch.setattr(web_mark, "sys", system)
    monkeypatch.setattr(ctypes, "CDLL", lambda _: SimpleNamespace(setxattr=lambda *call: calls.append(call)))
    await world.get(target=tmp_path / "a")
    ((path, name, value, size, *_),) = calls
    assert (path[-5:], name, value[:5], size.value) == (
        b".part",
        b"com.apple.quarantine",
        b"0081;",
        len(value),
    )
    system.platform = "win32"
    for name, flags in (("b", web_mark.FILE_NAMED_STREAMS), ("c", 0)):
        kernel = SimpleNamespace(
            GetVolumePathNameW=lambda *_: 1,
            GetVolumeInformationW=lambda *call, flags=flags: setattr(call[5]._obj, "value", flags),
        )
        monkeypatch.setattr(ctypes, "CDLL", lambda _, kernel=kernel: kernel)
        assert (await world.get(target=tmp_path / name)).is_mark_lost == (not flags)
    (stream,) = tmp_path.glob("*:Zone.Identifier")
    assert stream.name.startswith("b.")
    assert stream.read_bytes() == b"[ZoneTransfer]\r\nZoneId=3\r\n"
    monkeypatch.setattr(web_mark, "_has_streams", lambda _: True)
    monkeypatch.setattr(web_mark, "ZONE_STREAM", ":" + "too long" * 40)
    assert (await world.get(target=tmp_path / "d")).is_mark_lost


async def test_a_copy_needs_no_links_and_never_fails_the_call(world, monkeypatch):
    monkeypatch.setattr("os.link", failing(errno.EPERM))
    alias = (await world.get(extension="png")).path
    assert (alias.suffix, alias.stat().st_nlink) == (".png", 1)
    alias.chmod(0o600)
    alias.write_bytes(b"edited")
    assert (await world.get(extension="png")).path.read_bytes() == DATA
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=1))
    assert (await world.get(extension="gif")).path.suffix == ".data"
    await world.transfers.remove(HASH)
    assert [path.name for path in alias.parents[1].iterdir()] == ["partials.json"]


async def trashed(world):
    await world.get(ROOM)
    world.store.set_trash(HASH, ROOM.hex(), PinKind.HOSTS, True)
    world.store.is_left = ROOM.hex().__eq__


@pytest.mark.parametrize("over", [-1, 0, 1])
@pytest.mark.parametrize("step_days", [1, 4_000])
async def test_the_trash_of_a_room_that_was_left_lasts_its_days(world, over, step_days):
    await trashed(world)
    for day in range(KEPT_DAYS + over + 1):
        for hour in (0, 1):
            world.store.age_left_trash(day * step_days * DAY_MS + hour * 3_600_000)
    assert world.store.has(HASH) == (over < 0)


async def test_the_trash_of_a_room_that_is_not_left_is_for_that_room_to_free(world):
    await world.get(ROOM)
    world.store.set_trash(HASH, ROOM.hex(), PinKind.HOSTS, True)
    with pytest.raises(LimitReached):
        await world.transfers.add(bytes(20_000), None, None)


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_the_trash_gives_way_on_a_full_disk_only_if_that_is_enough(world, tmp_path, monkeypatch, over):
    await trashed(world)
    taken = world.store.used_bytes
    monkeypatch.setattr(
        shutil, "disk_usage", lambda _: SimpleNamespace(free=1 + taken - world.store.used_bytes)
    )
    fill = partial(to_thread.run_sync, require_space, tmp_path, 1 + taken + over)
    with pytest.raises(DiskFull) if over > 0 else nullcontext():
        await world.transfers.thread.with_disk_space(fill)
    assert world.store.has(HASH) == (over > 0)


@pytest.mark.parametrize("count", [MAX_PATHS - 1, MAX_PATHS, MAX_PATHS + 1])
def test_a_blob_remembers_its_latest_files(count):
    held = Held(1, 0, None, (EVERYBODY,))
    for number in [0, *range(count)]:
        held = held.with_file(HostFile(str(number), 0, 0))
    assert [file.path for file in held.files] == [str(number) for number in range(count)][::-1][:MAX_PATHS]


def test_leaving_a_private_topic_never_makes_its_blob_public():
    held = Held(1, 0, None, ("private",), (Pin("private", PinKind.FETCHED),)).with_use(
        Use("a public topic", "private")
    )
    assert held.without(lambda pin: pin.is_in("private")).audiences == ("private",)


@pytest.mark.parametrize("count", [2, 3, 4])
def test_a_private_topic_remembers_so_many_authors(monkeypatch, count):
    monkeypatch.setattr(access, "MAX_WRITERS", 3)
    keys = TopicKeys(bytes(32))
    topic, authors = access.access_to(keys.topic_id, keys), [SecretKey(os.urandom(32)) for _ in range(count)]
    for author in authors:
        assert topic.admit(parse_envelope(topic.seal(author, b"", lambda _: 0, ts_ms=1, session=1, seq=1)))
    assert [*topic.writers] == [author.endpoint_id for author in authors][-3:]
