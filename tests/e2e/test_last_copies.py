"""What may be the last copy of a file outlasts large albums, editors and files that cannot fit."""

import os
import stat
import sys
from pathlib import Path

import pytest

from e2e.groups import bring, create, put
from e2e.hosts import refused
from e2e.kept_files import absent, add, becomes, fetch, kept, naming, save_over, share, trashes
from kits.folder_kit import read_folder, write_folder
from peers.sidecar import node
from sim.devices import b64

pytestmark = pytest.mark.anyio

SMALL = {"limits": {"blob_store_bytes": 16_000}}


@pytest.mark.virtual
async def test_a_keeper_serves_the_last_photos_of_an_album_of_180():
    async with node() as ada, node() as keeper:
        topic = await create(ada)
        await bring(ada, topic, keeper, "keeper", mirror={})
        photos = {content: await add(ada, topic, content) for content in (b"in a value", b"in a message")}
        in_value, in_message = photos.values()
        await put(ada, topic, photos=naming([*photos.values()]))
        assert [await kept(ada, topic, one) for one in photos.values()] == ["kept"] * 2
        await ada.call("blob.clear", topic_id=topic)
        others, last = absent(in_value, 179), absent(in_value, 1)[0]
        sent = await ada.publish(topic, naming([*others, in_message]), if_isolated="queue")
        await put(ada, topic, album=naming([*others, in_value]), photos=None)
        await put(ada, topic, last=naming(last))
        await becomes(ada, topic, {"ticket": last}, "wanted")
        assert {await fetch(ada, topic, one) for one in photos.values()} == {*photos}
        await ada.call("topic.retract", topic_id=topic, message_id=sent["message_id"])
        await put(ada, topic, album=naming(others[:5]))
        for one in photos.values():
            await becomes(ada, topic, one, "unknown")


async def test_saving_what_a_fetch_has_returned_spoils_no_stored_file(tmp_path):
    album = write_folder(tmp_path / "album", files := {"a.txt": b"first file", "e/b.txt": b"second file"})
    async with node() as ada, node() as ben:
        file = await ada.call("blob.add", data_b64=b64(b"a contract"))
        folder = await ada.call("blob.add", path=str(album), copy=True)

        async def opened(host, one, **params):
            return Path((await host.call("blob.get", ticket=one["ticket"], **params))["path"])

        for extension in ("docx", "odt"):
            save_over(await opened(ada, file, extension=extension))
            assert (await opened(ada, file, extension=extension)).read_bytes() == b"a contract"
        assert (await opened(ada, file, extension="pdf")).samefile(await opened(ada, file, extension="txt"))
        save_over(await opened(ada, folder) / "a.txt")
        (await opened(ada, folder) / "e" / "b.txt").unlink()
        for host in (ben, ada):
            assert read_folder(await opened(host, folder)) == files
            assert (path := await opened(host, file)).read_bytes() == b"a contract"
            assert sys.platform == "win32" or stat.S_IMODE(path.stat().st_mode) == 0o400
        copies = (await opened(ada, folder)).parent
        for one in (file, folder):
            await ada.call("blob.remove", hash=one["hash"])
        assert not copies.exists()


@pytest.mark.virtual
async def test_the_trash_gives_way_only_to_a_file_that_then_fits_also_after_leaving(tmp_path):
    profile = {"config": SMALL, "data_dir": str(tmp_path)}

    async def gives_way_to(size, before, after):
        await refused(ben, "limit_reached", "blob.add", data_b64=b64(bytes(12_001)))
        assert (await ben.call("blob.usage"))["trash_bytes"] == before
        await ben.call("blob.remove", hash=(await add(ben, None, bytes(size)))["hash"])
        await trashes(ben, after)

    async with node() as ada, node(**profile) as ben:
        topic = await create(ada)
        await bring(ada, topic, ben, free_files=True)
        await add(ben, topic, os.urandom(4_000))
        for _ in range(2):
            file = await share(ben, topic, os.urandom(4_000))
            await ada.wait("topic.message", message_id=file["message_id"])
            await ada.call("topic.retract", topic_id=topic, message_id=file["message_id"])
        await trashes(ben, 8_000)
        await gives_way_to(5_000, 8_000, 4_000)
        await ben.call("topic.leave", topic_id=topic, discard=True)
    async with node(**profile) as ben:
        await gives_way_to(12_000, 4_000, 0)
