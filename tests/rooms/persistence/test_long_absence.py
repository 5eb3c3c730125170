"""What a node knows of its peers when it starts after a day, a month or a year."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import anyio
import pytest

from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.startup import NodeOptions
from kukuri_sidecar.node.topics.topics import JoinRequest
from kukuri_sidecar.rooms.persistence.memory import HINTS_FILE
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey
from peers.sidecar import LOOPBACK

pytestmark = pytest.mark.anyio

TOPIC = TopicId(b"t" * 32)
MEMBER, KEPT, STRANGER, KEEPER, RELAYED = (SecretKey(bytes([n]) * 32).endpoint_id for n in range(1, 6))
PLACE = HostPort("127.0.0.1", 9)
RELAY = "http://127.0.0.1:9/"


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@asynccontextmanager
async def running(folder: Path) -> AsyncIterator[Node]:
    """Run a node that does not dial, as nobody listens at the addresses above."""
    node = await Node.open(NodeOptions(data_dir=folder, config=LOOPBACK), lambda _: None)
    node.peers.want = lambda *_, **__: False
    node.peers.roll_call = lambda _: None
    async with anyio.create_task_group() as tasks:
        await tasks.start(node.run)
        yield node
        await node.shutdown(2)
        tasks.cancel_scope.cancel()


@pytest.mark.parametrize("days", [-365, 1, 31, 365])
async def test_the_ways_to_members_and_kept_peers_do_not_expire(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, days: int
) -> None:
    keeper = PeerHint(KEEPER, (HostPort("localhost", 9),), (RELAY,))  # named, but never reached
    async with running(tmp_path) as node:
        for peer in (MEMBER, KEPT, STRANGER):
            node.peers.book.prove(peer, PLACE, node.context.wall_ms())
        node.peers.book.learn(RELAYED, (), "gossip", [RELAY])
        node.peers.keep([KEPT, RELAYED], persist=True)
        await node.topics.join(
            JoinRequest(TOPIC, None, (PeerHint(MEMBER), keeper), None, None, remember=True)
        )
    read = time.time_ns
    monkeypatch.setattr(time, "time_ns", lambda: read() + days * 86_400 * 10**9)
    for _ in range(2):  # The second start reads what the first has saved.
        async with running(tmp_path) as node:
            book = node.peers.book
            assert book.hosts(MEMBER) == book.hosts(KEPT) == (PLACE,)
            assert book.hosts(STRANGER) == ((PLACE,) if days < 30 else ())
            assert book.from_host(KEEPER) == keeper
            assert (book.relays(RELAYED), book.from_host(RELAYED).relay_urls) == ((RELAY,), ())
            assert node.peers.kept == {KEPT, RELAYED}


async def test_hints_are_saved_only_while_a_remembered_topic_needs_them(tmp_path: Path) -> None:
    request = JoinRequest(TOPIC, None, (PeerHint(KEEPER, (PLACE,)),), None, None, remember=True)
    async with running(tmp_path):
        pass
    assert not (tmp_path / HINTS_FILE).exists()
    async with running(tmp_path) as node:
        await node.topics.join(request)
        assert KEEPER.hex() in (tmp_path / HINTS_FILE).read_text()
    async with running(tmp_path) as node:
        await node.topics.leave(TOPIC)
    assert KEEPER.hex() not in (tmp_path / HINTS_FILE).read_text()
