"""The released sidecar and ours talk through the relay of either."""

import pytest

from compat.test_released_sidecar import talk
from e2e.hosts import new_topic
from e2e.test_relays import home, relay_config
from peers import released
from peers.serve import serving
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


@pytest.mark.parametrize("is_released", [True, False])
@pytest.mark.parametrize("path", ["", "/ignored"])
async def test_they_talk_through_a_relay(is_released: bool, path: str) -> None:
    async with serving("relay", command=released.command() if is_released else ()) as relay:
        url, topic = f"http://{relay.line['addresses'][0]}{path}", new_topic()
        async with released.node(config=relay_config(url)) as old, node(config=relay_config(url)) as ours:
            for host in (old, ours):
                await home(host, url)
            await ours.join(topic)
            await old.join(topic, (await ours.call("node.ticket"))["ticket"])
            for host in (old, ours):
                await host.wait("topic.state", state="joined")
            await talk(topic, old, ours)
