"""The packet counters of `metrics.get` equal a capture of the network exactly."""

from __future__ import annotations

import secrets
from contextlib import suppress

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire import krpc, local_record
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.krpc_decode import decode
from peers.capture import GATEWAY, Sent, captured
from peers.dht_server import dht_server
from peers.sidecar import Json, RpcError, node

pytestmark = [
    pytest.mark.net,
    pytest.mark.anyio,
    pytest.mark.needs("lab"),
]

DNS_PORT = 53
MDNS = "224.0.0.251"
INITIAL = 0xC0  # a long header of type Initial, RFC 9000 section 17.2.2; the low bits are protected
OFF: Json = {"enable_dht": False, "enable_dns": False, "enable_local": False}


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


def krpc_of(sent: Sent) -> object:
    try:
        return decode(sent.payload)
    except DecodeError:
        return None


def dials(packets: list[Sent], port: int) -> int:
    """Count the connection ids that a client on ``port`` chose for itself."""
    first = [
        sent.payload for sent in packets if sent.source_port == port and sent.payload[0] & 0xF0 == INITIAL
    ]
    ids = set()
    for packet in first:
        theirs = 6 + packet[5]
        ids.add(packet[theirs + 1 : theirs + 1 + packet[theirs]])
    return len(ids)


@pytest.mark.long
async def test_the_figures_are_those_of_the_capture() -> None:
    nobody = SecretKey(secrets.token_bytes(32)).endpoint_id.hex()
    with captured() as space:
        async with dht_server("--nodes", "10", prefix=space.prefix) as network:
            config = {
                "net": {"bind_v6": "off"},
                "dht": {"bootstrap_nodes": network.addresses, "mode": "server"},
                "dns": {"servers": [f"{GATEWAY}:{DNS_PORT}"], "timeout_ms": 200},
                "enable_local": True,
                "local": {"interfaces": ["eth"]},  # a multicast query is one packet per interface
            }
            async with node(config=config, prefix=space.prefix) as we:
                async with node(config={"enable_dht": False}, prefix=space.prefix) as they:
                    await we.call("topic.join", topic="a")
                    await we.call("discovery.publish", sinks=["dht"])
                    await we.call("peer.connect", peer=they.address)
                for peer in (nobody, f"{nobody}@{GATEWAY}:9"):
                    with suppress(RpcError):
                        await we.call("peer.connect", peer=peer, timeout_ms=5000)
                await we.call("config.set", patch=OFF)  # disable all sources, so that the counters stop
                await we.call("node.set_offline", offline=True)  # Only this waits for their last packets.
                figures = await we.call("metrics.get")
                port = int(we.info["bound"][0].rpartition(":")[2])
        packets = space.datagrams()
    ours = [krpc_of(sent) for sent in packets if sent.source_port == port]
    to_us = [krpc_of(sent) for sent in packets if sent.port == port]
    seen = {
        "dht.queries": sum(isinstance(message, krpc.Query) for message in ours),
        "dht.responses": sum(isinstance(message, krpc.Response) for message in to_us),
        "dht.requests_served": sum(isinstance(message, krpc.Response) for message in ours),
        "dns.queries": sum((sent.host, sent.port) == (GATEWAY, DNS_PORT) for sent in packets),
        "local.queries": sum(
            sent.host == MDNS and local_record.decode(sent.payload).is_question for sent in packets
        ),
        "connection_attempts": dials(packets, port),
    }
    told = {
        name: figures.get(name) or figures[name.partition(".")[0]][name.rpartition(".")[2]] for name in seen
    }
    assert told == seen
    assert min(seen.values()) > 0
