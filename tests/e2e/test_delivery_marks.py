"""Delivery marks on real processes: of private messages, and in a backup."""

from pathlib import Path

import pytest

from e2e.hosts import are_neighbors
from peers.sidecar import Sidecar, named, node, sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.long]

TOPIC = "5a" * 32
ROOM = {"mode": "signed", "history": {}}


async def marks(host: Sidecar, topic: str = TOPIC, **filters: object) -> list[str | None]:
    page = await host.call("topic.history", topic_id=topic, **filters)
    return [one["delivery"] for one in reversed(page["messages"])]


async def is_acked(host: Sidecar, sent: dict) -> None:
    await host.wait("topic.published", 30, message_id=sent["message_id"], state="acked")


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
            await ours.call("profile.backup", path=backup, unencrypted=True)
        async with sidecar() as helper:
            await helper.call("profile.restore", path=backup, data_dir=restored)
        async with node(data_dir=restored) as ours:
            await ours.join(TOPIC, **ROOM)
            assert await marks(ours) == ["acked", "queued"]
            await friend.join(TOPIC, ours.address, **ROOM)
            await is_acked(ours, sent)
