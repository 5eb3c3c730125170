"""The key exchange that a sidecar agrees on with each kind of peer, read from the packets between them."""

import socket
from contextlib import asynccontextmanager
from functools import partial

import pytest

from kits.quic_packets import agreed_key_exchange, client_hello
from kits.udp_tap import udp_tap
from peers import released
from peers.peer import rust_peer
from peers.sidecar import RpcError, node

pytestmark = pytest.mark.anyio
TOPIC = "ab" * 32
PEERS = [
    pytest.param(node, "X25519MLKEM768", id="ours"),
    pytest.param(rust_peer, "X25519MLKEM768", id="iroh", marks=pytest.mark.interop),
    pytest.param(
        released.node, "X25519MLKEM768", id="released", marks=(pytest.mark.long, pytest.mark.last_release)
    ),
]


@asynccontextmanager
async def tapped(peer):
    """Yield an address that leads to the peer, and the datagrams that have passed it."""
    start, _, port = peer.address.rpartition(":")
    async with udp_tap(int(port)) as (tap, seen):
        yield f"{start}:{tap}", seen


@pytest.mark.parametrize("was_silent", [False, True])
@pytest.mark.parametrize(("start", "group"), PEERS)
async def test_we_dial(start, group, was_silent):
    config = {"connect": {"timeout_ms": 1_500}} if was_silent else None
    async with node(config=config) as ours, start() as theirs, tapped(theirs) as (address, seen):
        connect = partial(ours.call, "peer.connect")
        if was_silent:
            with socket.socket(type=socket.SOCK_DGRAM) as deaf:
                deaf.bind(("127.0.0.1", 0))
                nowhere = f"{address.rpartition(':')[0]}:{deaf.getsockname()[1]}"
                with pytest.raises(RpcError, match="dial_timeout"):
                    await connect(peer=nowhere, timeout_ms=60_000)
        await connect(peer=address)
    assert agreed_key_exchange(seen) == group
    hello = client_hello(seen[0])
    assert (len(hello) == 4 + int.from_bytes(hello[1:4])) == was_silent  # The first datagram has all of it.


@pytest.mark.parametrize(("start", "group"), PEERS)
async def test_they_dial(start, group):
    async with node() as ours, start() as theirs, tapped(ours) as (address, seen):
        await ours.join(TOPIC)
        await theirs.join(TOPIC, [address] if start is rust_peer else address)
        await ours.wait("topic.neighbor_up", topic_id=TOPIC)
    assert agreed_key_exchange(seen) == group
