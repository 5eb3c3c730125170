"""`enable_dht: false` means no DHT packet at all: every datagram of the process is captured."""

from __future__ import annotations

import secrets
from contextlib import suppress

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.config.fields import PUBLIC_BOOTSTRAP_NODES
from kukuri_sidecar.wire.addr import HostPort
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.krpc_decode import decode
from peers.capture import Sent, captured
from peers.sidecar import Json, RpcError, node

pytestmark = [
    pytest.mark.net,
    pytest.mark.anyio,
    pytest.mark.needs("lab"),
]

DNS_PORT = 53
BLACK_HOLE = "198.18.7.7"  # routed, but no host has this address
LITERAL_NODE = "198.18.8.8:6881"


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


def is_krpc(sent: Sent) -> bool:
    try:
        decode(sent.payload)
    except DecodeError:
        return False
    return True


async def datagrams(*, enable_dht: bool) -> list[Sent]:
    """Make every call that uses the DHT; return the datagrams of the process, bound to its default addresses.

    The last call ends with the timeout of a dial to an unreachable address, so every lookup has had five
    seconds.
    """
    config: Json = {
        "enable_dht": enable_dht,
        "net": {"port_mapping": False},
        "dht": {"bootstrap_nodes": [*PUBLIC_BOOTSTRAP_NODES, LITERAL_NODE]},
    }
    nobody = SecretKey(secrets.token_bytes(32)).endpoint_id.hex()
    with captured() as space:
        async with node(config=config, prefix=[*space.prefix, "env", "KUKURI_TEST_GUARD="]) as host:
            await host.call("topic.join", topic="a", rendezvous={"schemes": ["announce", "tracker"]})
            await host.call(
                "topic.join", topic="b", rendezvous={"secret_b64": "c2VjcmV0"}, bootstrap=[nobody]
            )
            for method, params in (
                ("discovery.publish", {}),
                ("discovery.resolve", {"endpoint_id": nobody}),
                ("peer.connect", {"peer": nobody}),
            ):
                with suppress(RpcError):
                    await host.call(method, **params)
            with pytest.raises(RpcError, match="dial_timeout"):
                await host.call("peer.connect", peer=f"{nobody}@{BLACK_HOLE}:4433", timeout_ms=5_000)
        return space.datagrams()


async def test_switched_off_means_no_dht_packet_at_all() -> None:
    """The DNS lookup of a bootstrap host's name is not sent either. Only the requested dial remains."""
    sent = await datagrams(enable_dht=False)
    assert {(one.host, one.port) for one in sent} == {(BLACK_HOLE, 4433)}
    assert not any(map(is_krpc, sent))


async def test_switched_on_the_same_would_have_been_seen() -> None:
    sent = await datagrams(enable_dht=True)
    assert {str(HostPort(one.host, one.port)) for one in sent if is_krpc(one)} == {LITERAL_NODE}
    assert any(one.port == DNS_PORT for one in sent)
