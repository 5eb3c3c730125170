"""What a device has written stays its own to hand over, however its key changes."""

from asyncio import sleep

import pytest

from kits.account_kit import DIRECT, start_with_own_key
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.replication.handover import UNCONFIRMED
from kukuri_sidecar.rooms.shared_state import replica
from sim.family import count, guest, send
from sim.timeline import Device
from sim.town.town import in_town

WRITES = {
    "message": lambda device: send(device, {}),
    "value": lambda device: device.call("state.set", key=device.laptop.id, value_b64="AAAA"),
}


async def founder(town, *, is_group=False):
    ada = Device(town.laptop(DIRECT, router="none"))
    await start_with_own_key(ada.laptop)
    if is_group:
        ada.topic_id = (await ada.laptop.call("group.create", name="family"))["topic_id"]
    else:
        stores = {"history": {"forever": True}, "state": {}}
        ada.topic_id = await ada.laptop.join(topic="square", max_message_bytes=1 << 18, **stores)
    return ada


async def back_up(town, device):
    path = town.new_folder() / "backup"
    await device.laptop.call("profile.backup", path=str(path), unencrypted=True)
    return path


async def restored(town, device, path=None, *, has_state=True):
    path, laptop = path or await back_up(town, device), device.laptop
    await laptop.kill()
    laptop.wipe()
    restore(path, laptop._profile, None, lambda *_: None, new_device=True)
    for file in () if has_state else laptop._profile.glob("state-*"):
        file.unlink()
    await start_with_own_key(laptop)


async def rotated(town, device):
    await device.laptop.rotate()
    await sleep(2)


async def supplied(town, device):
    laptop = device.laptop
    await laptop.quit()
    laptop._seed = town.rng.randbytes(32)
    laptop.id = (await laptop.start()).sidecar.node.endpoint_id.hex()
    await sleep(2)


async def unsent(device, wait_ms=0):
    return (await device.call("topic.sync", sent=True, timeout_ms=wait_ms))["unsent"]


async def warns(device, method="topic.leave", **params):
    return UNCONFIRMED in ((await device.call(method, discard=True, **params)).get("note") or "")


@pytest.mark.parametrize("what", WRITES)
@pytest.mark.parametrize("change", [restored, rotated, supplied])
@in_town
async def test_writes_under_a_former_key_are_unsent_and_a_leave_warns(town, change, what):
    ada = await founder(town)
    await WRITES[what](ada)
    await change(town, ada)
    assert await unsent(ada)
    await ada.laptop.quit()
    await ada.laptop.start()
    assert await unsent(ada)
    assert await warns(ada, dry_run=True)
    assert await warns(ada)


@pytest.mark.parametrize("what", WRITES)
@pytest.mark.parametrize("method", ["topic.leave", "group.remove"])
@in_town
async def test_a_restored_device_warns_before_it_goes_from_a_group(town, method, what):
    ada = await founder(town, is_group=True)
    await WRITES[what](ada)
    await restored(town, ada)
    params = {"endpoint_id": ada.laptop.id, "device_only": True} if method == "group.remove" else {}
    assert await unsent(ada)
    assert await warns(ada, method, **params, dry_run=True)
    assert await warns(ada, method, **params)


@in_town
async def test_a_member_takes_the_writes_of_a_former_key(town):
    ada = await founder(town, is_group=True)
    for write in WRITES.values():
        await write(ada)
    await restored(town, ada)
    ben = await guest(town, ada)
    assert not await unsent(ada, 5_000)
    assert not await warns(ada)
    assert (await count(ben), len((await ben.call("state.list"))["entries"])) == (1, 1)


@pytest.mark.parametrize(("what", "has_state"), [("message", True), ("value", True), ("value", False)])
@in_town
async def test_what_the_old_device_wrote_after_the_backup_counts_once_it_is_fetched(town, what, has_state):
    ada = await founder(town)
    ben, path = await guest(town, ada), await back_up(town, ada)
    await WRITES[what](ada)
    assert not await unsent(ada, 5_000)
    await restored(town, ada, path, has_state=has_state)  # The state's file names its own writers.
    await sleep(10)
    await ben.laptop.quit()
    await rotated(town, ada)
    node = ada.laptop.sidecar.node
    copies = node.history.open if what == "message" else node.shared_states.open
    with ada.laptop._running():
        own, _ = copies[bytes.fromhex(ada.topic_id)].own_rows(0, 10)
    assert len(own) == 1
    assert not await warns(ada)  # Ben has shown it.


@in_town
async def test_the_writes_of_others_do_not_count_after_a_new_key(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    for write in WRITES.values():
        await write(ben)
    await ben.laptop.quit()
    await rotated(town, ada)
    assert (await count(ada), await unsent(ada), await warns(ada)) == (1, False, False)


@pytest.mark.parametrize(("keys", "is_known"), [(1, True), (2, True), (3, False)])
@in_town
async def test_a_state_remembers_the_latest_keys_that_have_written(town, monkeypatch, keys, is_known):
    monkeypatch.setattr(replica, "MAX_WRITERS", 2)
    ada = await founder(town)
    first = bytes.fromhex(ada.laptop.id)
    for _ in range(keys):
        await WRITES["value"](ada)
        await supplied(town, ada)
    await supplied(town, ada)
    state = ada.laptop.sidecar.node.shared_states.open[bytes.fromhex(ada.topic_id)]
    assert (first in state.exchange.own_devices) == is_known
