"""The released sidecar has no requests, and neither sees nor broadcasts what is meant for one member."""

import pytest
from kukuri_client import Kukuri, RpcError

from e2e.hosts import meet, new_topic, peer_info, refused
from packages.test_python_rooms import ENV
from peers import released
from peers.sidecar import DEADLINE_S, LOOPBACK, node

pytestmark = pytest.mark.long


@pytest.mark.anyio
async def test_the_caller_gets_a_typed_error_and_the_topic_goes_on() -> None:
    topic = new_topic()
    async with released.node(commit=released.THIRD) as old, node() as ours:
        await meet(topic, old, ours)
        to = {"topic_id": topic, "endpoint_id": old.endpoint_id, "payload_b64": "aGk="}
        assert await refused(ours, "member_absent", "topic.send", **to) == {"reason": "unsupported"}
        assert await refused(ours, "member_absent", "topic.request", **to, name="a") == {
            "reason": "unsupported"
        }
        await ours.publish(topic, b"still here")
        assert await old.wait_messages(topic, 1) == [b"still here"]
        assert (await peer_info(old, ours.endpoint_id))["faults"] == {}
        assert not {"peer.message", "topic.invalid", "topic.neighbor_down"} & {
            one["type"] for one in old.events
        }


def test_under_a_new_client_it_refuses_to_and_broadcasts_nothing() -> None:
    command, env = released.command(commit=released.THIRD), {**ENV, "PYTHONPATH": ""}
    with Kukuri.open("old", ephemeral=True, config=LOOPBACK, command=command, env=env) as old:
        room = old.join("roses", history=True)
        with pytest.raises(RpcError, match="no method"):
            room.send("psst", to=old.id)
        with pytest.raises(RpcError, match="no method"):
            room.handle("quote", print)
        room.send("hello")
        assert room.messages().get(DEADLINE_S).data == "hello"
        assert [message.data for message in room.history().messages] == ["hello"]
