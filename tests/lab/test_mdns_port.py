"""A real process on a host where another program holds the port of mDNS."""

import socket
from contextlib import ExitStack

import pytest

from e2e.hosts import are_neighbors, health_of, join
from lab.net import lab, needs_lab
from lab.wire import inside
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]
NEARBY = {"net": {"port_mapping": False}, "enable_dht": False, "enable_local": True}


@pytest.fixture
def anyio_backend():
    return "asyncio"


def hold_port(stack, host, family):
    with inside(host.name):
        udp = stack.enter_context(socket.socket(family, socket.SOCK_DGRAM))
    if family == socket.AF_INET6:
        udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    udp.bind(("", 5353))


async def findings(host, topic):
    return (await host.call("topic.diagnose", topic_id=topic))["findings"]


async def test_a_taken_port_is_named_and_members_meet_when_it_is_free():
    with lab() as net, ExitStack() as other_program:
        adas, bens = net.host(), net.host()
        for family in (socket.AF_INET, socket.AF_INET6):
            hold_port(other_program, adas, family)
        async with (
            node(prefix=adas.prefix, config=NEARBY) as ada,
            node(prefix=bens.prefix, config=NEARBY) as ben,
        ):
            topic, _ = [await join(one, topic="garden") for one in (ada, ben)]
            detail = (await health_of(ada, "local", "failed"))["detail"]
            assert "5353" in detail
            assert "end it" in detail
            found = await findings(ada, topic)
            assert found[0]["code"] == "multicast_port_taken"
            assert "5353" in found[0]["message"]
            assert "End it" in found[0]["remedy"]
            assert "no_way_to_meet" not in [one["code"] for one in found]
            unsearched = await join(ada, topic="shed", rendezvous={"schemes": []})
            assert [one["code"] for one in await findings(ada, unsearched)] == ["no_way_to_meet"]

            other_program.close()
            await health_of(ada, "local", "ok")
            await are_neighbors(topic, ada, ben)


@pytest.mark.long
async def test_a_port_that_is_taken_only_for_ipv4_is_named_too():
    with lab() as net, ExitStack() as other_program:
        adas = net.host()
        hold_port(other_program, adas, socket.AF_INET)
        async with node(prefix=adas.prefix, config=NEARBY) as ada:
            topic = await join(ada, topic="garden")
            assert "5353" in (await health_of(ada, "local", "degraded"))["detail"]
            assert (await findings(ada, topic))[0]["code"] == "multicast_port_taken"
            other_program.close()
            await health_of(ada, "local", "ok")
