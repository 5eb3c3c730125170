"""Each release fills a profile with every kind of data that it knows, and we find all of it."""

import pytest

from e2e import groups
from e2e.hosts import meet, new_topic, topic_info
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


@pytest.mark.parametrize("commit", released.ALL, ids=lambda commit: commit[:7])
async def test_its_profile_opens_whole(tmp_path, commit):
    profile, letter = str(tmp_path / "profile"), tmp_path / "letter"
    letter.write_text("Dear Ben")
    histories, file, group = [], None, None
    async with released.node(commit=commit, data_dir=profile) as old, node() as ben:
        await old.join(plain := new_topic(), mode="signed", remember=True)
        if commit != released.FIRST:
            histories.append(new_topic())
            await old.join(histories[0], mode="signed", history={}, remember=True)
            # The second release stores a message only once a neighbour takes it.
            await meet(histories[0], old, ben, mode="signed")
        if commit not in released.WITHOUT_ROOMS:
            private = await old.call("topic.join", key_hex=new_topic(), history={}, remember=True)
            histories.append(private["topic_id"])
            file = await old.call("blob.add", path=str(letter))
        if commit not in released.WITHOUT_GROUPS:
            histories.append(group := await groups.create(old))
            await groups.put(old, group, rose=b"red")
        for topic in histories:
            await groups.say(old, topic, b"before")
            await groups.reads(old, topic, b"before")

    async with node(data_dir=profile) as ours, node() as ben:
        assert ours.endpoint_id == old.endpoint_id
        assert (await topic_info(ours, plain))["mode"] == "signed"
        for topic in histories:
            await groups.reads(ours, topic, b"before")
        if file:
            await ben.call("blob.get", hash=file["hash"], peers=[ours.address], path=str(tmp_path / "copy"))
            assert (tmp_path / "copy").read_text() == "Dear Ben"
        if group:
            async with released.node(commit=commit) as friend:
                await groups.bring(ours, group, friend)
                await groups.say(friend, group, b"theirs")
                await groups.say(ours, group, b"ours")
                for host in (ours, friend):
                    await groups.reads(host, group, b"before", b"theirs", b"ours")
                    await groups.shows(host, group, rose=b"red")
