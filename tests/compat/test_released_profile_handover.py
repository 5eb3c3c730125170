"""Each release hands a profile that it has just written to ours, and those with groups take ours back."""

from functools import partial

import pytest

from disk.kit import check_files, kill, room
from e2e.groups import create, entries, invite, put, say, texts
from e2e.kept_files import fetch, share
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


@pytest.mark.parametrize("commit", released.WITHOUT_GROUPS, ids=lambda commit: commit[:7])
async def test_a_profile_from_before_groups_opens_whole(tmp_path, commit):
    options = {} if commit == released.FIRST else {"mode": "signed", "history": {}}
    async with released.node(commit=commit, data_dir=str(tmp_path)) as old, node() as friend:
        topic = (await old.call("topic.join", topic="garden", remember=True, **options))["topic_id"]
        await friend.join(topic, old.address, **options)
        await old.wait("topic.neighbor_up")
        await old.publish(topic, b"hello")
    async with node(data_dir=str(tmp_path)) as ours:
        assert ours.endpoint_id == old.endpoint_id
        assert [row["topic_id"] for row in (await ours.call("topic.list"))["topics"]] == [topic]
        assert not options or await texts(ours, topic) == [b"hello"]
    assert not list(tmp_path.glob("*.corrupt"))


@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("commit", released.WITH_GROUPS, ids=lambda commit: commit[:7])
async def test_we_take_turns_with_a_release_that_has_groups(tmp_path, is_killed, commit):
    old, held, files = partial(released.node, commit=commit), {}, {}
    for turn, start in enumerate((old, node, old, node)):
        async with start(data_dir=str(tmp_path)) as host:
            for topic, content in held.items():
                assert (await texts(host, topic), await entries(host, topic)) == content
            for group, file in files.items():
                assert await fetch(host, group, file) == group.encode()
                assert len((await host.call("group.invitations", topic_id=group))["invitations"]) == 1
            group = await create(host, f"group {turn}")
            await host.call("topic.join", topic_id=group, mirror={})
            await invite(host, group)
            files[group] = await share(host, group, group.encode())
            for topic in (*held, group, await room(host, f"room {turn}")):
                wrong = await say(host, topic, b"a mistake")
                await host.call("topic.retract", topic_id=topic, message_id=wrong["message_id"])
                await say(host, topic, text := b"turn %d" % turn)
                await put(host, topic, **{"last": text, str(turn): text, str(turn - 2): None})
                held[topic] = await texts(host, topic), await entries(host, topic)
                assert held[topic][1]["last"] == text in held[topic][0]
            if is_killed:
                await kill(host)
        check_files(tmp_path)
