"""`make dumbpipe`: streams to and from the real dumbpipe, between two hosts of the lab."""

import os

import anyio
import pytest

from e2e.hosts import ticket_of
from kits.stream_kit import both_ways, local
from kukuri_sidecar.rooms.streams.limits import MAX_CONNECTIONS_PER_PEER
from lab.net import lab, needs_lab
from peers.dumbpipe import PROTOCOL, connecting, door_of, dumbpipe, listening, ticket_from
from peers.sidecar import DEADLINE_S, node

pytestmark = [pytest.mark.slow, pytest.mark.net, pytest.mark.anyio, needs_lab]
ANYWHERE = {"net": {"bind_v6": None}}


async def use(app, door, web):
    """Open more connections in turn than a peer may have at a time; each side speaks first in some."""
    for turn in range(MAX_CONNECTIONS_PER_PEER + 2):
        ends = app.connect(door), await web.accept()
        await both_ways(*(ends if turn % 2 else ends[::-1]), os.urandom(3_000_000 if turn < 2 else 100))


async def test_both_directions():
    with lab(delay_s=0.005) as net:
        here, there = net.host(), net.host()
        async with (
            node(prefix=here.prefix, config=ANYWHERE) as ada,
            local(host=here) as ours,
            local(host=there) as theirs,
            listening(there, theirs.place["port"]) as listener,
            connecting(there, ticket := await ticket_of(ada)) as connector,
        ):
            await ada.call("stream.listen", public=True, **PROTOCOL, **ours.place)
            async with dumbpipe(there, "connect", ticket) as by_stdio:
                await by_stdio.stdin.send(b"from stdin")
                await by_stdio.stdin.aclose()
                server = await ours.accept()
                assert await server.read() == b"from stdin"
                await server.send(b"to stdout", end=True)
                with anyio.fail_after(DEADLINE_S):
                    assert (await by_stdio.wait(), await by_stdio.stdout.receive()) == (0, b"to stdout")
            await use(theirs, await door_of(connector), ours)
            peer = await ticket_from(listener)
            door = await ada.call("stream.forward", peer=peer, connection_per_stream=True, **PROTOCOL)
            await use(ours, door, theirs)
            assert [one for one in ada.events if one["type"] == "stream.failed"] == []
