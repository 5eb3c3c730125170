"""A file outlasts the time in which nothing seems to name it."""

import pytest

from e2e.groups import bring, create, meet, put
from e2e.hosts import refused
from e2e.kept_files import fetch, naming
from kits.freed_files import moderated
from peers.sidecar import node

pytestmark = pytest.mark.anyio


@pytest.mark.long
async def test_the_author_has_his_photo_when_the_album_arrives_after_a_restart(tmp_path):
    async with node() as ada:
        topic = await create(ada)
        async with node(data_dir=str(tmp_path)) as ben:
            await bring(ada, topic, ben, free_files=True, remember=True)
            file = await moderated(ada, topic, ben)
        async with node(data_dir=str(tmp_path)) as ben:
            await meet(ben, topic, ada)
            await ben.wait("topic.neighbor_up")
            await refused(ada, "unknown_blob", "blob.get", topic_id=topic, hash=file["hash"])
            await put(ada, topic, album=naming(file))
            assert await fetch(ada, topic, file, wait=True)
