"""Repeated payloads, different size limits and unreadable requests, between real sidecar processes."""

import pytest

from e2e.hosts import are_neighbors, meet, new_topic, nodes, refused, topic_info
from kukuri_sidecar.node.topics.topic import MAX_PAYLOAD_BYTES
from peers.sidecar import RpcError

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]

WORDS = [b"hi", b"", "🎂".encode(), b'{"typing":true}', bytes(3_942)]


@pytest.mark.parametrize("mode", ["raw", "auto", "signed"])
@pytest.mark.repeated
async def test_equal_payloads_are_heard_or_refused_by_name(mode: str) -> None:
    topic = new_topic()
    async with nodes(2) as (a, b):
        await meet(topic, a, b, mode=mode)
        for word in WORDS:
            first = await a.publish(topic, word)
            event = await b.wait("topic.message", message_id=first["message_id"])
            assert event["verified"] is (mode == "signed")
            for sender, receiver in ((a, b), (b, a)):
                if mode == "raw":
                    with pytest.raises(RpcError, match="add a counter") as caught:
                        await sender.publish(topic, word)
                    assert caught.value.kind == "duplicate_message"
                    assert caught.value.details == {"message_id": first["message_id"]}
                else:
                    again = await sender.publish(topic, word)
                    event = await receiver.wait("topic.message", message_id=again["message_id"])
                    assert event["author"] == sender.endpoint_id
        repeats = [] if mode == "raw" else WORDS
        assert a.messages(topic) == repeats
        assert sorted(b.messages(topic)) == sorted(WORDS + repeats)


async def test_a_message_above_our_limit_is_reported_and_the_link_stays() -> None:
    topic = new_topic()
    async with nodes(2) as (a, b):
        await a.call("topic.join", topic_id=topic, mode="auto", max_message_bytes=65_536)
        await b.join(topic, a.address)
        await are_neighbors(topic, a, b)
        await a.publish(topic, bytes(20_000))
        event = await b.wait("topic.invalid", reason="too_large")
        assert (event["size"], event["limit"], event["delivered_from"]) == (20_039, 4_096, a.endpoint_id)
        await a.publish(topic, b"small")
        assert await b.wait_messages(topic, 1) == [b"small"]
        assert "topic.neighbor_down" not in [event["type"] for event in a.events + b.events]


@pytest.mark.parametrize("mode", ["auto", "signed"])
@pytest.mark.long
async def test_the_largest_payload_arrives_and_a_larger_one_is_refused_under_its_id(mode: str) -> None:
    topic, limit = new_topic(), MAX_PAYLOAD_BYTES
    async with nodes(2) as (host, reader):
        await meet(topic, host, reader, mode=mode, max_message_bytes=1 << 20)
        assert (await topic_info(host, topic))["max_payload_bytes"] == limit
        for size in (limit - 1, limit):
            sent = await host.publish(topic, bytes(size), confirm=True)
            await host.wait("topic.published", message_id=sent["message_id"], state="acked")
        assert await reader.wait_messages(topic, 2) == [bytes(limit - 1), bytes(limit)]
        for size, kind in ((limit + 1, "message_too_large"), (1 << 20, "parse_error")):
            with pytest.raises(RpcError) as caught:
                await host.publish(topic, bytes(size))
            assert caught.value.kind == kind
        await refused(host, "parse_error", "topic.join", topic="\ud83c")
