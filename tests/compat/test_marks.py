"""Delivery marks on real processes: beside released neighbours, in a profile of 0.3.0, and in private."""

from pathlib import Path

import pytest

from compat.rooms_kit import stored
from e2e.hosts import are_neighbors
from peers import released
from peers.sidecar import Sidecar, named, node, sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.long]

TOPIC = "5a" * 32
ROOM = {"mode": "signed", "history": {}}


async def marks(host: Sidecar, topic: str = TOPIC, **filters: object) -> list[str | None]:
    page = await host.call("topic.history", topic_id=topic, **filters)
    return [one["delivery"] for one in reversed(page["messages"])]


async def is_acked(host: Sidecar, sent: dict) -> None:
    await host.wait("topic.published", 30, message_id=sent["message_id"], state="acked")


@pytest.mark.parametrize("commit", released.COMMITS, ids=lambda commit: commit[:7])
async def test_a_released_neighbour_causes_marks(tmp_path: Path, commit: str) -> None:
    has_history = commit != released.FIRST
    async with node(data_dir=str(tmp_path)) as ours:
        await ours.join(TOPIC, **ROOM)
        early = await ours.publish(TOPIC, b"early", if_isolated="queue")
    async with released.node(commit=commit) as old, node(data_dir=str(tmp_path)) as ours:
        await old.join(TOPIC, **(ROOM if has_history else {"mode": "signed"}))
        await ours.join(TOPIC, old.address, **ROOM)
        await are_neighbors(TOPIC, ours, old)
        await is_acked(ours, await ours.publish(TOPIC, b"live"))
        if has_history:
            await is_acked(ours, early)
        assert await marks(ours) == ["acked" if has_history else "queued", "acked"]


async def test_marks_outlast_a_downgrade_and_its_messages_get_theirs(tmp_path: Path) -> None:
    async with node() as friend:
        await friend.join(TOPIC, **ROOM)
        async with node(data_dir=str(tmp_path)) as ours:
            await ours.join(TOPIC, friend.address, **ROOM)
            await is_acked(ours, await ours.publish(TOPIC, b"new", if_isolated="queue"))
    async with released.node(commit=released.FIFTH, data_dir=str(tmp_path)) as old:
        await old.join(TOPIC, **ROOM)
        sent = await old.publish(TOPIC, b"old", if_isolated="queue")
        assert await stored(old, TOPIC) == [b"new", b"old"]
    async with node(data_dir=str(tmp_path)) as ours, node() as friend:
        await ours.join(TOPIC, **ROOM)
        assert await marks(ours) == ["acked", "queued"]
        await friend.join(TOPIC, ours.address, **ROOM)
        await is_acked(ours, sent)
        assert (await marks(ours), await marks(friend)) == (["acked"] * 2, [None] * 2)


async def test_a_private_message_is_marked_when_its_receiver_is_back(tmp_path: Path) -> None:
    async with node() as ada:
        topic = (await ada.call("group.create", name="garden"))["topic_id"]
        invitation = (await ada.call("topic.invite", topic_id=topic))["invitation"]
        async with node(data_dir=str(tmp_path)) as ben:
            await ben.call("topic.join", invitation=invitation)
            await are_neighbors(topic, ada, ben)
            await ben.publish(topic, b"hello", if_isolated="queue", if_busy="wait")
            person = (await ada.wait("topic.message"))["person"]
        await ada.call("events.subscribe", types=["topic.entry"])
        await ada.call("topic.follow", topic_id=topic, with_person=True)
        sent = await ada.call("group.send_private", topic_id=topic, person=person, payload_b64="aGk=")
        await ada.wait("topic.entry", message_id=sent["message_id"], delivery="queued")
        async with node(data_dir=str(tmp_path)) as ben:
            await ben.call("topic.join", invitation=invitation)
            await is_acked(ada, sent)
        assert await marks(ada, topic, with_person=True) == ["acked"]


async def test_a_backup_keeps_marks_and_later_ones_heal(tmp_path: Path) -> None:
    backup, restored = named(tmp_path / "backup"), str(tmp_path / "restored")
    async with node() as friend:
        async with node(data_dir=str(tmp_path / "first")) as ours:
            await friend.join(TOPIC, **ROOM)
            await ours.join(TOPIC, friend.address, **ROOM)
            await is_acked(ours, await ours.publish(TOPIC, b"1", if_isolated="queue"))
            await friend.call("topic.leave", topic_id=TOPIC)
            sent = await ours.publish(TOPIC, b"2", if_isolated="queue")
            await ours.call("profile.backup", path=backup)
        async with sidecar() as helper:
            await helper.call("profile.restore", path=backup, data_dir=restored)
        async with node(data_dir=restored) as ours:
            await ours.join(TOPIC, **ROOM)
            assert await marks(ours) == ["acked", "queued"]
            await friend.join(TOPIC, ours.address, **ROOM)
            await is_acked(ours, sent)
