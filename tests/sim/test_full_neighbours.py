"""What the host is told while the only neighbour has a full disk, and afterwards."""

from asyncio import create_task, sleep
from itertools import pairwise

import pytest

from kukuri_sidecar.assembly.diagnostics.topic_data import NOT_SAVED_S
from kukuri_sidecar.errors import UnknownTopic
from kukuri_sidecar.proto.history import state_exchange
from kukuri_sidecar.rooms.replication import unsent as unsent_module
from kukuri_sidecar.rooms.replication.handover import UNCONFIRMED
from sim.family import count, founder, guest, send, start
from sim.timeline import Device
from sim.town.system import full_disk
from sim.town.town import in_town

WRITES = {
    "message": lambda device: send(device, bytes(3_000)),
    "value": lambda device: device.call("state.set", key="key", value_b64="AAAA" * 1_000),
}
PREVIEWS = {
    "leave": lambda device: device.call("topic.leave", dry_run=True),
    "removal": lambda device: device.call("group.remove", endpoint_id=device.laptop.id, dry_run=True),
}


async def pair(town, role="member"):
    """Return a member who is not the owner, and her only neighbour."""
    owner = await founder(town)
    ada = await guest(town, owner)
    if role == "member":
        return ada, owner
    keeper, invitation = await start(town), (await owner.call("topic.invite", role=role))["invitation"]
    await keeper.laptop.call("topic.join", invitation=invitation)
    await sleep(3)
    await owner.laptop.quit()
    await sleep(3)
    assert len(ada.laptop.neighbors(ada.topic_id)) == 1
    return ada, keeper


def copy_of(device, what):
    node = device.laptop.sidecar.node
    return (node.history if what == "message" else node.shared_states).open[bytes.fromhex(device.topic_id)]


async def unsent(device):
    """Look without hurrying the comparison."""
    return (await device.call("topic.sync", timeout_ms=0))["unsent"]


async def warns(town, preview):
    """Return whether a preview warns of a loss, and how long it takes."""
    began = town.now
    return UNCONFIRMED in ((await preview).get("note") or ""), town.now - began


@pytest.mark.parametrize("what", [["message"], ["value"], ["message", "value"]], ids=" and ".join)
@in_town
async def test_a_preview_warns_within_two_seconds_if_only_a_full_keeper_is_online(town, what):
    ada, keeper = await pair(town, "keeper")
    with full_disk(keeper.laptop):
        for one in what:
            await WRITES[one](ada)
        for preview in PREVIEWS.values():
            assert await warns(town, preview(ada)) == (True, pytest.approx(2, abs=0.05))
        assert await count(ada) == what.count("message")
        assert UNCONFIRMED in (await ada.call("topic.leave", discard=True))["note"]


@in_town
async def test_a_preview_ends_as_soon_as_a_neighbour_has_saved(town):
    ada, _ = await pair(town)
    for preview in PREVIEWS.values():
        for write in WRITES.values():
            await write(ada)
        is_warned, waited_s = await warns(town, preview(ada))
        assert not is_warned
        assert 0 < waited_s < 1.5
        assert await warns(town, preview(ada)) == (False, pytest.approx(0, abs=0.01))


@in_town
async def test_a_preview_does_not_wait_for_a_neighbour_that_stores_nothing(town):
    ada, ben = await founder(town, is_group=False), town.laptop(router="none")
    ben.config = ada.laptop.config
    await (await ben.start()).join(topic="square", max_message_bytes=1 << 18, bootstrap=[ada.laptop.id])
    await sleep(10)
    assert ada.laptop.neighbors(ada.topic_id)
    await WRITES["message"](ada)
    assert await warns(town, PREVIEWS["leave"](ada)) == (True, pytest.approx(0, abs=0.01))


@pytest.mark.parametrize("preview", PREVIEWS)
@in_town
async def test_a_preview_hinders_neither_writes_nor_a_leave(town, preview):
    ada, ben = await pair(town)
    with full_disk(ben.laptop):
        await WRITES["message"](ada)
        asking = create_task(PREVIEWS[preview](ada))
        await sleep(0.2)
        for write in WRITES.values():
            await write(ada)
        await ada.call("topic.leave", forget=False)
        await ada.call("topic.leave", discard=True)
        with pytest.raises(UnknownTopic):
            await asking


@pytest.mark.parametrize("what", WRITES)
@in_town
async def test_unsent_clears_by_itself_after_half_a_minute_of_trouble(town, what):
    ada, ben = await pair(town)
    with full_disk(ben.laptop):
        await WRITES[what](ada)
        await sleep(30)
        assert await unsent(ada)
    await sleep(45)
    assert not await unsent(ada)


@pytest.mark.parametrize("longest_s", [20, pytest.param(300, marks=pytest.mark.long)])
@pytest.mark.parametrize("what", WRITES)
@in_town
async def test_asking_and_fetching_back_off_and_never_stop(town, monkeypatch, what, longest_s):
    for module in (unsent_module, state_exchange) if longest_s < 300 else ():
        monkeypatch.setattr(module, "REFRESH_S", longest_s)
    ada, ben = await pair(town)
    asked_at, ours = [], copy_of(ada, what).unsent
    ask = ours.ask
    monkeypatch.setattr(ours, "ask", lambda *question: (asked_at.append(town.now), ask(*question)))
    with full_disk(ben.laptop):
        await WRITES[what](ada)
        await sleep(5 * longest_s)
        before, asked_at[:] = sum(ada.laptop.router.bytes.values()), asked_at[-1:]
        await sleep(3 * longest_s)
        # An idle group takes 130 bytes a second, and each attempt may carry the write once.
        assert sum(ada.laptop.router.bytes.values()) - before < 3 * (200 * longest_s + 8_000)
        assert len(asked_at) <= (4 if what == "message" else 13)  # A few questions follow each fetch.
        assert max(b - a for a, b in pairwise([*asked_at, town.now])) < longest_s + 3
    await sleep(longest_s + 5)
    assert not await unsent(ada)


@in_town
async def test_a_leave_does_not_wait_for_the_pause_of_a_neighbour_that_has_recovered(town):
    ada, ben = await pair(town)
    with full_disk(ben.laptop):
        await WRITES["value"](ada)
        await sleep(100)
        assert not (await ben.call("topic.sync", timeout_ms=0))["complete"]
    assert "note" not in await ada.call("topic.leave")
    assert len((await ben.call("state.list"))["entries"]) == 1


@pytest.mark.parametrize("kinds", [("value", "value"), ("message", "value")], ids=" and ".join)
@in_town
async def test_both_diagnoses_name_a_neighbour_that_saves_in_neither_group(town, kinds):
    ada = await founder(town)
    ben = await guest(town, ada)
    second = Device(ada.laptop)
    second.topic_id = (await ada.laptop.call("group.create", name="choir"))["topic_id"]
    await ben.laptop.join(invitation=(await second.call("topic.invite"))["invitation"])
    await sleep(5)
    with full_disk(ben.laptop):
        for device, what in zip((ada, second), kinds, strict=True):
            await WRITES[what](device)
        await sleep(NOT_SAVED_S + 10)
        for device in ada, second, ada:
            found = (await device.call("topic.diagnose"))["findings"]
            assert [(one["code"], one["peers"]) for one in found] == [("not_saved", [ben.laptop.id])]
