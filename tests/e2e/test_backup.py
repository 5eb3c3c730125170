"""Backups of running nodes, and what is left after every device has gone."""

import os
import shutil
from itertools import count

import anyio
import pytest

from e2e import groups
from e2e.kept_files import PICTURE, fetch, kept, share
from peers.sidecar import ROOT, RpcError, command, named, node, sidecar

pytestmark = pytest.mark.anyio

WRITES_PER_S = 200


async def terminal(*words, code=0):
    env = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
    ended = await anyio.run_process([*command(), *map(str, words)], input=b"\n", env=env, check=False)
    assert ended.returncode == code, ended.stderr
    return ended.stderr.decode()


async def refusal(host, method, **params):
    with pytest.raises(RpcError) as error:
        await host.call(method, **params)
    return error.value.kind


async def held(host, topic):
    found = set()
    for method, items, field, more, start in (
        ("state.list", "entries", "key", "next", "after"),
        ("topic.history", "messages", "message_id", "before", "before"),
    ):
        cursor = {}
        while cursor is not None:
            page = await host.call(method, topic_id=topic, **cursor)
            found.update(one[field] for one in page[items])
            cursor = {start: page[more]} if page[more] else None
    return found


@pytest.mark.long
async def test_a_group_outlives_all_its_devices(tmp_path):
    gone, answered, secret = tmp_path / "gone", set(), tmp_path / "secret"
    secret.write_text("roses\r\n", "utf-8-sig")
    (gone / "album").mkdir(parents=True)
    (gone / "album" / "rose").write_bytes(b"red")

    async def write(task_status):
        began = anyio.current_time()
        for number in count(0, 2):
            await anyio.sleep_until(began + number / WRITES_PER_S)
            await groups.put(ada, topic, **{str(number): b"x"})
            answered.update([str(number), (await groups.say(ada, topic, b"%d" % number))["message_id"]])
            if number == WRITES_PER_S:
                task_status.started()

    async with node(data_dir=named(gone / "ada")) as ada, node(data_dir=named(gone / "box")) as box:
        topic = await groups.create(ada)
        await groups.bring(ada, topic, box, "keeper", mirror={}, remember=True)
        async with node(data_dir=named(tmp_path / "eve")) as eve:  # A keeper cannot let her in later.
            await groups.bring(ada, topic, eve)
        file = await share(ada, topic, PICTURE)
        album = await ada.call("blob.add", topic_id=topic, path=named(gone / "album"), copy=True)
        assert await kept(ada, topic, file) == "kept"
        async with anyio.create_task_group() as tasks:
            await tasks.start(write)
            before = set(answered)
            await ada.call(
                "profile.backup", path=named(tmp_path / "ada.backup"), password="roses", files=True
            )
            await groups.synced(box, topic)
            said = await terminal(
                "backup", "--data-dir", gone / "box", "--unencrypted", tmp_path / "box.backup"
            )
            assert "private keys" in said
            tasks.cancel_scope.cancel()
    shutil.rmtree(gone)

    restore = ("restore", tmp_path / "ada.backup", "--data-dir", tmp_path / "ada")
    assert "--password-file" in await terminal(*restore, code=2)
    await terminal(*restore, "--password-file", secret)
    await terminal("restore", tmp_path / "box.backup", "--data-dir", tmp_path / "box")
    async with node(data_dir=named(tmp_path / "ada")) as ada, node() as bob:
        await groups.bring(ada, topic, bob)
        assert before <= await held(bob, topic)
        assert await fetch(bob, topic, file) == PICTURE
        await bob.call("blob.get", topic_id=topic, ticket=album["ticket"], path=named(tmp_path / "album"))
        assert (tmp_path / "album" / "rose").read_bytes() == b"red"
    async with node(data_dir=named(tmp_path / "box")) as box, node(data_dir=named(tmp_path / "eve")) as eve:
        await eve.call("topic.join", topic_id=topic, bootstrap=[box.address])
        await groups.synced(eve, topic)
        assert before <= await held(eve, topic)
        assert await fetch(eve, topic, file) == PICTURE


@pytest.mark.parametrize(
    ("way", "has_files"),
    [({}, True), ({"files": False}, False), ([], True), (["--files"], True), (["--no-files"], False)],
    ids=str,
)
async def test_a_backup_has_the_stored_files_unless_they_are_left_out(tmp_path, way, has_files):
    backup, old, new = (named(tmp_path / name) for name in ("backup", "old", "new"))
    async with node(data_dir=old) as ada:
        file = await share(ada, await groups.create(ada), PICTURE)
        if isinstance(way, dict):
            await ada.call("profile.backup", path=backup, unencrypted=True, **way)
        else:
            await terminal("backup", "--data-dir", old, "--unencrypted", *way, backup)
    async with sidecar() as ada:
        await ada.call("profile.restore", path=backup, data_dir=new)
        await ada.initialize(data_dir=new)
        assert (file["hash"] in [one["hash"] for one in (await ada.call("blob.list"))["blobs"]]) == has_files


async def test_an_old_backup_catches_up_and_its_original_is_noticed(tmp_path):
    backup, new = named(tmp_path / "backup"), named(tmp_path / "new")
    async with node() as bob, sidecar() as copy:
        async with node(data_dir=named(tmp_path / "old")) as ada:
            topic = await groups.create(ada)
            await groups.put(ada, topic, rose=b"red", weed=b"green")
            assert (
                "private keys"
                in (await ada.call("profile.backup", path=backup, unencrypted=True))["warnings"][0]
            )
            await ada.wait("profile.progress")
            await groups.bring(ada, topic, bob)
            await groups.put(ada, topic, rose=b"white", weed=None)
            await groups.say(ada, topic, b"since")
            await groups.reads(bob, topic, b"since")
            await groups.shows(bob, topic, rose=b"white")
            await copy.call("profile.restore", path=backup, data_dir=new)
            await copy.initialize(data_dir=new)
            await copy.call("topic.join", topic_id=topic, bootstrap=[bob.address])
            for host in (ada, copy):
                await host.wait("identity.duplicate", endpoint_id=ada.endpoint_id)
        await copy.call("topic.join", topic_id=topic, bootstrap=[bob.address])
        await groups.lists(copy, topic, {copy: "owner", bob: "member"})
        await groups.say(copy, topic, b"back")
        for host in (copy, bob):
            await groups.reads(host, topic, b"since", b"back")
            await groups.shows(host, topic, rose=b"white")


async def test_each_refusal_names_its_cause(tmp_path):
    backup, old = tmp_path / "backup", named(tmp_path / "old")
    params = {"path": named(backup), "data_dir": named(tmp_path / "new"), "password": "roses"}
    async with node(data_dir=old) as ada:
        await ada.call("profile.backup", path=named(backup), password="roses")
        assert await refusal(ada, "profile.backup", path=named(backup), unencrypted=True) == "file_exists"
        assert (
            await refusal(ada, "profile.backup", path=named(tmp_path / "no" / "such"), unencrypted=True)
            == "file_error"
        )
        assert await refusal(ada, "profile.restore", **params | {"data_dir": old}) == "file_exists"
        assert await refusal(ada, "profile.restore", **params | {"password": "tulips"}) == "wrong_password"
        backup.write_bytes(backup.read_bytes()[:-1])
        assert await refusal(ada, "profile.restore", **params) == "backup_damaged"
        backup.write_bytes(backup.read_bytes().replace(b"\n\1", b"\n\2", 1))
        assert await refusal(ada, "profile.restore", **params) == "backup_too_new"
    assert sorted(os.listdir(tmp_path)) == ["backup", "old"]
