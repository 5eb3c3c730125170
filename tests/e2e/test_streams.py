"""The host's own protocols between real processes."""

import socket
import stat
import struct
import tempfile
from contextlib import suppress
from random import Random

import anyio
import pytest

from e2e.groups import bring, create, invite, lists, pause
from e2e.hosts import black_hole, meet, new_topic, refused, until
from kits.room_secrets import KEY_HEX
from kits.stream_kit import both_ways, local
from kukuri_sidecar.rooms.streams import limits
from peers.sidecar import node

pytestmark = pytest.mark.anyio
WEB = {"alpn": "web"}
NO_DHT = {"enable_dht": False}  # A failed dial would wait for its search.


async def forward(host, peer, **params):
    return await host.call("stream.forward", peer=peer.address, **WEB | params)


async def fails(host, service, door, reason):
    with suppress(ConnectionResetError):  # It can come before ``connect`` has returned.
        assert await service.connect(door).is_reset()
    event = await host.wait("stream.failed", stream=door["stream"])
    assert event["reason"] == reason


async def count(host):
    return sum(len(one["connections"]) for one in (await host.call("stream.list"))["streams"])


async def has(host, wanted):
    async def is_so():
        return await count(host) == wanted

    await until(is_so, f"{wanted} streams")


async def test_only_members_get_in_and_a_removal_cuts_their_streams():
    async with (
        node() as ada,
        node() as ben,
        node(config=NO_DHT) as keeper,
        node() as eve,
        local() as web,
        local() as other,
    ):
        topic, second = await create(ada), await create(ada, "second")
        person = (await bring(ada, topic, ben))["person"]
        await bring(ada, second, ben)
        await bring(ada, topic, keeper, "keeper")
        for room, service in ((topic, web), (second, other)):
            await ada.call("stream.listen", topic_id=room, **WEB, **service.place)
        spare = await ada.call("stream.listen", topic_id=topic, alpn="spare", **web.place)
        await ada.call("stream.close", stream=spare["stream"])  # The others must go on listening.
        await refused(keeper, "mode_mismatch", "stream.forward", peer=ada.address, topic_id=topic, **WEB)
        await ada.call("stream.listen", alpn="unused", peers=[], port=1)
        await fails(keeper, web, await forward(keeper, ada), "not_listening")
        await fails(ben, web, await forward(ben, ada, topic_id=topic, alpn="別"), "not_listening")
        own = (await eve.call("topic.join", key_hex=KEY_HEX))["topic_id"]
        await fails(eve, web, await forward(eve, ada, topic_id=own), "not_admitted")
        assert web.is_untouched()

        door = await forward(ben, ada, topic_id=topic)
        client, server = await web.pair(door)
        await server.send(b"I speak first")
        assert await client.read(13) == b"I speak first"
        (listed,) = (await ada.call("stream.list"))["streams"][0]["connections"]
        assert (listed["endpoint_id"], listed["person"]) == (ben.endpoint_id, person)
        assert listed["source_port"] == server.raw.getpeername()[1]
        stays = await other.pair(await forward(ben, ada, topic_id=second))
        await ada.call("group.remove", topic_id=topic, endpoint_id=person)
        assert await client.is_reset() and await server.is_reset()  # noqa: PT018
        assert (await ada.wait("stream.failed", endpoint_id=ben.endpoint_id))["reason"] == "cut"
        await ben.wait("stream.failed", stream=door["stream"], reason="cut")
        await fails(ben, web, door, "not_admitted")
        await stays[0].send(b"still", end=True)
        assert (await stays[1].read(), web.is_untouched()) == (b"still", True)


async def test_a_device_that_is_removed_unawares_or_only_invited_has_the_key_and_stays_out():
    async with node() as ada, node() as ben, node() as cem, local() as web:
        topic = await create(ada)
        await bring(ada, topic, ben)
        await ada.call("stream.listen", topic_id=topic, **WEB, **web.place)
        invitation = await invite(ada, topic)
        (open_one,) = [
            one
            for one in (await ada.call("group.invitations", topic_id=topic))["invitations"]
            if one["state"] == "open"
        ]
        await ada.call("group.withdraw", topic_id=topic, invitation_id=open_one["invitation_id"])
        await cem.call("topic.join", invitation=invitation)
        await fails(cem, web, await forward(cem, ada, topic_id=topic), "not_admitted")
        await ben.call("stream.listen", topic_id=topic, **WEB, **web.place)
        door = await forward(ada, ben, topic_id=topic)
        await pause(ben, topic)
        await ada.call("group.remove", topic_id=topic, endpoint_id=ben.endpoint_id)
        await lists(ada, topic, {ada: "owner"})
        await fails(ada, web, door, "not_admitted")
        assert web.is_untouched()


@pytest.mark.repeated
@pytest.mark.parametrize("cause", ["block", "pause", "leave", "offline", "close", "kill"])
async def test_a_cut_is_a_reset(cause):
    async with node() as ada, node() as ben, local() as web:
        for host in (ada, ben):
            topic = (await host.call("topic.join", key_hex=KEY_HEX))["topic_id"]
        listener = await ada.call("stream.listen", topic_id=topic, **WEB, **web.place)
        client, server = await web.pair(await forward(ben, ada, topic_id=topic))
        await client.send(b"x")
        await server.read(1)
        method, params = {
            "block": ("peer.set", {"endpoint_id": ben.endpoint_id, "blocked": True}),
            "pause": ("topic.leave", {"topic_id": topic, "forget": False}),
            "leave": ("topic.leave", {"topic_id": topic}),
            "offline": ("node.set_offline", {"offline": True}),
            "close": ("stream.close", listener),
        }.get(cause, (None, None))
        if method is None:
            ada.process.kill()
        else:
            await ada.call(method, **params)
            assert await client.is_reset()
            assert len((await ada.call("stream.list"))["streams"]) == (cause not in ("leave", "close"))
        assert await server.is_reset()


async def test_a_forward_dials_anew_once_its_killed_peer_is_back():
    async with node() as ben, local() as web:
        door = None
        for _ in range(2):
            async with node(secret_key_hex="cd" * 32) as ada:
                await ada.call("stream.listen", peers=[ben.endpoint_id], **WEB, **web.place)
                await ada.call("peer.connect", peer=ben.address)
                door = door or await forward(ben, ada)
                await has_come(ben, ada)
                client, server = await web.pair(door)
                await both_ways(client, server, b"hello")
                ada.process.kill()


async def has_come(host, peer):
    async def is_so():
        return peer.address.split("@")[1] in str((await host.call("peer.list"))["peers"])

    await until(is_so, "the new address")


@pytest.mark.repeated
@pytest.mark.parametrize("options", [{}, {"preamble": "hello", "connection_per_stream": True}], ids=len)
async def test_bytes_and_ends_pass_both_ways_for_listed_peers(options):
    async with node() as ada, node() as ben, node() as eve, local() as web:
        preamble = options.get("preamble", "")
        await ada.call("stream.listen", peers=[ben.endpoint_id], preamble=preamble, **WEB, **web.place)
        await fails(eve, web, await forward(eve, ada, **options), "not_admitted")
        door, data = await forward(ben, ada, **options), Random(1).randbytes(3 << 20)
        for _ in range(limits.MAX_CONNECTIONS_PER_PEER + 2):
            client, server = await web.pair(door)
            await server.send(b"first", end=True)
            assert await client.read() == b"first"
            await client.send(b"last", end=True)
            assert await server.read() == b"last"
        await both_ways(*await web.pair(door), data)
        client, server = await web.pair(door)
        server.raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        server.raw.close()
        assert await client.is_reset()
        if preamble:
            await fails(ben, web, await forward(ben, ada, preamble="howdy"), "not_admitted")
        web.listener.close()
        await fails(ben, web, door, "no_service")
        for host in (ada, ben):
            await has(host, 0)


async def test_stalled_readers_hold_up_no_other_stream_and_lose_nothing():
    async with node() as ada, node() as ben, local() as web:
        await ada.call("stream.listen", public=True, **WEB, **web.place)
        door, data = await forward(ben, ada), Random(1).randbytes(12 << 20)
        stalled = [await web.pair(door) for _ in range(3)]
        async with anyio.create_task_group() as tasks:
            for client, _ in stalled:
                tasks.start_soon(lambda one=client: one.send(data, end=True))

            async def is_stalled():
                return (await ada.call("metrics.get"))["limits"]["stream_unread_bytes"]["used"] > 2 << 20

            await until(is_stalled, "full sockets")
            client, server = await web.pair(door)
            tasks.start_soon(lambda: client.send(data[: 2 << 20], end=True))
            assert await server.read() == data[: 2 << 20]
            assert await stalled[0][1].read() == data
            tasks.cancel_scope.cancel()


async def test_the_bounds_refuse_clearly():
    async with node() as ada, node() as ben, local() as web:
        await ada.call("stream.listen", public=True, **WEB, **web.place)
        door = await forward(ben, ada)
        for _ in range(limits.MAX_PUBLIC_STREAMS_PER_PEER):
            await web.pair(door)
        await fails(ben, web, door, "busy")
        await ben.call("stream.close", stream=door["stream"])
        await has(ada, 0)
        for alpn in "ab":
            await ada.call("stream.listen", alpn=alpn, peers=[ben.endpoint_id], **web.place)
            door = await forward(ben, ada, alpn=alpn)
            for _ in range(limits.MAX_STREAMS_PER_CONNECTION):
                await web.pair(door)
        assert await count(ada) == limits.MAX_STREAMS
        await fails(ben, web, door, "busy")
        for number in range(limits.MAX_ENDS - 3):
            await ada.call("stream.listen", alpn=str(number), public=True, port=1)
        await refused(ada, "limit_reached", "stream.listen", alpn="more", public=True, port=1)


async def test_wrong_params_are_named_and_an_absent_peer_is_told():
    async with node(config=NO_DHT | {"connect": {"timeout_ms": 300}}) as ada, node() as ben, local() as web:
        await meet(public := new_topic(), ada, ben)
        good = WEB | web.place | {"public": True}
        for change in (
            {"public": False},
            {"peers": []},
            {"port": None},
            {"path": "/tmp/also"},  # noqa: S108
            *({"alpn": one} for one in ("", "x" * 256, "é", "/iroh-gossip/1", "/kukuri-sidecar/streams/1")),
        ):
            await refused(ada, "invalid_params", "stream.listen", **good | change)
        await ada.call("stream.listen", **good | {"alpn": "x" * 255})
        await refused(ada, "mode_mismatch", "stream.listen", topic_id=public, **WEB, **web.place)
        await refused(ada, "address_in_use", "stream.forward", peer=ben.address, **WEB, **web.place)
        with black_hole() as hole:
            absent = "3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29"
            door = await ada.call("stream.forward", peer=f"{absent}@{hole}", **WEB)
            waiting = [web.connect(door) for _ in range(6)]
            await fails(ada, web, door, "unreachable")
            assert all([await one.is_reset() for one in waiting])
            await has(ada, 0)
            assert sum(one["type"] == "stream.failed" for one in ada.events) < 6, "they share a dial"


async def test_unix_sockets_are_private_name_their_peer_and_outlast_a_new_identity():
    with tempfile.TemporaryDirectory() as folder:  # The path of a socket must be short.
        door_path, file = anyio.Path(folder, "door"), anyio.Path(folder, "file")
        async with node() as ada, node() as ben, local(f"{folder}/web") as web:
            await ada.call("stream.listen", public=True, name_peer=True, **WEB, **web.place)
            await file.write_text("kept")
            for taken in (str(file), web.place["path"]):
                await refused(ben, "address_in_use", "stream.forward", peer=ada.address, path=taken, **WEB)
            await web.accept()  # The look at whether somebody listens.
            with socket.socket(socket.AF_UNIX) as dead:
                dead.bind(str(door_path))
            door = await forward(ben, ada, path=str(door_path))
            assert (stat.S_IMODE((await door_path.stat()).st_mode), await file.read_text()) == (0o600, "kept")
            new_id = (await ben.call("identity.rotate"))["endpoint_id"]
            client, server = await web.pair(door)
            await client.send(b"hi", end=True)
            assert await server.read() == f"{new_id}\nhi".encode()
            assert await ben.call("stream.close", stream=door["stream"]) == {"was_open": True}
            assert not await door_path.exists()


@pytest.mark.needs("proc")  # Only Linux has a second loopback address by default.
async def test_a_forward_listens_at_one_loopback_address():
    async with node() as ada, node() as ben:
        port = (await forward(ben, ada))["port"]
        with pytest.raises(ConnectionRefusedError), socket.create_connection(("127.0.0.2", port)):
            pass
