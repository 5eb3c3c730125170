"""A laptop on Wi-Fi is also plugged in, and no relay can help."""

import pytest

from e2e.hosts import are_neighbors, exchange, new_topic, ticket_of
from kits.stream_kit import both_ways, local
from lab.net import lab
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long, pytest.mark.net, pytest.mark.needs("lab")]
CONFIG = {"net": {"bind_v6": None, "port_mapping": False}, "enable_dht": False, "relay": {"mode": "disabled"}}


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.mark.parametrize("side", [0, 1], ids=["listener", "caller"])
async def test_chat_and_a_stream_go_on(side):
    with lab(delay_s=0.002) as net:
        there, here = hosts = net.host(), net.host()
        async with (
            node(prefix=there.prefix, config=CONFIG) as ada,
            node(prefix=here.prefix, config=CONFIG) as ben,
            local(host=there) as web,
            local(host=here) as app,
        ):
            room = {"key_hex": new_topic(), "mode": "signed"}
            topic = (await ada.call("topic.join", **room))["topic_id"]
            await ben.call("topic.join", **room, bootstrap=[await ticket_of(ada)])
            await are_neighbors(topic, ada, ben)
            await ada.call("stream.listen", topic_id=topic, alpn="web", **web.place)
            forward = await ben.call("stream.forward", topic_id=topic, alpn="web", peer=ada.endpoint_id)
            client, server = app.connect(forward), await web.accept()
            cable = hosts[side].address[:-1] + "2"
            hosts[side].ip(f"addr add {cable}/16 dev eth0", f"route add 10.201.0.0/17 dev eth0 src {cable}")
            await exchange(topic, ada, ben, 5)
            await both_ways(client, server, bytes(500_000))
            assert not [one for one in ada.events + ben.events if one["type"] == "topic.neighbor_down"]
