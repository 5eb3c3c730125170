"""Which mode a join gives a topic, and that the default one loses no message."""

from base64 import b64decode, b64encode

import pytest

from e2e.hosts import are_neighbors, nodes, topic_info
from kits.named_rows import table
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]

TOPIC = "5d" * 32
OPEN, STRICT, AUTO, RAW = ("signed", True), ("signed", False), ("auto", False), ("raw", False)


async def mode_of(host, topic=TOPIC):
    listed = await topic_info(host, topic)
    return listed["mode"], listed["allow_unsigned"]


async def test_two_members_publish_the_same_word_at_once_and_a_third_hears_all():
    async with nodes(3) as (ada, ben, cem):
        await cem.join(TOPIC)
        for host in (ada, ben):
            await host.join(TOPIC, cem.address)
            await are_neighbors(TOPIC, host, cem)
        words = [f"word {number}".encode() for number in range(10)]
        for word in words:
            params = {"topic_id": TOPIC, "payload_b64": b64encode(word).decode()}
            asked = [(host, await host.send("topic.publish", **params)) for host in (ada, ben)]
            assert [(await host.answer(id_))["state"] for host, id_ in asked] == ["accepted"] * 2
        await cem.wait_messages(TOPIC, 20)
        heard = [one for one in cem.events if one["type"] == "topic.message"]
        for host in (ada, ben):
            assert [
                b64decode(one["payload_b64"]) for one in heard if one["author"] == host.endpoint_id
            ] == words


async def test_unsigned_messages_are_delivered_until_a_join_names_signed():
    async with nodes(2) as (ada, ben):
        assert (await ada.join(TOPIC))["max_payload_bytes"] == 4_057 - 115
        await ben.join(TOPIC, ada.address, mode="auto")
        await are_neighbors(TOPIC, ada, ben)
        await ben.publish(TOPIC, b"plain")
        await ada.wait("topic.message", author=None, verified=False)

        await ada.join(TOPIC, mode="signed")
        await ben.publish(TOPIC, b"refused")
        await ada.wait("topic.invalid", reason="unsigned")
        assert ada.messages(TOPIC) == [b"plain"]


@table(
    ("configured", "invited", "remembered", "join", "mode"),
    {
        "nobody names one": (None, None, None, {}, OPEN),
        "nor with a history": (None, None, None, {"history": {}}, OPEN),
        "the join only refuses unsigned ones": (None, None, None, {"allow_unsigned": False}, STRICT),
        "the join names signed": (None, None, None, {"mode": "signed"}, STRICT),
        "the join names both": (None, None, None, {"mode": "signed", "allow_unsigned": True}, OPEN),
        "the join names auto": (None, None, None, {"mode": "auto"}, AUTO),
        "the configuration names auto": ("auto", None, None, {}, AUTO),
        "the configuration names signed": ("signed", None, None, {}, STRICT),
        "the join before the configuration": ("auto", None, None, {"mode": "raw"}, RAW),
        "an invitation with auto": (None, {"mode": "auto"}, None, {}, AUTO),
        "an invitation with signed": (None, {"mode": "signed"}, None, {}, STRICT),
        "the invitation before the configuration": ("raw", {}, None, {}, OPEN),
        "the join before the invitation": (None, {}, None, {"mode": "signed"}, STRICT),
        "remembered with auto": (None, None, {"mode": "auto"}, {}, AUTO),
        "remembered with signed": (None, None, {"mode": "signed"}, {}, STRICT),
        "remembered before the configuration": ("raw", None, {}, {}, OPEN),
        "remembered before the invitation": (None, {}, {"mode": "auto"}, {}, AUTO),
        "the join before what is remembered": (None, None, {}, {"mode": "signed"}, STRICT),
    },
)
async def test_the_order_of_precedence(tmp_path, configured, invited, remembered, join, mode):
    way = {"topic_id": TOPIC}
    if remembered is not None:
        async with node(data_dir=str(tmp_path)) as ada:
            await ada.join(TOPIC, remember=True, **remembered)
    if invited is not None:
        async with node() as ben:
            await ben.join(TOPIC, **invited)
            way = {"invitation": (await ben.call("topic.invite", topic_id=TOPIC))["invitation"]}
    async with node(data_dir=str(tmp_path), config={"gossip": {"mode": configured}}) as ada:
        await ada.call("topic.join", **way, **join)
        assert await mode_of(ada) == mode


async def test_a_private_topic_allows_no_unsigned_messages():
    async with node() as ada:
        by_key = await ada.call("topic.join", key_hex=bytes(range(32)).hex())
        assert await mode_of(ada, by_key["topic_id"]) == STRICT
