"""A keeper that joins groups passively: members call it, and nobody hears of the groups of others."""

from asyncio import sleep

import pytest
from msgspec.structs import replace

from e2e.groups import bring, create, invite, say
from kukuri_sidecar.node.topics.invitation import decode_invitation
from kukuri_sidecar.node.topics.inviting import accept
from sim.town.host import machine, node
from sim.town.town import in_town

FIXED_PORT = {"net": {"bind_v4": "0.0.0.0:4433"}}


async def join(server, line):
    request = accept(decode_invitation(line), server.sidecar.node.context.config)
    with server._running():
        await server.sidecar.node.topics.join(replace(request, is_passive=True))


async def keep(server, host, topic):
    """Have ``host`` call the server and let it into a group."""
    line = await invite(host, topic, role="keeper")
    await host.call("topic.join", topic_id=topic, bootstrap=[f"{server.id}@{server.ip}:4433"])
    await sleep(1)
    await join(server, line)
    await sleep(5)
    assert host.endpoint_id in server.neighbors(topic)
    return line


def stored(server, topic):
    return len(server.sidecar.node.history.open[bytes.fromhex(topic)].store)


@pytest.mark.parametrize("end", ["quit", "kill"])
@in_town
async def test_members_who_have_each_other_return_to_a_keeper_that_dials_nobody(town, end):
    server = await machine(town, town.new_folder(), FIXED_PORT).start()
    async with node(town) as ada, node(town) as ben:
        await bring(ada, topic := await create(ada), ben)
        line = await keep(server, ada, topic)
        before = stored(server, topic)
        await getattr(server, end)()
        await say(ben, topic, b"meanwhile")
        await sleep(40)
        await join(await server.start(), line)
        await sleep(60)
        assert stored(server, topic) == before + 1
    assert server.sidecar.node.endpoint.dials.attempts == 0
