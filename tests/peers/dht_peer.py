"""Runs nodes of n0-mainline (tests/peers/dht-peer), the DHT crate behind iroh's address lookup.

async with rust_net(12) as net:
    await net.put(2, seed, b"value")
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, Target
from peers.peer import Event, RustPeer, binary, running

ANSWER_S = 30.0  # their lookups wait for every queried node


class RustNet:
    """A running network, or nodes in an existing one."""

    def __init__(self, peer: RustPeer) -> None:
        self.peer = peer
        self.addrs = [SocketAddr.parse(text) for text in peer.ready["addresses"]]

    async def put(
        self, node: int, seed: bytes, value: bytes, seq: int = 1, *, salt: bytes = b"", cas: int | None = None
    ) -> None:
        """Put a byte string; PeerError contains the reason of a failure."""
        fields = {"seed": seed.hex(), "value": value.hex(), "seq": seq, "salt": salt.hex(), "cas": cas}
        await self._do("put", node, **fields)

    async def get(self, node: int, key: EndpointId, salt: bytes = b"") -> tuple[bytes, int] | None:
        """Return value and seq of the newest item that it finds."""
        answer = await self._do("get", node, key=key.hex(), salt=salt.hex())
        items = [(seq, bytes.fromhex(value)) for value, seq in answer["items"]]
        seq, value = max(items, default=(0, None))
        return None if value is None else (value, seq)

    async def put_immutable(self, node: int, value: bytes) -> Target:
        """Put a byte string under its hash."""
        return Target(bytes.fromhex((await self._do("put_immutable", node, value=value.hex()))["target"]))

    async def get_immutable(self, node: int, target: Target) -> bytes | None:
        """Return the value with this hash."""
        value = (await self._do("get_immutable", node, target=target.hex()))["value"]
        return None if value is None else bytes.fromhex(value)

    async def announce(self, node: int, info_hash: Target, port: int | None) -> None:
        """Announce a port, or with None the node's own."""
        await self._do("announce", node, info_hash=info_hash.hex(), port=port)

    async def peers(self, node: int, info_hash: Target) -> set[SocketAddr]:
        """Return the peers that announced it."""
        answer = await self._do("peers", node, info_hash=info_hash.hex())
        return {SocketAddr.parse(text) for text in answer["peers"]}

    async def info(self, node: int) -> Event:
        """Return `node_id`, `public_address`, `contacts` and `is_serving`."""
        return await self._do("info", node)

    async def stop(self, nodes: Sequence[int]) -> None:
        """Stop these nodes."""
        await self.peer.command("stop", nodes=list(nodes))

    async def _do(self, name: str, node: int, **fields: object) -> Event:
        return await self.peer.command(name, within_s=ANSWER_S, node=node, **fields)


@asynccontextmanager
async def rust_net(
    count: int, bootstrap: Sequence[SocketAddr] = (), *, is_client: bool = False
) -> AsyncIterator[RustNet]:
    """Start ``count`` nodes, all at 127.0.0.1, in a new network or in that of ``bootstrap``."""
    command = [str(binary("dht-peer")), str(count)]
    if bootstrap:
        command += ["--bootstrap", ",".join(map(str, bootstrap))]
    if is_client:
        command.append("--client")
    async with running(command) as peer:
        yield RustNet(peer)
