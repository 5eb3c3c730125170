"""What a device writes just before it goes reaches the members who are online."""

from asyncio import get_running_loop, sleep
from random import Random

import pytest

from kukuri_sidecar.rooms.replication import inbox
from kukuri_sidecar.rooms.replication.service import LAST_SEND_S
from sim.family import founder, guest
from sim.town.town import in_town

ENDS = {
    "quit": lambda device: device.laptop.quit(),
    "pause": lambda device: device.call("topic.leave", forget=False),
    "offline": lambda device: device.laptop.call("node.set_offline", offline=True),
}


async def write(device, key, size=1):
    await device.call("state.set", entries=[{"key": key, "value_b64": "AAAA" * size}])


@pytest.mark.parametrize("draw", [0, *(pytest.param(one, marks=pytest.mark.long) for one in range(1, 4))])
@pytest.mark.parametrize("end", ENDS)
@in_town
async def test_a_busy_member_gets_the_last_writes(town, monkeypatch, end, draw):
    ada, rng = await founder(town), Random(f"{end} {draw}")
    ben = await guest(town, ada)
    monkeypatch.setattr(inbox, "PAUSE_S", 1.0)  # So the writes are still queued when the goodbye comes.
    keys = [f"{number:02}" for number in range(rng.randint(3, 12))]
    for key in keys:
        await sleep(rng.choice((0, 0, 0.01)) if key != keys[-1] else 0)
        await write(ada, key, rng.choice((1, 100, 2_000)))
    await ENDS[end](ada)
    await sleep(15)
    assert [one["key"] for one in (await ben.call("state.list"))["entries"]] == keys


@pytest.mark.parametrize("has_written", [False, True])
@in_town
async def test_a_silent_member_delays_a_pause_briefly_and_only_for_a_write(town, has_written):
    ada, now = await founder(town), get_running_loop().time
    ben = await guest(town, ada)
    await write(ada, "early")
    assert not (await ada.call("topic.sync", sent=True))["unsent"]
    await sleep(1)
    ben.laptop.router.is_up = False
    if has_written:
        await write(ada, "late")
    began = now()
    await ENDS["pause"](ada)
    assert now() - began == pytest.approx(LAST_SEND_S * has_written, abs=0.1)


@pytest.mark.parametrize("how", ["remove", "block", "pause"])
@in_town
async def test_queued_writes_are_dropped_if_we_end_the_exchange(town, monkeypatch, how):
    ada = await founder(town)
    ben = await guest(town, ada)
    monkeypatch.setattr(inbox, "PAUSE_S", 10.0)
    for key in ("handled", "queued"):
        await write(ben, key)
        await sleep(0.5)
    if how == "remove":
        await ada.call("group.remove", endpoint_id=ben.laptop.id)
    elif how == "block":
        await ada.laptop.call("peer.set", endpoint_id=ben.laptop.id, blocked=True)
    else:
        await ENDS[how](ada)
    await sleep(30)
    assert [one["key"] for one in (await ada.call("state.list"))["entries"]] == ["handled"]
