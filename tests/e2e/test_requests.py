"""Requests and messages to one member between real sidecar processes on loopback."""

from base64 import b64encode

import pytest

from e2e.hosts import meet, new_topic, nodes, refusal, refused
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]


async def test_the_largest_payloads_and_every_error_kind() -> None:
    topic = new_topic()
    async with nodes(2, config={"gossip": {"max_message_bytes": 1 << 20}}) as (ada, ben):
        await meet(topic, ada, ben)
        name = "𝄞" * 16
        await ben.call("topic.handle", topic_id=topic, names=[name, "fails", "waits", "left"], messages=True)
        to = {"topic_id": topic, "endpoint_id": ben.endpoint_id, "timeout_ms": 60_000, "payload_b64": ""}
        largest = b64encode(bytes(786_048)).decode()
        call = await ada.send("topic.request", **{**to, "payload_b64": largest}, name=name)
        asked = await ben.wait("topic.request", name=name, endpoint_id=ada.endpoint_id)
        await ben.call("topic.respond", request_id=asked["request_id"], payload_b64=asked["payload_b64"])
        assert await ada.answer(call) == {"payload_b64": largest}

        call = await ada.send("topic.send", **to)
        direct = await ben.wait("topic.direct")
        await ben.call("topic.respond", request_id=direct["request_id"])
        assert await ada.answer(call) == {"message_id": direct["message_id"]}

        call = await ada.send("topic.request", **to, name="fails")
        asked = await ben.wait("topic.request", name="fails")
        await ben.call("topic.respond", request_id=asked["request_id"], error="sold out")
        assert await refusal(ada, "handler_failed", call) == {"reason": "sold out"}
        await refused(ada, "no_handler", "topic.request", **to, name="other")
        await refused(ben, "request_timeout", "topic.request", **{**to, "timeout_ms": 1}, name="waits")
        await ben.wait("topic.request_ended", reason="timeout")

        call = await ada.send("topic.request", **to, name="left")
        await ben.wait("topic.request", name="left")
        await ben.call("topic.leave", topic_id=topic)
        assert await refusal(ada, "member_absent", call) == {"reason": "gone"}
        assert ada.messages(topic) == ben.messages(topic) == []


async def test_names_are_bounded_and_handlers_outlive_a_new_identity() -> None:
    topic = new_topic()
    async with node() as ada:
        await ada.join(topic)
        names = [f"{number:064}" for number in range(129)]
        for count in (127, 128):
            await ada.call("topic.handle", topic_id=topic, names=names[:count])
        for wrong in (names, ["a" * 65], [""]):
            await refused(ada, "invalid_params", "topic.handle", topic_id=topic, names=wrong)
        own = (await ada.call("identity.rotate"))["endpoint_id"]
        call = await ada.send("topic.request", topic_id=topic, endpoint_id=own, name=names[0], payload_b64="")
        asked = await ada.wait("topic.request", endpoint_id=own)
        await ada.call("topic.respond", request_id=asked["request_id"], payload_b64="aGk=")
        assert await ada.answer(call) == {"payload_b64": "aGk="}
