"""A node with `relay.mode: only` meets every input that has an address. Their author hears no packet."""

import socket
from base64 import b64encode
from contextlib import AsyncExitStack, suppress
from ipaddress import ip_address

import anyio
import pytest

from e2e.groups import bring, create, invite
from e2e.hosts import are_neighbors, join, new_topic, ticket_of, until
from kukuri_sidecar.wire.addr import EndpointAddr, SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.ticket import encode_ticket
from lab.internet import NETWORK
from lab.net import lab, needs_lab
from lab.wire import inside
from peers.serve import serving
from peers.sidecar import RpcError, node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]
ALL_PROTOCOLS, TCP, UDP = socket.htons(3), 6, 17
WITH_RESOLVER = ("sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"')


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def listen(listener, speaker, heard):
    """Note the protocol and the port of each packet from ``speaker``, whether or not a server waits there."""
    with inside(listener.name):
        card = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, ALL_PROTOCOLS)
    with card:
        while True:
            await anyio.wait_readable(card)
            packet = card.recv(64)
            if packet[0] >> 4 == 4 and packet[12:16] == ip_address(speaker.address).packed:
                heard.add((packet[9], int.from_bytes(packet[22:24])))


async def redirect(host, port, target, asked):
    async def answer(stream):
        with suppress(anyio.EndOfStream, anyio.BrokenResourceError):
            async with stream:
                asked.append(await stream.receive())
                await stream.send(b"HTTP/1.1 307 \r\nLocation: %b\r\nContent-Length: 0\r\n\r\n" % target)

    with inside(host.name):
        server = socket.create_server((host.address, port))
    async with await anyio.abc.SocketListener.from_socket(server) as listener:
        await listener.serve(answer)


async def fails(host, method, **params):
    with pytest.raises(RpcError) as caught:
        await host.call(method, **params)
    return str(caught.value)


async def has_published(host):
    return [one["ok"] for one in (await host.call("discovery.publish", sinks=["pkarr"]))["sinks"]] == [True]


async def test_a_stranger_hears_nothing_until_foreign_relays_are_allowed(tmp_path):
    heard, redirected = set(), []
    async with AsyncExitStack() as stack:
        net = stack.enter_context(lab(network=NETWORK))
        servers, home, den = net.host(), net.host(), net.host()
        (tmp_path / "resolv.conf").write_text(f"nameserver {den.address}\n")
        ours, his, records, moved = (
            f"http://{one.address}:{port}/"
            for one, port in ((servers, 80), (den, 80), (servers, 81), (servers, 82))
        )
        for mode, host, port in ("relay", servers, 80), ("relay", den, 80), ("pkarr-relay", servers, 81):
            bind = f"{host.address}:{port}"
            await stack.enter_async_context(serving(mode, "--bind", bind, prefix=host.prefix))
        shared = {"enable_pkarr": True, "rendezvous": {"pkarr": True}, "net": {"port_mapping": False}}
        strange = shared | {"relay": {"mode": "fallback", "urls": [his]}, "pkarr": {"relays": [records]}}
        hidden = shared | {
            "relay": {"mode": "only", "urls": [ours, moved]},
            "pkarr": {"relays": [records, moved]},
            "connect": {"timeout_ms": 1000},
        }
        eve, keeper = [
            await stack.enter_async_context(node(prefix=den.prefix, config=strange)) for _ in range(2)
        ]
        tasks = await stack.enter_async_context(anyio.create_task_group())
        stack.callback(tasks.cancel_scope.cancel)
        tasks.start_soon(listen, den, home, heard)
        tasks.start_soon(redirect, servers, 82, his.encode(), redirected)

        # Eve lays out what she can, and stays away so that Ada has to call.
        for one in eve, keeper:
            await until(lambda one=one: has_published(one), "a record with her relay")
        await bring(eve, group := await create(eve), keeper, role="keeper")
        invitation, garden = await invite(eve, group), await join(eve, topic="garden")
        blob = (await eve.call("blob.add", data_b64=b64encode(b"bait").decode()))["ticket"]
        eves_ticket = await ticket_of(eve)

        async def is_listed():
            searches = (await eve.call("topic.diagnose", topic_id=garden, timeout_ms=0))["searches"]
            return any(one["way"] == "pkarr" and one["announced"] for one in searches)

        await until(is_listed, "her entry under the topic's name")
        for one in eve, keeper:
            await one.call("config.set", patch={"offline": True})
        nobody = [EndpointId(SecretKey(bytes([n]) * 32).endpoint_id) for n in range(3)]
        baits = [
            encode_ticket(EndpointAddr(nobody[0], (SocketAddr(den.address, 9),), (his,))),
            encode_ticket(EndpointAddr(nobody[1], (), ("http://relay.eve.test/",))),
            f"{nobody[2].hex()}@laptop.eve.test:9",
        ]

        prefix = (*home.prefix, *WITH_RESOLVER, str(tmp_path / "resolv.conf"))
        ada = await stack.enter_async_context(node(prefix=prefix, config=hidden))
        await ada.call("topic.join", topic="garden")
        await ada.wait("discovery.peer_found", topic_id=garden, endpoint_id=eve.endpoint_id)
        for peer in keeper.endpoint_id, eves_ticket, *baits[:2]:
            assert "relay.allow_foreign" in await fails(ada, "peer.connect", peer=peer)
        await fails(ada, "peer.connect", peer=baits[2])
        await fails(ada, "peer.send", endpoint_id=baits[0], payload_b64="aGk=", timeout_ms=1000)
        await fails(ada, "blob.get", ticket=blob, peers=baits)
        await ada.call("topic.join", invitation=invitation)
        await ada.join(baited := new_topic(), *baits)

        async def diagnose(topic, peer):
            findings = (await ada.call("topic.diagnose", topic_id=topic, timeout_ms=3000))["findings"]
            assert peer in next(one for one in findings if one["code"] == "foreign_relay")["peers"]

        async with anyio.create_task_group() as diagnoses:
            diagnoses.start_soon(diagnose, garden, eve.endpoint_id)
            diagnoses.start_soon(diagnose, group, keeper.endpoint_id)
            diagnoses.start_soon(diagnose, baited, nobody[1].hex())
            diagnoses.start_soon(lambda: ada.call("diagnostics.run", checks=["bootstrap.each"]))

        # Eve can call Ada. When she has left, Ada tries to call back.
        await eve.call("config.set", patch={"offline": False})
        await eve.call("topic.join", topic="garden", bootstrap=[await ticket_of(ada)])
        await are_neighbors(garden, ada, eve)
        await eve.publish(garden, b"where are you?")
        assert await ada.wait_messages(garden, 1) == [b"where are you?"]
        await eve.call("config.set", patch={"offline": True})
        await ada.wait("topic.neighbor_down", topic_id=garden)
        await fails(ada, "peer.connect", peer=eve.endpoint_id)
        assert (heard, bool(redirected)) == (set(), True)

        await ada.call("config.set", patch={"relay": {"allow_foreign": True}})
        for bait in baits[:2]:
            await fails(ada, "peer.connect", peer=bait)
        assert heard == {(TCP, 80), (UDP, 53)}
        assert "also sees our IP address" in (await ada.call("privacy.describe"))["observable"][0]
