"""The rules of streams, shown to scripted peers that lack a sidecar's own checks."""

import os
import select
import socket
import struct
from contextlib import asynccontextmanager

import pytest

from e2e.groups import bring, create, enter, invite, lists, pause
from e2e.hosts import until
from kits import quic_users
from kits.room_secrets import KEY_HEX
from kits.stream_kit import local
from kukuri_sidecar.net.local_socket import LocalSocket
from kukuri_sidecar.node.topics.invitation import decode_invitation
from kukuri_sidecar.rooms.streams.hub import Hub
from kukuri_sidecar.rooms.streams.limits import MAX_STREAMS
from kukuri_sidecar.wire import streams as wire
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.private_topic import TopicKeys
from kukuri_sidecar.wire.streams import HEAD_BYTES, ROOM_ALPN, TAG_BYTES, Code
from peers.sidecar import node

pytestmark = pytest.mark.anyio
KEYS = TopicKeys(bytes.fromhex(KEY_HEX))


def id_of(host):
    return EndpointId.from_hex(host.endpoint_id)


@asynccontextmanager
async def scripted(seed=None):
    peer = quic_users.Node(alpns=[ROOM_ALPN], seed=seed)
    async with quic_users.running(peer):
        yield peer


async def dial(peer, host, alpn=ROOM_ALPN):
    address, heard = SocketAddr.parse(host.address.partition("@")[2]), quic_users.Recorder()
    return await peer.endpoint.dial(id_of(host), [address], alpn, lambda _: heard, timeout_s=8), heard


def resets(heard):
    return {call[1]: call[2] for call in heard.calls if call[0] == "reset"}


async def answer_to(seed, keys, host):
    """Open a stream with a right head, and return the code of its refusal, or None if it is answered."""
    async with scripted(seed) as peer:
        connection, heard = await dial(peer, host)
        stream_id = connection.open_bi()
        connection.send(stream_id, wire.head(keys, peer.id, id_of(host), "web") + b"GET")
        await heard.until(lambda: heard.data or resets(heard))
        return None if heard.data else resets(heard)[stream_id]


async def test_the_access_key_lets_in_no_keeper_and_no_device_that_is_removed_in_doubt_or_only_invited():
    seeds = {name: os.urandom(32) for name in ("dan", "eve", "cem", "keeper", "invited")}
    async with (
        node() as ada,
        node(secret_key_hex=seeds["dan"].hex()) as dan,
        node(secret_key_hex=seeds["eve"].hex()) as eve,
        node(secret_key_hex=seeds["cem"].hex()) as cem,
        node(secret_key_hex=seeds["keeper"].hex()) as keeper,
        local() as web,
    ):
        topic = await create(ada)
        invitation = await invite(ada, topic, uses=50)
        keys = TopicKeys(decode_invitation(invitation).topic)
        await ada.call("stream.listen", topic_id=topic, alpn="web", **web.place)
        for host in (eve, dan):
            await enter(host, invitation)
        await lists(ada, topic, {ada: "owner", dan: "member", eve: "member"})
        assert await answer_to(seeds["eve"], keys, ada) is None
        await web.accept()
        for host in (ada, eve):
            await pause(host, topic)
        await enter(cem, invitation, dan.address)
        await pause(cem, topic)
        await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
        await ada.call("topic.join", topic_id=topic, bootstrap=[dan.address])
        await ada.wait("group.doubt")
        await bring(ada, topic, keeper, "keeper")
        answers = {name: await answer_to(seed, keys, ada) for name, seed in seeds.items() if name != "dan"}
        assert answers == dict.fromkeys(answers, Code.NOT_ADMITTED)
        assert web.is_untouched()
        await ada.call("group.confirm", topic_id=topic, endpoint_id=cem.endpoint_id)
        assert await answer_to(seeds["cem"], keys, ada) is None


@pytest.mark.parametrize(
    "answers",
    [("echo", "short", "none", "guess", "right"), pytest.param(["silence"], marks=pytest.mark.long)],
)
async def test_a_listener_gets_no_byte_of_the_app_before_it_has_proved_its_membership(answers):
    async with node() as ada, scripted() as peer, local() as app:
        topic = (await ada.call("topic.join", key_hex=KEY_HEX))["topic_id"]
        address = f"{peer.id.hex()}@{peer.bound[0]}"
        door = await ada.call("stream.forward", peer=address, topic_id=topic, alpn="web")
        proof, head = wire.proof(KEYS, peer.id, id_of(ada)), wire.head(KEYS, id_of(ada), peer.id, "web")
        for turn, answer in enumerate(answers):
            await (client := app.connect(door)).send(b"secret", end=True)
            connection, heard = await peer.arrival()
            stream_id = 4 * turn
            await heard.until(lambda: stream_id in heard.data)  # noqa: B023
            await ada.call("stream.list")  # By now, a hasty sidecar has read the app's bytes.
            if answer != "silence":
                data = {"echo": head[:TAG_BYTES], "short": proof[:-1], "none": b"", "guess": bytes(TAG_BYTES)}
                connection.send(stream_id, data.get(answer, proof) + b"!" * (answer == "right"), end=True)
            if answer == "right":
                await heard.until(lambda: stream_id in heard.ended)  # noqa: B023
                assert (heard.data[stream_id], await client.read()) == (head + b"secret", b"!")
            else:
                assert await client.is_reset()
                await ada.wait("stream.failed", reason="not_admitted")
                await heard.until(lambda: stream_id in resets(heard))  # noqa: B023
                assert heard.data[stream_id] == head


async def test_a_strangers_silent_streams_take_no_places():
    async with node() as ada, node() as ben, scripted() as peer, local() as web:
        for host in (ada, ben):
            topic = (await host.call("topic.join", key_hex=KEY_HEX))["topic_id"]
        await ada.call("stream.listen", topic_id=topic, alpn="web", **web.place)
        for _ in range(MAX_STREAMS // 15 + 1):
            connection, heard = await dial(peer, ada)
            for number in range(15):
                connection.send(connection.open_bi(announces=True), bytes(number % 2 * (HEAD_BYTES - 1)))
            connection.send(last := connection.open_bi(), bytes(HEAD_BYTES))
            await heard.until(lambda: resets(heard) == {last: Code.NOT_ADMITTED})  # noqa: B023
        assert (await ada.call("metrics.get"))["limits"]["streams"]["used"] == 0
        assert web.is_untouched()
        await web.pair(await ben.call("stream.forward", peer=ada.address, topic_id=topic, alpn="web"))


async def test_a_wrong_preamble_is_refused_at_its_first_byte():
    async with node() as ada, scripted() as peer, local() as web:
        topic = (await ada.call("topic.join", key_hex=KEY_HEX))["topic_id"]
        await ada.call("stream.listen", topic_id=topic, alpn="web", preamble="hello", **web.place)
        connection, heard = await dial(peer, ada)
        connection.send(stream := connection.open_bi(), wire.head(KEYS, peer.id, id_of(ada), "web") + b"x")
        await heard.until(lambda: resets(heard) == {stream: Code.NOT_ADMITTED})
        assert web.is_untouched()


async def test_a_service_speaks_first_also_on_a_stream_that_a_later_one_has_overtaken():
    async with node() as ada, scripted() as peer, local() as web:
        await ada.call("stream.listen", public=True, alpn="web", **web.place)
        connection, heard = await dial(peer, ada, "web")
        streams = connection.open_bi(), connection.open_bi(announces=True)
        for _ in streams:
            await (await web.accept()).send(b"first")
        await heard.until(lambda: heard.data == dict.fromkeys(streams, b"first"))


async def test_the_data_behind_a_refused_head_is_not_taken_for_another_head():
    """One batch of packets can bring both."""
    judged = []

    def judge(hub, stream_id, data):
        judged.append(data)
        hub.refuse(stream_id, Code.BUSY)
        return 0

    async with scripted() as caller, scripted() as listener:
        connection, _ = await caller.dial(listener, alpn=ROOM_ALPN)
        hub = Hub(connection, None, None, None, judge)
        for data in (b"head", b"rest"):
            hub.stream_data(connection, 0, data, False)
    assert judged == [b"head"]


async def test_a_reset_that_a_write_has_met_is_no_clean_end_for_the_reader():
    async with local() as web:
        raw = web.connect(web.place | {"path": None}).raw
        ours, theirs = LocalSocket(raw), (await web.accept()).raw
        theirs.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        theirs.close()

        async def has_news():
            return select.select([raw], [], [], 0)[0]

        await until(has_news, "reset")
        with pytest.raises(ConnectionError):
            ours.write(b"x")
        with pytest.raises(ConnectionError):
            ours.read(1)
