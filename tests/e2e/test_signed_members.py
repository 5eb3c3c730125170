"""Members of signed topics that write alone, have a wrong clock, chatter, or come back from a backup."""

import base64
import shutil
from pathlib import Path

import pytest

from e2e.hosts import new_topic, nodes, until
from e2e.signed_calls import collect, events, gather, hears, insist, node_ahead, numbered, outcomes
from e2e.test_topic_history import kept
from peers.sidecar import node

pytestmark = pytest.mark.anyio

KEEPING = {"mode": "signed", "history": {}, "remember": True}


@pytest.mark.long
async def test_what_is_written_alone_survives_a_restart_and_reaches_the_next_member(tmp_path: Path) -> None:
    topic, said = new_topic(), numbered(100)  # more than the queue of a topic without history holds
    for part in (said[:10], said[10:]):
        async with node(data_dir=str(tmp_path)) as author:
            await author.join(topic, **KEEPING)
            assert await kept(author, topic) == said[: said.index(part[0])]
            for payload in part:
                assert (await author.publish(topic, payload, if_isolated="queue"))["state"] == "queued"
    async with node(data_dir=str(tmp_path)) as author, node() as guest:
        assert await kept(author, topic) == said
        await guest.join(topic, author.address, **KEEPING)
        await collect(guest, "topic.message", topic, len(said))
        assert sorted(guest.messages(topic)) == sorted(said)


@pytest.mark.parametrize("ahead_s", [60, -3600, 9 * 3600])
@pytest.mark.long
async def test_members_with_different_clocks_talk(ahead_s: int) -> None:
    topic, said = new_topic(), numbered(3)
    async with node() as right, node_ahead(ahead_s) as wrong:
        await gather(topic, right, wrong)
        for author, listener in ((wrong, right), (right, wrong)):
            await author.publish_batch(topic, said, confirm=True)
            assert await outcomes(author, topic, 3) == ["acked"] * 3
            await hears(listener, topic, said)


@pytest.mark.parametrize("cursors", ["live only", "of another author"])
@pytest.mark.long
async def test_cursors_do_not_push_typing_out_of_history(cursors: str) -> None:
    topic, typed = new_topic(), numbered(300, prefix=b"key ")
    async with nodes(3) as (typist, other, late):
        await gather(topic, typist, other, history={})
        mover, more = (typist, {"keep": False}) if cursors == "live only" else (other, {})
        # The history holds 1,000 messages, which is 33 s of cursors at 30 Hz.
        for index, cursor in enumerate(numbered(1300, prefix=b"cursor ")):
            if index < len(typed):
                await insist(typist, topic, typed[index])
            await insist(mover, topic, cursor, **more)
        await collect(other, "topic.message", topic, 1600 if mover is typist else 300)
        await collect(typist, "topic.message", topic, 0 if mover is typist else 1300)
        assert [payload for payload in await kept(other, topic) if payload in typed] == typed
        await late.join(topic, typist.address, **KEEPING)

        async def has_all() -> bool:
            return set(typed) <= set(late.messages(topic))

        await until(has_all, "300 characters")
        if mover is typist:
            assert await kept(late, topic) == typed
            assert [gap for gap in events(late, "topic.gap", topic) if gap["keep"]] == []


@pytest.mark.virtual
async def test_own_messages_come_back_after_a_restored_backup(tmp_path: Path) -> None:
    topic, profile, backup = new_topic(), tmp_path / "profile", tmp_path / "backup"
    async with node() as friend:
        await friend.join(topic, **KEEPING)
        for count, payload in enumerate((b"before the backup", b"after the backup"), 1):
            async with node(data_dir=str(profile)) as author:
                await author.join(topic, friend.address, **KEEPING)
                await author.wait("topic.neighbor_up")
                await author.publish(topic, payload)
                heard = (await collect(friend, "topic.message", topic, count))[-1]
            if count == 1:
                shutil.copytree(profile, backup)
        async with node(data_dir=str(backup)) as author:
            await author.join(topic, friend.address, **KEEPING)
            restored = await author.wait("topic.restored", topic_id=topic)
            assert base64.b64decode(restored["payload_b64"]) == b"after the backup"
            for key in ("message_id", "author_session", "author_seq", "author_time_ms"):
                assert restored[key] == heard[key]
            assert await kept(author, topic) == [b"before the backup", b"after the backup"]
            assert (events(author, "topic.restored", topic), author.messages(topic)) == ([restored], [])
