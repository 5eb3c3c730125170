"""An application that reads slowly through a Python client makes the senders of direct messages wait."""

import os
from typing import Any

import pytest
from kukuri_client import MAX_WAITING_EVENTS, feed

from packages.test_python_subscriptions import ENV, KILL, client  # noqa: F401 - a fixture
from peers.sidecar import DEADLINE_S, LOOPBACK, RpcError, Sidecar, command, node

pytestmark = pytest.mark.anyio

FAST = {"limits": {"publish_per_s": 100_000, "messages_per_s_per_peer": 100_000}}
MESSAGES = ["peer.message"]
SMALL_QUEUE = 4


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"  # real processes need the real clock


@pytest.fixture
def host(client: Any) -> Any:  # noqa: F811
    return client


@pytest.fixture
def small_queue(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feed, "MAX_WAITING_EVENTS", SMALL_QUEUE)


def prepare(receiver: Any) -> None:
    receiver.call("initialize", api_version=1, ephemeral=True, config=LOOPBACK | FAST)


async def connect(sender: Sidecar, receiver: Any) -> dict[str, str]:
    info = receiver.call("node.info")
    await sender.call("peer.connect", peer=f"{info['endpoint_id']}@{info['addresses'][0]['address']}")
    return {"endpoint_id": info["endpoint_id"], "payload_b64": "aGk="}


async def send(sender: Sidecar, to: dict[str, str], ids: range, **more: int) -> list[str]:
    """Send a message for each id, and return "ok" or the error kind for each."""
    outcomes = []
    for start in range(0, len(ids), 30):
        calls = [await sender.send("peer.send", **to, **more, message_id=str(n)) for n in ids[start:][:30]]
        for call in calls:
            try:
                await sender.answer(call)
                outcomes.append("ok")
            except RpcError as error:
                outcomes.append(error.kind)
    return outcomes


def read(events: Any, count: int) -> list[int | str]:
    taken = [events.get(DEADLINE_S) for _ in range(count)]
    return [int(event["message_id"]) if "message_id" in event else event["type"] for event in taken]


@pytest.mark.long
async def test_every_send_that_succeeded_is_read_once_and_in_order(host: Any) -> None:
    full = MAX_WAITING_EVENTS
    async with node(config=FAST) as sender:
        with host(command(), env=ENV) as receiver:
            events = receiver.subscribe(types=MESSAGES)
            prepare(receiver)
            to = await connect(sender, receiver)
            assert await send(sender, to, range(full)) == ["ok"] * full
            waiting = await sender.send("peer.send", **to, message_id=str(full), timeout_ms=60_000)
            extra = range(full + 1, full + 91)
            outcomes = dict(zip(extra, await send(sender, to, extra, timeout_ms=100), strict=True))
            receiver.call("ping")  # responses do not wait behind events

            assert read(events, full + 1) == list(range(full + 1))
            assert set(outcomes.values()) <= {"outcome_unknown", "not_delivered"}
            await sender.answer(waiting)
            await sender.call("peer.send", **to, message_id="-1")
            rest = list(iter(lambda: read(events, 1)[0], -1))
            assert rest == sorted(set(rest))
            assert all(outcomes[number] == "outcome_unknown" for number in rest)


@pytest.mark.repeated
async def test_an_abandoned_subscription_holds_up_no_other(host: Any, small_queue: None) -> None:
    async with node(config=FAST) as sender:
        with host(command(), env=ENV) as receiver:
            receiver.subscribe()
            events = receiver.subscribe(types=MESSAGES)
            prepare(receiver)
            to = await connect(sender, receiver)
            for number in range(5 * SMALL_QUEUE):
                await sender.call("peer.send", **to, message_id=str(number))
                assert read(events, 1) == [number]


@pytest.mark.parametrize("resumes", [False, True])
@pytest.mark.long
async def test_unread_messages_outlast_a_restart_and_still_count(
    host: Any, small_queue: None, resumes: bool
) -> None:
    downs = []
    kept = host.keep(prepare, command(), env=ENV, on_down=lambda *_: downs.append(1), first_pause_s=0.01)
    events = kept.subscribe(types=MESSAGES)
    async with node(config=FAST) as sender:
        with kept:
            assert await send(sender, await connect(sender, kept), range(4)) == ["ok"] * 4
            assert read(events, 1) == [0]
            os.kill(kept.pid, KILL)
            while not downs:
                await sender.call("ping")
            to = await connect(sender, kept)
            assert await send(sender, to, range(4, 5)) == ["ok"]
            if resumes:
                events = kept.subscribe(subscription=events.id, after_seq=1)
            waiting = await sender.send("peer.send", **to, message_id="5")
            assert await send(sender, to, range(6, 7), timeout_ms=100) != ["ok"]
            assert read(events, 5) == [1, 2, 3, 4, 5]
            await sender.answer(waiting)
