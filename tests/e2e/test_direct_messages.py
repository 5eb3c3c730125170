"""Direct messages between real sidecar processes on loopback."""

import json
from collections import deque
from pathlib import Path

import pytest

from e2e.direct_calls import inbox, to
from e2e.hosts import ended, nodes, refusal, refused, until
from e2e.test_relays import home, relay_config
from peers.serve import serving
from peers.sidecar import RpcError, Sidecar, node

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]

WINDOW = 30
LARGE = {"gossip": {"max_message_bytes": 1 << 20}}


def numbered(number: int) -> tuple[str, bytes]:
    return str(number), number.to_bytes(4) * 256


async def stream(sender: Sidecar, receiver: Sidecar, start: int, stop: int) -> deque[int]:
    """Send numbered messages with `WINDOW` calls pending; return the calls that are not awaited yet."""
    calls: deque[int] = deque()
    for number in range(start, stop):
        if len(calls) == WINDOW:
            await sender.answer(calls.popleft())
        message_id, payload = numbered(number)
        after = str(number - 1) if calls else None
        params = to(receiver, payload, message_id=message_id, after=after)
        calls.append(await sender.send("peer.send", **params))
    return calls


async def outcome(host: Sidecar, call: int) -> str:
    try:
        await host.answer(call)
    except RpcError as error:
        return error.kind
    return "ok"


async def kill(host: Sidecar) -> None:
    host.process.kill()
    await ended(host)


@pytest.mark.long
async def test_ten_thousand_messages_survive_a_kill_of_each_side(tmp_path: Path) -> None:
    """The hosts retry and deduplicate as docs/reference/requests.md says."""
    ours, theirs = ({"data_dir": str(tmp_path / name)} for name in "ab")
    async with node(**ours) as sender, node(**theirs) as first:
        await first.call("peer.connect", peer=sender.address)
        await sender.wait("peer.state", state="connected")
        calls = await stream(sender, first, 0, 3_000)
        await kill(first)
        async with node(**theirs) as second:
            await second.call("peer.connect", peer=sender.address)
            outcomes = [await outcome(sender, call) for call in calls]
            confirmed = 3_000 - WINDOW + outcomes.count("ok")
            assert set(outcomes[outcomes.count("ok") :]) <= {"outcome_unknown", "not_delivered"}
            await stream(sender, second, confirmed, 7_000)
            await kill(sender)
            async with node(**ours) as successor:
                await successor.call("peer.connect", peer=second.address)
                for call in await stream(successor, second, 7_000 - WINDOW, 10_000):
                    await successor.answer(call)
                await second.wait("peer.message", message_id="9999")
    said, before = [numbered(number) for number in range(10_000)], inbox(first)
    assert before == said[: len(before)]
    assert inbox(second) == said[confirmed:], "the sender's death causes no repeated event"
    assert 0 <= len(before) - confirmed <= outcomes.count("outcome_unknown")
    assert list(dict(before + inbox(second)).items()) == said


@pytest.mark.long
async def test_no_success_while_the_event_is_unwritten() -> None:
    """The receiving host stops reading, and the events are more than its pipe holds."""
    async with nodes(2, config=LARGE) as (sender, receiver):
        await sender.call("peer.connect", peer=receiver.address)
        await sender.call("peer.send", **to(receiver))
        await receiver.wait("peer.message")
        receiver.stop_reading()
        calls = [await sender.send("peer.send", **to(receiver, bytes(400_000))) for _ in range(7)]
        last = await sender.send("peer.send", **to(receiver, message_id="last"))
        # The receiver refuses a message at once when its queue is full, so the earlier ones have arrived.
        extra = [await sender.send("peer.send", **to(receiver, bytes(400_000))) for _ in range(10)]
        assert await refusal(sender, "not_delivered", extra.pop()) == {"reason": "busy"}
        cancel = {"jsonrpc": "2.0", "method": "$/cancelRequest", "params": {"id": last}}
        await sender.send_raw(json.dumps(cancel).encode() + b"\n")
        assert await refusal(sender, "outcome_unknown", last) == {"message_id": "last", "reason": "cancelled"}
        receiver.read_on()
        assert {await outcome(sender, call) for call in calls} == {"ok"}
        assert (await sender.call("peer.send", **to(receiver, message_id="last")))["duplicate"]

        async def is_empty() -> bool:
            return (await receiver.call("metrics.get"))["limits"]["direct_bytes"]["used"] == 0

        await until(is_empty, "empty queue")
        assert inbox(receiver).count(("last", b"hello")) == 1


async def test_only_admitted_peers_reach_the_host() -> None:
    async with nodes(2) as (host, visitor):
        await host.call("provider.register", name="door", kinds=["admission"])
        for verdict, expected in (({"error": "unknown"}, "refused"), ({}, "ok")):
            call = await visitor.send("peer.send", **to(host, endpoint_id=host.address, message_id=expected))
            request = await host.wait("provider.request", endpoint_id=visitor.endpoint_id)
            await host.call("provider.respond", request_id=request["request_id"], **verdict)
            assert await outcome(visitor, call) == expected
        await host.call("peer.set", endpoint_id=visitor.endpoint_id, blocked=True)

        async def is_disconnected() -> bool:
            return not (await visitor.call("peer.list", state="connected"))["peers"]

        await until(is_disconnected, "disconnect")
        await refused(visitor, "refused", "peer.send", **to(host))
        await refused(host, "peer_blocked", "peer.send", **to(visitor))
        await refused(host, "invalid_peer", "peer.send", **to(host))
        for bad in ("", "a b", "a\n", "é", "x" * 37):
            await refused(visitor, "invalid_params", "peer.send", **to(host, message_id=bad))
        assert inbox(host) == [("ok", b"hello")]


@pytest.mark.long
async def test_dials_through_a_relay_and_works_after_a_new_identity() -> None:
    async with serving("relay") as relay:
        url = f"http://{relay.line['addresses'][0]}/"
        async with nodes(2, config=relay_config(url)) as (one, two):
            await home(two, url)
            await one.call("peer.connect", peer=(await two.call("node.ticket"))["ticket"])
            await one.call("peer.disconnect", endpoint_id=two.endpoint_id)
            await one.call("identity.rotate")
            one.info = await one.call("node.info")
            for sender, receiver in ((one, two), (two, one)):
                sent = await sender.call("peer.send", **to(receiver))
                await receiver.wait(
                    "peer.message", endpoint_id=sender.endpoint_id, message_id=sent["message_id"]
                )
            assert any(
                "direct message" in line for line in (await two.call("privacy.describe"))["observable"]
            )


async def test_a_sidecar_that_poses_as_plain_iroh_takes_none() -> None:
    async with nodes(2, config={"gossip": {"announce_capabilities": False}}) as (one, two):
        await one.call("peer.connect", peer=two.address)
        assert await refused(one, "unsupported_by_peer", "peer.send", **to(two)) == {"reason": "no_answer"}
        await two.call("config.set", patch={"gossip": {"announce_capabilities": True}})
        assert not (await one.call("peer.send", **to(two)))["duplicate"]
