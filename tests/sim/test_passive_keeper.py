"""A keeper that joins groups passively: members call it, and nobody hears of the groups of others."""

from asyncio import sleep

import pytest
from msgspec.structs import replace

from e2e.groups import bring, create, invite, say
from kukuri_sidecar.node.topics.common_topics import CommonTopics
from kukuri_sidecar.node.topics.invitation import decode_invitation
from kukuri_sidecar.node.topics.inviting import accept
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.topic_tags import lists
from sim.town.host import NO_SERVERS, Host, machine, node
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


async def member(town):
    host = Host(await town.laptop(NO_SERVERS, router="none").start())
    host.info = await host.call("node.info")
    return host


@pytest.mark.parametrize("end", ["quit", "kill"])
@in_town
async def test_members_who_have_each_other_return_to_a_keeper_that_dials_nobody(town, end):
    server = await machine(town, town.new_folder(), FIXED_PORT).start()
    ada, ben = await member(town), await member(town)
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


@in_town
async def test_a_keeper_lists_a_group_only_to_its_devices_and_sends_nothing_after_them(town, monkeypatch):
    heard, frames = [], CommonTopics.frames

    def note(self, link, header, bodies):
        heard.extend((self._peers.own_id.hex(), body) for body in bodies if link.peer.hex() == server.id)
        frames(self, link, header, bodies)

    def listed(host):
        *_, body = (body for receiver, body in heard if receiver == host.endpoint_id)
        ids = bytes.fromhex(server.id), bytes.fromhex(host.endpoint_id)
        topics = (server.sidecar.node.topics.find(bytes.fromhex(one)) for one in (hers, his))
        return [lists(body, (one.topic_id, one.settings.rendezvous_secret), *ids) for one in topics]

    monkeypatch.setattr(CommonTopics, "frames", note)
    server = await machine(town, town.new_folder(), FIXED_PORT).start()
    endpoint = server.sidecar.node.endpoint
    async with node(town) as ada, node(town) as ben:
        await keep(server, ada, hers := await create(ada))
        before = len(heard)
        await keep(server, ben, his := await create(ben))
        assert {receiver for receiver, _ in heard[before:]} == {ben.endpoint_id}
        assert (listed(ada), listed(ben)) == ([True, False], [False, True])
        await bring(ada, hers, ben)
        await sleep(5)
        assert listed(ben) == [True, True]
        await ada.call("group.remove", topic_id=hers, endpoint_id=ben.endpoint_id)
        await sleep(5)
        await ben.laptop.call("node.set_offline", offline=True)
        await ben.laptop.call("node.set_offline", offline=False)
        await sleep(10)
        assert listed(ben) == [False, True]
        ben.laptop.sleep()
        await sleep(30)
        ada.laptop.sleep()
        await sleep(30)
        sent = endpoint.carried()
        await sleep(600)
        assert (endpoint.carried(), endpoint.dials.attempts) == (sent, 0)
        ada.laptop.wake()
        ben.laptop.wake()


@pytest.mark.parametrize(("max_peers", "known"), [(511, 1_024), (512, 1_024), (513, 1_026)])
@in_town
async def test_a_large_pool_remembers_twice_its_peers(town, max_peers, known):
    async with node(town, config={"max_peers": max_peers}) as host:
        peers = host.laptop.sidecar.node.peers
        for number in range(1_030):
            peers.learn(PeerHint(peer := EndpointId(number.to_bytes(32))), "gossip")
            peers.leases.hold(peer, "test")
        assert peers.fill()["known_peers"] == peers.fill()["peer_records"] == (known, known)
        await host.call("config.set", patch={"max_peers": 50})
        assert len(peers.book) == 1_024
