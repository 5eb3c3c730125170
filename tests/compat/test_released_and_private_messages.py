"""Version 0.3.0 carries private messages without showing them, and has them after its upgrade."""

from functools import partial

import pytest

from e2e.groups import bring, create, meet, pause, reads, say, synced
from e2e.kept_files import naming, share
from e2e.private_messages import has_private, stores, told, whisper
from kits.freed_files import SMALL, given_up, goes, keeps_only, picture, retract
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]
old_node = partial(released.node, commit=released.FIFTH)


@pytest.mark.parametrize("role", ["member", "keeper"])
async def test_it_carries_them_and_holds_nothing_against_the_sender(tmp_path, role):
    texts = [b"%d" % number for number in range(300)]
    async with node() as ada, node() as ben, old_node(data_dir=str(tmp_path)) as old:
        topic = await create(ada)
        to_ben = (await bring(ada, topic, ben))["person"]
        await pause(ben, topic)
        await bring(ada, topic, old, role)
        sent = [await whisper(ada, topic, to_ben, one) for one in texts]
        assert not any(one["warnings"] for one in sent)
        await stores(old, topic, 300)
        await retract(ada, topic, sent[0])
        await stores(old, topic, 299)
        assert set(told(old)) <= {"topic.invalid", "topic.retracted"}
        peers = {one["endpoint_id"]: one for one in (await old.call("peer.list"))["peers"]}
        assert peers[ada.endpoint_id]["state"] == "connected"
        assert peers[ada.endpoint_id]["score"] >= 0
        await pause(ada, topic)
        await meet(ben, topic, old)
        await has_private(ben, topic, *texts[1:])
        assert told(ben) == []


async def test_the_sender_is_warned_and_the_upgrade_finds_the_message_and_its_file(tmp_path):
    profile = {"config": SMALL, "data_dir": str(tmp_path)}
    async with node() as ada:
        topic = await create(ada)
        async with node(**profile) as ben:
            to_ben = (await bring(ada, topic, ben, free_files=True, remember=True))["person"]
            await say(ben, topic, b"scanned")
            file = await given_up(ben, topic)
        async with old_node(**profile) as ben:
            await meet(ben, topic, ada)
            await synced(ben, topic)
            await whisper(ada, topic, to_ben, naming(file))
            await stores(ben, topic, 2)
            await retract(ben, topic, last := await share(ben, topic, picture()))
            await goes(ben, last)  # So its scan has passed the private message.
            await reads(ben, topic, b"scanned")
        (warning,) = (await whisper(ada, topic, to_ben, b"away"))["warnings"]
        assert f"{ben.endpoint_id} runs an older version" in warning
        async with node(**profile) as ben:
            await meet(ben, topic, ada)
            await has_private(ben, topic, naming(file), b"away")
            await given_up(ben, topic)
            await keeps_only(ben, file)
            assert (await whisper(ada, topic, to_ben, b"new"))["warnings"] == []
            assert not {"topic.message", "topic.invalid"} & set(told(ben))
