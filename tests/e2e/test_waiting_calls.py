"""Calls that wait for the network hold up no other call."""

import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from e2e.direct_calls import inbox, to
from e2e.hosts import black_hole, meet, new_topic, nodes, refusal, refused
from peers.sidecar import Json, Sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]

BOUND = 32 + 256  # what released hosts may have outstanding
LONG_MS = 60_000
CONFIG = {"gossip": {"max_message_bytes": 1 << 20}}


@pytest.fixture(scope="module")
async def pair() -> AsyncIterator[tuple[Sidecar, Sidecar, str]]:
    """Two neighbours and their topic."""
    async with nodes(2, config=CONFIG) as (ours, theirs):
        await meet(topic := new_topic(), ours, theirs)
        yield ours, theirs, topic


async def limits(host: Sidecar) -> dict[str, Json]:
    return (await host.call("metrics.get"))["limits"]


@asynccontextmanager
async def pending(host: Sidecar, count: int, method: str, **params: object) -> AsyncIterator[None]:
    """Keep calls pending; that each ends as cancelled proves that none was refused or waited out."""
    calls = [await host.send(method, **params) for _ in range(count)]
    yield
    for call in calls:
        await host.send_raw(b'{"jsonrpc":"2.0","method":"$/cancelRequest","params":{"id":%d}}\n' % call)
    for call in calls:
        await refusal(host, "cancelled", call)


def dead(address: str) -> SimpleNamespace:
    return SimpleNamespace(endpoint_id=f"{secrets.token_hex(32)}@{address}")


async def others_go_on(ours: Sidecar, theirs: Sidecar, topic: str) -> None:
    count = len(theirs.messages(topic))
    await ours.publish(topic, payload := secrets.token_bytes(8))
    assert (await theirs.wait_messages(topic, count + 1))[-1] == payload
    await ours.join(other := new_topic())
    assert other in [row["topic_id"] for row in (await ours.call("topic.list"))["topics"]]
    await ours.call("topic.leave", topic_id=other)
    await ours.call("ping")


@pytest.mark.parametrize("size", [5, 250_000])
async def test_sends_to_a_dead_peer_delay_nothing_else(pair, size: int) -> None:
    ours, theirs, topic = pair
    with black_hole() as address:
        async with pending(ours, 40, "peer.send", **to(dead(address), bytes(size), timeout_ms=LONG_MS)):
            await others_go_on(ours, theirs, topic)
            sent = await ours.call("peer.send", **to(theirs))
            await theirs.wait("peer.message", message_id=sent["message_id"])


@pytest.mark.parametrize("method", ["peer.send", "peer.connect"])
async def test_only_waiting_calls_are_refused_beyond_their_bound(pair, method: str) -> None:
    ours, theirs, topic = pair
    with black_hole() as address:
        params = to(dead(address)) if method == "peer.send" else {"peer": dead(address).endpoint_id}
        async with pending(ours, BOUND - 1, method, **params, timeout_ms=LONG_MS):
            await ours.call("peer.connect", peer=theirs.address)
            async with pending(ours, 1, method, **params, timeout_ms=LONG_MS):
                for name, more in {
                    "peer.send": to(theirs),
                    "peer.connect": {"peer": theirs.address},
                    "discovery.resolve": {"endpoint_id": theirs.endpoint_id},
                    "discovery.publish": {},
                    "diagnostics.run": {},
                }.items():
                    details = await refused(ours, "limit_reached", name, **more)
                    assert details == {"limit": "requests_waiting", "max": BOUND, "retry_at_ms": None}
                await others_go_on(ours, theirs, topic)
                rows = await limits(ours)
                assert rows["requests_waiting"]["used"] == BOUND
                assert {"requests_executing", "request_bytes"} < set(rows)
    await ours.call("peer.connect", peer=theirs.address)


@pytest.mark.long
async def test_a_receiver_that_reads_late_refuses_none_of_the_pending_sends() -> None:
    """It queues 64 messages of a sender, so the sender must hold the rest back."""
    async with nodes(2) as (ours, theirs):
        await ours.call("peer.connect", peer=theirs.address)
        await ours.call("peer.send", **to(theirs, message_id="first"))
        theirs.stop_reading()
        wanted = [(str(number), bytes(3000)) for number in range(BOUND)]
        calls = [await ours.send("peer.send", **to(theirs, body, message_id=name)) for name, body in wanted]
        await ours.call("topic.list")
        theirs.read_on()
        for call in calls:
            await ours.answer(call)
        await theirs.wait("peer.message", message_id=wanted[-1][0])
        assert inbox(theirs)[1:] == wanted


@pytest.mark.long
async def test_as_many_look_ups_as_may_wait_all_reach_the_provider() -> None:
    """They are more than the providers' open questions, so some must wait for a slot."""
    async with nodes(1) as (ours,):
        await ours.call("provider.register", name="directory", kinds=["resolve"])
        calls = [
            await ours.send("discovery.resolve", endpoint_id=secrets.token_hex(32), timeout_ms=LONG_MS)
            for _ in range(BOUND)
        ]
        await ours.join(new_topic())
        for _ in calls:
            question = await ours.wait("provider.request")
            await ours.call("provider.respond", request_id=question["request_id"])
        for call in calls:
            details = await refusal(ours, "no_addresses", call)
            assert "limit_reached" not in details["source_errors"].values()


@pytest.mark.long
async def test_dials_to_many_dead_peers_do_not_hold_up_one_to_a_live_peer() -> None:
    with black_hole() as address:
        async with nodes(2, config={"connect": {"timeout_ms": LONG_MS}}) as (ours, theirs):
            for _ in range(BOUND - 1):
                await ours.send("peer.connect", peer=dead(address).endpoint_id, timeout_ms=LONG_MS)
            await ours.call("peer.connect", peer=theirs.address, timeout_ms=LONG_MS)
            assert (await limits(ours))["host_dials"]["used"] == BOUND - 1
