"""Sidecars behind routers that know only a topic's name. `make nat` shows every pair of routers."""

from __future__ import annotations

import pytest

from lab.internet import internet
from lab.net import needs_lab
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]

PATIENCE_S = 120.0  # covers every repeated read of the roster


@pytest.mark.long
async def test_a_home_and_a_symmetric_router_meet_through_the_relay() -> None:
    async with (
        internet(rtt_s=0.02, nodes=8) as (net, config),
        node(prefix=net.host(nat="home").prefix, config=config) as one,
        node(prefix=net.host(nat="symmetric").prefix, config=config) as two,
    ):
        for each in (one, two):
            topic_id = (await each.call("topic.join", topic="only a name"))["topic_id"]
        for each in (one, two):
            await each.wait("topic.state", PATIENCE_S, state="joined")
        for sender, receiver in ((one, two), (two, one)):
            await sender.publish(topic_id, sender.endpoint_id.encode())
            assert await receiver.wait_messages(topic_id, 1) == [sender.endpoint_id.encode()]
        assert (await one.wait("peer.state", state="connected"))["path"] == "relay"
        assert any("also our id" in line for line in (await one.call("privacy.describe"))["observable"])
