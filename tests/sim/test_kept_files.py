"""Keepers and mirrors hold the files of a topic while their authors are away."""

import pytest
from blake3 import blake3

from e2e.groups import invite
from e2e.hosts import holds, join, refused, until
from e2e.kept_files import PICTURE, PRIVATE, PUBLIC, add, becomes, cached, fetch, kept, naming, share
from sim.devices import b64
from sim.town.host import node
from sim.town.keeper import keeper
from sim.town.town import in_town

PHOTO = PICTURE[:20_000]


@pytest.mark.parametrize("room", [PRIVATE, PUBLIC], ids=["private", "public"])
@in_town
async def test_a_later_keeper_fills_up_serves_after_a_restart_and_lets_go(town, room):
    disk = town.new_folder()
    album, profile = disk / "album", disk / "keeper"
    (album / "inner").mkdir(parents=True)
    for name, data in (("empty", b""), ("inner/バラ", PICTURE[::-1])):
        (album / name).write_bytes(data)
    async with node(town, data_dir=disk / "ada") as ada:
        topic = await join(ada, **room, remember=True)
        picture, avatar = await share(ada, topic, PICTURE), await add(ada, topic, b"an avatar")
        folder = await ada.call("blob.add", topic_id=topic, path=str(album))
        await ada.call("state.set", topic_id=topic, key="a", value_b64=b64(naming([avatar, folder])))
        assert await kept(ada, topic, picture, 0) == "no_keeper"
        line = await invite(ada, topic, role="keeper")
        async with keeper(town, profile, line, files_bytes=10 << 20):
            assert [await kept(ada, topic, file) for file in (picture, avatar, folder)] == ["kept"] * 3
            assert await kept(ada, topic, await add(ada, topic, b"in no message"), 0) == "unknown"
    async with keeper(town, profile, line, files_bytes=10 << 20) as served:
        known = (PICTURE[:23], b"an avatar", blake3(PICTURE).digest(), picture["ticket"].encode())
        assert bool(holds(profile, *known)) == (room is PUBLIC)
        assert room is PUBLIC or not list(profile.rglob(f"*{picture['hash']}*"))
        async with node(town) as ben:
            await join(ben, **room, bootstrap=[served.address])
            await ben.wait("topic.neighbor_up", topic_id=topic)
            await refused(
                ben,
                "blob_too_large",
                "blob.get",
                topic_id=topic,
                ticket=picture["ticket"],
                max_bytes=9,
                wait=True,
            )
            assert await fetch(ben, topic, picture, max_bytes=len(PICTURE)) == PICTURE
            for file, name in ((avatar, "avatar"), (folder, "copy")):
                params = {"ticket": file["ticket"], "max_bytes": file["size"], "path": str(disk / name)}
                assert (await ben.call("blob.get", topic_id=topic, **params))["served"]
            found = [(disk / name).read_bytes() for name in ("avatar", "copy/empty", "copy/inner/バラ")]
            assert found == [b"an avatar", b"", PICTURE[::-1]]
        async with node(town, data_dir=disk / "ada") as ada:
            await ada.join(topic, served.address)
            await ada.call("topic.retract", topic_id=topic, message_id=picture["message_id"])
            await ada.call("state.set", topic_id=topic, key="a", value_b64=b64(naming(avatar)))
            for file in (picture, folder):
                await becomes(ada, topic, file, "unknown")
            assert await kept(ada, topic, avatar, 0) == "kept"
            await ada.call("state.delete", topic_id=topic, key="a")
            await becomes(ada, topic, avatar, "unknown")
    async with keeper(town, profile, line, files_bytes=0, lower={"files": 0}):

        async def is_empty():
            return not [
                path
                for name in ("blobs", "sealed-files")
                for path in (profile / name).rglob("*")
                if path.is_file() and path.name != "partials.json"
            ]

        await until(is_empty, "an empty keeper")


@in_town
async def test_at_its_quota_a_keeper_drops_the_oldest_and_a_false_copy_is_refused(town):
    disk = town.new_folder()
    async with node(town) as ada, node(town, data_dir=disk) as blind, node(town) as ben:
        topic = await join(ada, **PRIVATE)
        await join(blind, invitation=await invite(ada, topic, role="keeper"), mirror={"max_bytes": 45_000})
        files = []
        for number in range(3):
            files.append(await share(ada, topic, PHOTO + bytes([number])))
            assert await kept(ada, topic, files[-1]) == "kept"
        assert [await kept(ada, topic, file) for file in files] == ["dropped", "kept", "kept"]
        await ada.call("topic.leave", topic_id=topic, discard=True)
        first, second = (disk / "sealed-files").glob("*/*")
        swapped = second.read_bytes(), first.read_bytes()
        first.write_bytes(swapped[0])
        second.write_bytes(swapped[1])
        await join(ben, **PRIVATE, bootstrap=[blind.address])
        await ben.wait("topic.neighbor_up", topic_id=topic)
        await refused(ben, "blob_corrupt", "blob.get", topic_id=topic, hash=files[2]["hash"])
        await blind.call("topic.leave", topic_id=topic)
        assert not list((disk / "sealed-files").glob("*/*"))


@in_town
async def test_a_mirror_holds_the_newest_files_and_evicts_none_of_the_hosts(town):
    disk = town.new_folder()
    async with node(town) as ada, node(town, data_dir=disk) as mirror:
        topic = await join(ada, **PRIVATE)
        await refused(mirror, "mode_mismatch", "topic.join", topic="bare", mode="signed", mirror={})
        await join(mirror, invitation=await invite(ada, topic), mirror={"max_bytes": 45_000})
        files = [await share(ada, topic, PHOTO + b"0"), await share(ada, topic, PHOTO + b"1")]
        await cached(mirror, *files)
        assert await fetch(mirror, topic, files[0]) == PHOTO + b"0"
        for number in (b"2", b"3"):
            files.append(await share(ada, topic, PHOTO + number))
            await cached(mirror, files[0], *files[-2:])
        await ada.call("topic.leave", topic_id=topic)
        async with node(town) as ben:
            await join(ben, **PRIVATE, bootstrap=[mirror.address])
            await ben.wait("topic.neighbor_up", topic_id=topic)
            assert await fetch(ben, topic, files[3]) == PHOTO + b"3"
        await mirror.join(topic, mirror={"max_bytes": 0})
        await cached(mirror, files[0])
