"""A keeper with a small disk, and members on slow lines."""

import json
import os
import shutil
import subprocess
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from random import Random

import anyio
import pytest

from e2e import groups
from e2e.hosts import are_neighbors, until
from e2e.kept_files import PICTURE, PRIVATE, PUBLIC, becomes, kept, naming, share
from e2e.test_blobs import capped
from e2e.test_keeper import ENV, hand_over, keeper, line  # noqa: F401
from e2e.test_kept_files_faults import appears
from e2e.test_private_topics import invite, join
from kukuri_sidecar.wire.room_files import SEALED_PIECE_BYTES
from peers.sidecar import DEADLINE_S, LOOPBACK, command, node

pytestmark = [pytest.mark.anyio, pytest.mark.long]

VIDEO, SLOW, FAST = Random(1).randbytes(3_000_000), capped(150_000), capped(100_000_000)
BEGUN_BYTES = 3 * SEALED_PIECE_BYTES
both_kinds = pytest.mark.parametrize("room", [PRIVATE, PUBLIC], ids=["private", "public"])


async def share_video(host, topic, tmp_path, *, as_folder=False):
    (path := tmp_path / "album" / "video").parent.mkdir()
    return await share_path(host, topic, path, VIDEO, as_folder=as_folder)


async def share_path(host, topic, path, data, *, as_folder=False):
    path.write_bytes(data)
    file = await host.call(
        "blob.add", topic_id=topic, path=str(path.parent if as_folder else path), copy=False
    )
    return file | await host.publish(topic, naming(file), if_isolated="queue")


async def begun(profile, least=BEGUN_BYTES):
    async def find():
        files = [*profile.glob("sealed-files/*/*.new"), *profile.glob("blobs/*.part")]
        with suppress(FileNotFoundError):
            return next((one for one in files if one.stat().st_size >= least), None)

    return await until(find, "the beginning of a file")


def flip(path):
    """Spoil or mend a file's first piece, which shows whether it is sent again."""
    data = bytearray(path.read_bytes())
    data[1_000] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize("case", ["file", "folder"])
async def test_uploads_and_downloads_resume(tmp_path, case):
    target = tmp_path / "copy"
    ada_at, box_at = ({"data_dir": str(tmp_path / name)} for name in ("ada", "box"))
    async with node(**box_at, config=SLOW) as box:
        async with node(**ada_at, config=SLOW) as ada:
            topic = await groups.create(ada)
            await groups.bring(ada, topic, box, "keeper", mirror={})
            file = await share_video(ada, topic, tmp_path, as_folder=case == "folder")
            stored = (await begun(tmp_path / "box", BEGUN_BYTES)).with_suffix("")
        await appears(stored.parent, "*.new", is_there=False)
        flip(stored.with_suffix(".part"))
        params = {"topic_id": topic, "ticket": file["ticket"], "path": str(target), "wait": True}
        async with node(**ada_at) as ada:
            await join(ada, topic_id=topic, bootstrap=[box.address])
            assert await kept(ada, topic, file) == "kept"
            assert list(stored.parent.iterdir()) == [stored]
            flip(stored)
            await ada.call("blob.remove", hash=file["hash"])
            await ada.send("blob.get", **params)
            await begun(tmp_path / "ada")
        flip(stored)
        await box.call("config.set", patch=FAST)
        async with node(**ada_at) as ada:
            await join(ada, topic_id=topic, bootstrap=[box.address])
            await ada.call("blob.get", **params)
    assert (target / "video" if case == "folder" else target).read_bytes() == VIDEO
    assert not list(tmp_path.glob("ada/blobs/*.part"))


@both_kinds
async def test_a_slow_video_neither_holds_up_photos_nor_evicts_any_before_it_is_whole(tmp_path, line, room):  # noqa: F811
    async with node(config=capped(20_000)) as ada, node() as ben:
        topic = await join(ben, **room)
        await join(ada, **room, bootstrap=[ben.address])
        (tmp_path / "list").write_text(await invite(ben, topic, "keeper"))
        async with keeper(*line, "--invitations", str(tmp_path / "list"), "--files", "3M") as served:
            await ada.join(topic, address(served))
            early = await share(ben, topic, PICTURE)
            assert await kept(ben, topic, early) == "kept"
            video = await share_video(ada, topic, tmp_path)
            await begun(tmp_path / "keeper", 0)
            late = await share(ben, topic, PICTURE[:50_000])
            assert await kept(ben, topic, late) == "kept"
            assert [await kept(ben, topic, one, 0) for one in (early, video)] == ["kept", "wanted"]
            await ada.call("config.set", patch=FAST)
            assert [await kept(ben, topic, one) for one in (video, early, late)] == [
                "kept",
                "dropped",
                "kept",
            ]


async def test_a_keeper_that_stops_keeps_a_begun_file_until_it_is_retracted(tmp_path):
    async with node(config=SLOW) as ada:
        topic = await join(ada, **PRIVATE)
        async with node(data_dir=str(tmp_path / "box")) as box:
            await join(box, invitation=await invite(ada, topic, "keeper"), mirror={})
            video = await share_video(ada, topic, tmp_path)
            part = (await begun(tmp_path / "box")).with_suffix(".part")
        await ada.call("blob.remove", hash=video["hash"])
        async with node(data_dir=str(tmp_path / "box")) as box:
            await join(box, invitation=await invite(ada, topic, "keeper"), mirror={})
            await are_neighbors(topic, ada, box)
            await becomes(ada, topic, video, "wanted")
            assert part.stat().st_size >= BEGUN_BYTES
            await ada.call("topic.retract", topic_id=topic, message_id=video["message_id"])
            await appears(part.parent, "*", is_there=False)


@pytest.fixture
def small_disk(tmp_path):
    """The prefix of commands whose keeper's folder has 16 MiB, and our path to that folder."""
    (folder := tmp_path / "keeper").mkdir()
    mount = 'mount -t tmpfs -o size=16m,mode=700 none "$0" && echo && exec cat'
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(["unshare", "-rm", "sh", "-c", mount, folder], **pipes) as holder:
        assert holder.stdout.readline()
        prefix = ["nsenter", "-U", "-m", "--preserve-credentials", "-t", str(holder.pid)]
        yield prefix, Path(f"/proc/{holder.pid}/root{folder}")


@pytest.mark.needs("mounts")
@pytest.mark.parametrize("is_running", [True, False])
async def test_a_group_is_deleted_without_a_free_byte(tmp_path, line, small_disk, is_running):  # noqa: F811
    prefix, inside = small_disk
    serve = [*prefix, *line, "--enrol", "--expire", "1"]

    async def rooms(*options):
        words = [*prefix, *command(), "rooms", "--json", "--data-dir", tmp_path / "keeper", *options]
        return json.loads((await anyio.run_process(words, env=ENV)).stdout)

    async def fill():
        with suppress(OSError), (inside / "ballast").open("ab", 0) as ballast:
            while True:
                ballast.write(bytes(4096))
        assert shutil.disk_usage(inside).free == 0

    async with keeper(*serve) as served, node(config=LOOPBACK | {"keepers": [served["ticket"]]}) as ada:
        topic = await groups.create(ada)
        await ada.wait("topic.neighbor_up", topic_id=topic)
        await becomes(ada, topic, await share(ada, topic, PICTURE), "kept")
    await fill()
    if is_running:
        async with keeper(*serve, "--quota", "1G"):
            await fill()
            await rooms("--delete", topic)
            await appears(inside, f"*{topic}*", is_there=False)
    else:
        await rooms("--delete", topic)
    assert not list(inside.glob(f"*{topic}*"))
    assert await rooms("--banned") == {"banned": [{"topic_id": topic}]}


@pytest.mark.needs("mounts")
async def test_typos_are_held_back_and_confirmed_without_a_free_byte(tmp_path, line, small_disk):  # noqa: F811
    prefix, inside = small_disk
    serve, log = [*prefix, *line, "--enrol", "--status", "0"], tmp_path / "log"

    def fill():
        with suppress(OSError), (inside / "ballast").open("ab", 0) as ballast:
            while True:
                ballast.write(bytes(4096))
        assert shutil.disk_usage(inside).free == 0

    def held_back(served):
        with closing(HTTPConnection(served["status_address"], timeout=DEADLINE_S)) as monitor:
            monitor.request("GET", "/health")
            return {one for one in json.load(monitor.getresponse())["problems"] if one.startswith("lower-")}

    async with (
        keeper(*serve, "--quota", "2G", "--files", "5G", "--expire", "365") as served,
        node(config=LOOPBACK | {"keepers": [served["ticket"]]}) as ada,
    ):
        topic = await groups.create(ada)
        await ada.wait("topic.neighbor_up", topic_id=topic)
        await becomes(ada, topic, await share(ada, topic, VIDEO[:600_000]), "kept")
    serve += ["--quota", "1M", "--files", "2M", "--expire", "3"]
    fill()
    with log.open("wb") as stderr:
        async with keeper(*serve, stderr=stderr) as served:
            assert held_back(served) == {"lower-quota", "lower-files", "lower-expire"}
    assert all(one in log.read_text() for one in ("--lower-quota 1M", "--lower-files 2M", "--lower-expire 3"))
    assert list(inside.glob("sealed-files/*/*"))
    fill()
    confirmed = ["--lower-quota", "1024 kb", "--lower-files", "'2m'", "--lower-expire", "3"]
    async with keeper(*serve, *confirmed) as served:
        assert not held_back(served)
        saved = {one.name for one in inside.glob("*.limit")}
        assert saved == {"keeper-files.2097152.limit", "keeper-expire.3.limit"}
        ballast = inside / "ballast"
        os.truncate(ballast, ballast.stat().st_size - (1 << 20))  # The index of files needs a little space.
        await appears(inside, "sealed-files/*/*", is_there=False)


@pytest.mark.needs("mounts")
@pytest.mark.parametrize("room", [None, PUBLIC], ids=["group", "public"])
async def test_files_leave_room_for_messages_and_a_full_disk_still_serves(tmp_path, line, small_disk, room):  # noqa: F811
    prefix, inside = small_disk
    serve = [*prefix, *line, "--invitations", str(tmp_path / "list"), "--files", "1G"]
    photos, files = [VIDEO[number:][:1_400_000] for number in range(12)], []
    async with node() as ben:
        async with node() as ada:
            topic = await (join(ada, **room) if room else groups.create(ada))
            await (join(ben, **room) if room else groups.bring(ada, topic, ben))
            await groups.pause(ben, topic)
            (tmp_path / "list").write_text(await invite(ada, topic, "keeper"))
            async with keeper(*serve):
                for photo in photos:
                    files.append(await share_path(ada, topic, tmp_path / str(len(files)), photo))
                    await becomes(ada, topic, files[-1], "kept")
                assert await kept(ada, topic, files[0]) == "dropped"
                for number in range(299):
                    await ada.publish(topic, b"%d" % number * 100, if_busy="wait")
                await hand_over(ada, topic, b"the last")
        with pytest.raises(OSError, match="No space"):
            await anyio.Path(inside / "ballast").write_bytes(bytes(16 << 20))
        async with keeper(*serve) as served:
            await join(ben, topic_id=topic, bootstrap=[address(served)])
            await ben.wait_messages(topic, 312)
            assert await kept(ben, topic, files[-1]) == "kept"
            await ben.call("blob.get", topic_id=topic, ticket=files[-1]["ticket"], path=str(tmp_path / "got"))
            assert (tmp_path / "got").read_bytes() == photos[-1]
            (inside / "ballast").unlink()


def address(served):
    return f"{served['endpoint_id']}@{served['addresses'][0]}"
