"""Signed messages that were accepted arrive: fast ones, large ones, queued ones, and at stopped members."""

import base64
import json

import anyio
import pytest

from e2e.hosts import meet, new_topic, nodes
from e2e.signed_calls import collect, gather, hears, insist, numbered, outcomes, stopped, stream
from peers.sidecar import RpcError, node

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]


@pytest.mark.long
async def test_5000_messages_at_1000_a_second() -> None:
    topic, said = new_topic(), numbered(5000, 256)
    async with nodes(2) as (a, b):
        await gather(topic, a, b)
        # A busy machine may hold the author back; test_delivery_sim.py shows that nothing else does.
        await stream(a, topic, said, 1000, if_busy="wait")
        await hears(b, topic, said)


@pytest.mark.long
async def test_a_member_that_is_stopped_for_9_s_misses_nothing() -> None:
    plain, with_history, said = new_topic(), new_topic(), numbered(360)
    async with nodes(3) as (a, b, sleeper):
        await gather(plain, a, b, sleeper)
        await gather(with_history, a, b, sleeper, history={})
        talks = ((a, plain), (b, with_history))
        async with anyio.create_task_group() as tasks:
            with stopped(sleeper):
                for author, topic in talks:
                    tasks.start_soon(lambda x=author, t=topic: stream(x, t, said, 40, confirm=True))
                await anyio.sleep(9)
        for author, topic in talks:
            assert await outcomes(author, topic, 360) == ["acked"] * 360
            await hears(sleeper, topic, said)


@pytest.mark.long
async def test_60_queued_in_each_of_5_topics() -> None:
    topics, said = [new_topic() for _ in range(5)], numbered(60)
    async with nodes(2) as (a, b):
        for topic in topics:
            await a.join(topic, mode="signed")
            for payload in said:
                result = await insist(a, topic, payload, if_isolated="queue", queue_ttl_ms=90_000)
                assert result["state"] == "queued"
        for topic in topics:
            await b.join(topic, a.address, mode="signed")
        for topic in topics:
            assert await outcomes(a, topic, 60) == ["acked"] * 60
            await hears(b, topic, said)


@pytest.mark.long
async def test_rounds_of_20_messages_of_500_kb() -> None:
    topic, said = new_topic(), numbered(40, 500_000)
    async with nodes(3) as (a, b, c):
        await gather(topic, a, b, c, max_message_bytes=1 << 20)

        async def say(payloads: list[bytes]) -> None:
            for payload in payloads:
                await insist(a, topic, payload)

        await say(said[:20])
        await hears(c, topic, said[:20])
        # One member falls behind in the second round, which otherwise depends on the machine.
        async with anyio.create_task_group() as tasks:
            with stopped(c):
                tasks.start_soon(say, said[20:])
                await anyio.sleep(2.5)
        for listener in (b, c):
            await hears(listener, topic, said)


@pytest.mark.long
async def test_5000_pipelined_publishes_wait_their_turn_and_hold_up_no_other_call() -> None:
    topic, said = new_topic(), numbered(5000, 16)
    async with nodes(2) as (a, b):
        await gather(topic, a, b)
        # At this rate they still wait when the other calls come, however slow the machine is.
        await a.call("config.set", patch={"limits": {"publish_per_s": 10}})
        with anyio.fail_after(60):
            calls = [
                await a.send("topic.publish", topic_id=topic, payload_b64=text, if_busy="wait")
                for text in (base64.b64encode(payload).decode() for payload in said)
            ]
        (row,) = (await a.call("topic.list"))["topics"]
        assert row["messages_out"] < 5000
        await a.call("config.set", patch={"limits": {"publish_per_s": 5000}})
        ids = [(await a.answer(call))["message_id"] for call in calls]
        await hears(b, topic, said)
        assert [event["message_id"] for event in await collect(b, "topic.message", topic, 5000)] == ids


async def test_an_unsigned_sender_learns_that_signed_members_refuse_it() -> None:
    topic = new_topic()
    async with nodes(2) as (sender, member):
        await sender.join(topic, mode="auto")
        await member.join(topic, mode="signed")
        await meet(topic, sender, member)
        sent = await sender.publish(topic, b"hello", confirm=True)
        event = await sender.wait("topic.published", message_id=sent["message_id"])
        assert (event["state"], event["acked_by"]) == ("refused", 0)
        assert event["reason"] == "unsigned"
        assert member.messages(topic) == []


async def test_a_missing_last_message_is_named() -> None:
    topic = new_topic()
    async with node() as author, node() as small:
        await author.join(topic, mode="signed", max_message_bytes=65_536)
        await small.join(topic, author.address, mode="signed")
        await author.wait("topic.neighbor_up", topic_id=topic)
        await small.wait("topic.neighbor_up", topic_id=topic)
        await author.publish(topic, b"fits")
        await author.publish(topic, bytes(20_000))
        gap = await small.wait("topic.gap", topic_id=topic)
        assert (gap["author"], gap["first_seq"], gap["last_seq"]) == (author.endpoint_id, 2, 2)
        assert small.messages(topic) == [b"fits"]


async def test_a_cancelled_publish_is_not_sent() -> None:
    topic = new_topic()
    async with node() as author, node() as reader:
        await gather(topic, author, reader, author_per_s=1)
        # Two make the burst, and the third keeps the fourth waiting until the cancellation has been read.
        params = [{"topic_id": topic, "payload_b64": text * 4, "if_busy": "wait"} for text in "ABCDE"]
        lines = [{"id": 101 + n, "method": "topic.publish", "params": one} for n, one in enumerate(params)]
        lines.append({"method": "$/cancelRequest", "params": {"id": 104}})
        await author.send_raw("".join(json.dumps({"jsonrpc": "2.0", **one}) + "\n" for one in lines).encode())
        with pytest.raises(RpcError, match="cancelled"):
            await author.answer(104)
        assert await reader.wait_messages(topic, 4) == [base64.b64decode(text * 4) for text in "ABCE"]
