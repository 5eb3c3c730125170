"""`privacy.describe` against a capture of every datagram: exactly what it lists is sent."""

from __future__ import annotations

import time
from collections.abc import Sequence

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.reachability.port_mapping import ROUTER_PORT
from kukuri_sidecar.wire import upnp
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import parse_packet
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.krpc import AnnouncePeerQuery, Args, PutMutableQuery, Query
from kukuri_sidecar.wire.krpc_decode import decode
from kukuri_sidecar.wire.pkarr import packet_from_item
from kukuri_sidecar.wire.rendezvous_key import EPOCH_S, announce_key
from peers.capture import GATEWAY, Sent, captured
from peers.dht_server import dht_server
from peers.sidecar import Json, node

pytestmark = [
    pytest.mark.net,
    pytest.mark.anyio,
    pytest.mark.needs("lab"),
]


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


def query(sent: Sent) -> Args | None:
    try:
        message = decode(sent.payload)
    except DecodeError:
        return None
    return message.args if isinstance(message, Query) else None


def own(sent: Sequence[Sent], *but: str) -> list[Sent]:
    """Leave out datagrams of other processes in the namespace; `but` are their addresses."""
    others = {SocketAddr.parse(address).port for address in but}
    return [one for one in sent if one.source_port not in others]


def announced(sent: Sequence[Sent]) -> set[bytes]:
    return {args.info_hash for one in sent if isinstance(args := query(one), AnnouncePeerQuery)}


def keys(topic_id: str) -> set[bytes]:
    """Return the keys under which the topic's members announce themselves at this time."""
    epoch = int(time.time() // EPOCH_S)
    return {announce_key(TopicId.from_hex(topic_id), None, epoch + i) for i in (-1, 0, 1)}


async def test_what_is_published_is_what_is_described() -> None:
    """The record is in every `put`, the keys are in every announce, and only DHT nodes receive either."""
    with captured() as space:
        async with dht_server("--nodes", "4", prefix=space.prefix) as dht:
            config: Json = {"net": {}, "dht": {"bootstrap_nodes": dht.addresses}}
            async with node(config=config, prefix=space.prefix) as host:
                before = await host.call("privacy.describe")
                open_topic = (await host.call("topic.join", topic="open"))["topic_id"]
                quiet_topic = (await host.call("topic.join", topic="quiet", rendezvous={"schemes": []}))[
                    "topic_id"
                ]
                await host.wait("discovery.published", sink="dht", ok=True, timeout_s=30)
                await space.until(lambda one: isinstance(query(one), AnnouncePeerQuery))
                after = await host.call("privacy.describe")
        sent = own(space.datagrams(), *dht.addresses)

    items = [args.item for one in sent if isinstance(args := query(one), PutMutableQuery)]
    (row,) = after["published"]
    assert {item.public_key.hex() for item in items} == {host.endpoint_id}
    assert {str(a) for item in items for a in parse_packet(packet_from_item(item)).addresses} | {
        "endpoint_id"
    } == set(row["data"])
    assert (row["policy"], row["effective"]) == ("auto", "direct")
    assert row["last_sent_ms"] == pytest.approx(time.time() * 1000, abs=60_000)

    assert after["topics"] == [
        {"topic_id": open_topic, "rendezvous": ["announce"], "pkarr": False},
        {"topic_id": quiet_topic, "rendezvous": [], "pkarr": False},
    ]
    assert announced(sent)
    assert announced(sent) <= keys(open_topic)

    nodes = {SocketAddr.parse(address) for address in dht.addresses}
    router = {SocketAddr(GATEWAY, ROUTER_PORT), SocketAddr(*upnp.GROUP)}
    assert {SocketAddr(one.host, one.port) for one in sent} <= nodes | router
    assert any("our router hears" in sentence for sentence in after["observable"])
    assert any("DHT nodes see" in sentence for sentence in before["observable"])
    assert not any("name servers" in sentence for sentence in after["observable"])


async def test_when_nothing_may_be_said_nothing_is_sent() -> None:
    """With `none` for every sink, the DHT receives only lookups.

    Without the DHT there is no datagram at all.
    """
    silent: Json = {
        "publish": {"dht": "none", "provider": "none"},
        "rendezvous": {"schemes": []},
        "net": {"port_mapping": False},
    }
    with captured() as space:
        async with dht_server("--nodes", "4", prefix=space.prefix) as dht:
            config = {**silent, "dht": {"bootstrap_nodes": dht.addresses}}
            async with node(config=config, prefix=space.prefix) as host:
                await host.call("topic.join", topic="quiet")
                publication = (await host.call("discovery.publish"))["sinks"]
                assert [(one["ok"], one["error"]) for one in publication] == [(False, "no_addresses")]
                await space.until(lambda one: query(one) is not None)
                (row,) = (await host.call("privacy.describe"))["published"]
                assert (row["policy"], row["effective"], row["data"], row["last_sent_ms"]) == (
                    "none",
                    "none",
                    [],
                    None,
                )
        sent = own(space.datagrams(), *dht.addresses)
    assert sent
    assert not any(isinstance(query(one), PutMutableQuery | AnnouncePeerQuery) for one in sent)

    with captured() as space:
        async with node(config={**silent, "enable_dht": False}, prefix=space.prefix) as host:
            await host.call("topic.join", topic="quiet")
            assert (await host.call("discovery.publish"))["sinks"] == []
            described = await host.call("privacy.describe")
            assert described["published"] == []
            assert not any("DHT" in sentence for sentence in described["observable"])
        assert space.datagrams() == []
