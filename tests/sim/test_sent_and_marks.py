"""Once `topic.sync` says that nothing is unsent, no read calls a message queued."""

from asyncio import gather, get_running_loop, sleep

import msgspec
import pytest

from kukuri_sidecar.node.topics.publisher import Publisher
from kukuri_sidecar.node.topics.receipts import Receipts
from kukuri_sidecar.rooms.history import marks
from kukuri_sidecar.rooms.replication.unsent import Unsent
from sim.family import count, founder, guest, listed, send
from sim.town.town import in_town


def events(device, type_):
    return [one for one in map(msgspec.to_builtins, device.laptop.events) if one["type"] == type_]


def reports(device):
    return sorted((one["message_id"], one["state"]) for one in events(device, "topic.published"))


async def deliveries(device):
    return [one["delivery"] for one in await listed(device)]


async def sync(device):
    assert not (await device.call("topic.sync", sent=True))["unsent"]


async def check(ada, names):
    """The history, a cursor and the events agree, and go on doing so."""
    acked = sorted((name, "acked") for name in names)
    await sync(ada)
    assert await deliveries(ada) == ["acked"] * len(names)
    assert reports(ada) == acked
    await ada.follow()
    await sleep(40)
    entries = [one for one in events(ada, "topic.entry") if one["kind"] == "message"]
    assert [one["delivery"] for one in entries] == ["acked"] * len(names)
    assert reports(ada) == acked


@pytest.mark.parametrize("confirm", [False, True])
@in_town
async def test_the_comparison_is_faster_than_the_verdicts(town, monkeypatch, confirm):
    ada = await founder(town)
    await guest(town, ada)
    monkeypatch.setattr(Receipts, "ask", lambda *_: None)
    await check(ada, [(await ada.call("topic.publish", payload_b64="AA==", confirm=confirm))["message_id"]])


@in_town
async def test_a_receipt_still_waits_for_a_second_neighbour(town):
    ada = await founder(town)
    await guest(town, ada)
    (await guest(town, ada)).laptop.router.is_up = False
    await check(ada, [(await ada.call("topic.publish", payload_b64="AA==", confirm=True))["message_id"]])


@pytest.mark.parametrize("end", ["sent", "paused"])
@in_town
async def test_a_neighbour_has_fetched_what_is_still_in_the_queue(town, monkeypatch, end):
    ada = await founder(town)
    names = [await send(ada, at) for at in range(3)]
    with monkeypatch.context() as patch:
        patch.setattr(Publisher, "_takers", lambda *_: 0)
        await guest(town, ada)
        await check(ada, names)
        queue = ada.laptop.sidecar.node.topics.require(bytes.fromhex(ada.topic_id)).queue
        assert len(queue) == 3
        if end == "paused":
            await ada.call("topic.leave", forget=False)
    await sleep(40)
    assert not queue
    assert reports(ada) == sorted((name, "acked") for name in names)


@pytest.mark.parametrize("number", [3, 4, 5])
@in_town
async def test_messages_of_an_earlier_run_are_marked_and_stay_so_after_a_kill(town, monkeypatch, number):
    monkeypatch.setattr(marks, "MARKED_AT_ONCE", 4)
    monkeypatch.setattr(marks.Lookout, "look_at", lambda *_: None)
    ada = await founder(town)
    ben = await guest(town, ada)
    await ben.laptop.quit()
    await sleep(5)
    for at in range(number):
        await send(ada, at)
    await sleep(1)
    await ada.laptop.kill()
    await gather(ada.laptop.start(), ben.laptop.start())
    await sync(ada)
    await gather(ada.laptop.kill(), ben.laptop.kill())
    await ada.laptop.start()
    assert await deliveries(ada) == ["acked"] * number


@in_town
async def test_a_retracted_message_is_not_reported_as_acked(town):
    ada = await founder(town)
    name = await send(ada, {})
    await ada.call("topic.retract", message_id=name)
    ben = await guest(town, ada)
    await sync(ada)
    assert (await count(ben), reports(ada)) == (0, [(name, "failed")])


@in_town
async def test_the_wait_ends_as_soon_as_the_comparison_does(town, monkeypatch):
    def advance(self, arrival, *, is_news=False):
        ended_at.extend([get_running_loop().time()] * is_news)
        original(self, arrival, is_news=is_news)

    ada, ended_at, original = await founder(town), [], Unsent._advance
    await guest(town, ada)
    monkeypatch.setattr(Unsent, "_advance", advance)
    for at in range(5):
        await send(ada, at)
        await sync(ada)
        assert get_running_loop().time() == pytest.approx(ended_at[-1], abs=0.005, rel=0)
