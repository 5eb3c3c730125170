"""A file outlasts the time in which nothing seems to name it, also through a released version."""

import pytest

from e2e.groups import bring, create, meet, put
from e2e.hosts import join, refused
from e2e.kept_files import PUBLIC, cached, fetch, naming, share
from kits.freed_files import ROOM, SMALL, given_up, goes, keeps_only, moderated, picture, retract
from peers import released
from peers.sidecar import node

pytestmark = pytest.mark.anyio


@pytest.mark.long
async def test_tickets_that_letters_follow_count_also_where_the_last_release_has_overlooked_them(tmp_path):
    profile = {"config": SMALL, "data_dir": str(tmp_path)}
    async with released.node(commit=released.FIFTH, **profile) as ada:
        topic = await join(ada, **ROOM, remember=True)
        files = [await given_up(ada, topic) for _ in range(3)]
        # In a `Y.Array`, the next object begins with a "v".
        first, *others = [one["ticket"].encode() + b"v\4" for one in files]
        await ada.publish(topic, first, if_isolated="queue")
        await put(ada, topic, document=b"".join(others))
        await retract(ada, topic, last := await share(ada, topic, picture()))
        await goes(ada, last)
    async with node(**profile) as ada, node() as mirror:
        await keeps_only(ada, *files)
        await join(mirror, **PUBLIC, mirror={}, bootstrap=[ada.address])
        await cached(mirror, *files)


@pytest.mark.long
async def test_the_author_has_his_photo_when_the_album_arrives_also_after_the_last_release(tmp_path):
    async with node() as ada:
        topic = await create(ada)
        async with node(data_dir=str(tmp_path)) as ben:
            await bring(ada, topic, ben, free_files=True, remember=True)
            file = await moderated(ada, topic, ben)
        async with released.node(commit=released.FIFTH, data_dir=str(tmp_path)) as ben:
            await retract(ben, topic, other := await share(ben, topic, picture()))
            await goes(ben, other)
            (row,) = (await ben.call("blob.list"))["blobs"]
            assert (row["hash"], row["public"], row["topic_ids"]) == (file["hash"], False, [topic])
        async with node(data_dir=str(tmp_path)) as ben:
            await meet(ben, topic, ada)
            await ben.wait("topic.neighbor_up")
            await refused(ada, "unknown_blob", "blob.get", topic_id=topic, hash=file["hash"])
            await put(ada, topic, album=naming(file))
            assert await fetch(ada, topic, file, wait=True)
