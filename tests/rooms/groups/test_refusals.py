"""What a device of a group refuses to do, to hand over or to erase."""

import errno
from asyncio import sleep
from base64 import b64decode, b64encode
from contextlib import contextmanager

import anyio
import pytest

from kukuri_sidecar.errors import (
    InvitationExpired,
    MessageTooLarge,
    ModeMismatch,
    NotPermitted,
    StorageError,
)
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.rooms.groups.log_file import HEADER, is_intact
from kukuri_sidecar.wire.envelope import parse_envelope
from sim.family import count, founder, guest, send, start
from sim.town.town import in_town


def profile(device):
    return device.laptop.sidecar.node.history.disk.profile.path


def log_of(device):
    return profile(device) / f"group-{device.topic_id}.log"


@contextmanager
def unwritable(path):
    aside = path.rename(path.with_name("aside")) if path.exists() else None
    path.mkdir()
    yield
    path.rmdir()
    if aside:
        aside.rename(path)


@contextmanager
def disk_fills(function="kukuri_sidecar.rooms.groups.log_file.sync", *, after=0):
    room = [None] * after

    def write(*_, **__):
        if not room:
            raise OSError(errno.ENOSPC, "No space left on device")
        room.pop()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(function, write)
        yield


async def invitation(device, **terms):
    return (await device.call("topic.invite", **terms))["invitation"]


async def enter(device, text):
    device.topic_id = await device.laptop.join(invitation=text)
    await sleep(5)
    return device


async def seen(device, field="standing"):
    return (await device.call("group.members"))[field]


@in_town
async def test_nothing_is_sent_while_the_log_cannot_be_saved(town):
    ada = await founder(town)
    ben, eve = await guest(town, ada), await guest(town, ada)
    with unwritable(log_of(ada)):
        with pytest.raises(StorageError):
            await ada.call("group.remove", endpoint_id=eve.laptop.id)
        with pytest.raises(StorageError):
            await send(ada, b"unreadable")
        with pytest.raises(StorageError), anyio.fail_after(1):
            await ada.call("state.set", entries=[{"key": "plan", "value_b64": ""}])
        await sleep(1)
        assert len(await seen(ben, "people")) == 3
    await sleep(6)
    await send(ada, b"saved")
    await sleep(1)
    assert (await count(ben), await count(eve), await seen(eve)) == (1, 0, "removed")
    assert "note" not in await eve.call("topic.leave")


@in_town
async def test_an_invitation_is_not_spent_until_the_persons_key_is_on_the_disk(town):
    ada, ben = await founder(town), await start(town)
    with unwritable(profile(ben) / "groups.json"):
        await enter(ben, await invitation(ada))
        assert [one["state"] for one in (await ada.call("group.invitations"))["invitations"]] == ["open"]
    assert (await ben.call("group.wait"))["standing"] == "active"
    await ben.laptop.kill()
    await ben.laptop.start()
    assert await seen(ben, "has_person_key")


@in_town
async def test_a_damaged_log_is_set_aside_and_heals_and_leaving_erases_every_copy(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    log, at = log_of(ben), len(HEADER) + 30
    damages = [
        (lambda data: data[:-20], True),
        (lambda data: data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :], False),
        (lambda data: b"?" + data[1:], False),
        (lambda data: data + b"\xff" * 65_000, False),
    ]
    for number, (damage, passes_in_backup) in enumerate(damages, 1):
        await ben.laptop.quit()
        log.write_bytes(damaged := damage(log.read_bytes()))
        assert is_intact(damaged) == passes_in_backup
        await ben.laptop.start()
        await ben.call("group.wait")
        await send(ben, b"healed")
        await sleep(5)
        assert await count(ada) == await count(ben) == number
        assert is_intact(log.read_bytes())
        assert damaged in [one.read_bytes() for one in log.parent.glob(f"{log.name}.*")]
    await ben.call("topic.leave")
    assert not list(log.parent.glob(f"*{ben.topic_id}*"))


@in_town
async def test_a_refused_call_leaves_a_member_as_it_was(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    before = await ben.call("group.members")
    with pytest.raises(NotPermitted, match="another person's key"):
        await enter(ben, (await ada.call("group.export"))["recovery"])
    with pytest.raises(MessageTooLarge, match="private"):
        await send(ben, bytes(255 << 10), person=ada.who)
    with pytest.raises(ModeMismatch):
        await ben.laptop.call("group.members", topic_id=await ben.laptop.join(topic="square"))
    assert await ben.call("group.members") == before

    late = await invitation(ada)
    await ben.call("topic.leave")
    town.skip_days(30)
    with pytest.raises(InvitationExpired):
        await enter(ben, late)


@in_town
async def test_a_stolen_key_admits_nobody_once_its_person_is_removed_and_invited_anew(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    stolen, before = (await ben.call("group.export"))["recovery"], await seen(ben, "person")
    await enter(ben, await invitation(ada))
    await ada.call("group.remove", endpoint_id=ben.laptop.id)
    await sleep(5)
    assert await seen(ben) == "removed"
    await enter(ben, await invitation(ada))
    assert await seen(ben, "person") not in (None, before)
    assert await seen(await enter(await start(town), stolen)) == "withdrawn"


@in_town
async def test_a_full_disk_makes_no_group_and_no_promise_and_loses_no_records(town):
    ada = await founder(town)
    with disk_fills(), pytest.raises(StorageError, match="not created"):
        await ada.laptop.call("group.create", name="second")
    with disk_fills(after=2), pytest.raises(StorageError, match="no link"):
        await invitation(ada, role="device", private_messages=True)
    sound = (log := log_of(ada)).read_bytes()
    for damaged, is_cut in ((sound + b"torn", True), (sound + bytes(65_000), False), (b"?" + sound, False)):
        await ada.laptop.quit()
        log.write_bytes(damaged)
        with disk_fills("shutil.copy"):
            await ada.laptop.start()
            await sleep(1)
        assert log.read_bytes() == (sound if is_cut else damaged)


@in_town
async def test_the_key_is_not_forgotten_before_the_messages_that_it_opens_are_secured(town):
    ada = await founder(town)
    await send(ada, b"note", person=ada.who)
    recovery, laptop = (await ada.call("group.export"))["recovery"], await guest(town, ada, "device")
    for one in (ada, laptop):
        await one.laptop.quit()
    with disk_fills("sqlite3.connect"):
        await laptop.laptop.start()
        await enter(laptop, recovery)
        with pytest.raises(StorageError, match="the key was kept"):
            await laptop.call("group.export", forget=True)
    await laptop.call("group.export", forget=True)
    await sleep(2)
    assert (await seen(laptop, "has_person_key"), await count(laptop, with_person=True)) == (False, 1)


@in_town
async def test_forgetting_the_key_outlasts_a_short_failure_of_the_disk(town, monkeypatch):
    monkeypatch.setattr("kukuri_sidecar.rooms.replication.follower.STEP_ROWS", 1)
    ada, total = await founder(town), 12
    for _ in range(total):
        await send(ada, b"note", person=ada.who)
    laptop = await guest(town, ada, "device")
    (history,) = laptop.laptop.sidecar.node.history.open.values()
    await laptop.laptop.join(invitation=(await ada.call("group.export"))["recovery"])
    town.loop.call_soon(setattr, history.store.database, "trouble", Trouble.FULL)
    await laptop.call("group.export", forget=True)
    await laptop.laptop.kill()
    await laptop.laptop.start()
    assert await count(laptop, with_person=True) == total


def handed_secrets(device):
    """Return all that the device's key can get out of handovers, whatever its sidecar shows."""
    node, topic_id = device.laptop.sidecar.node, bytes.fromhex(device.topic_id)
    store, access = node.history.open[topic_id].store, node.groups.open[topic_id].access
    layers = (access.layer_of(parse_envelope(row.content)) for row in store.arrived(0, store.last, 99))
    return [one for layer in layers if layer for one in layer.handed_over(node.context.secret)]


@in_town
async def test_a_handover_has_only_the_standing_messages_of_its_user(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await send(ben, b"as his former person", person=ada.who)
    await sleep(1)
    await ada.call("group.remove", endpoint_id=ben.laptop.id)
    await sleep(1)
    await enter(ben, await invitation(ada))
    await send(ada, b"to all")
    await send(ada, b"to herself", person=ada.who)
    await ben.call("topic.retract", message_id=await send(ben, b"taken back", person=ada.who))
    await send(ben, b"handed over", person=ada.who)
    laptop = await enter(await start(town), await invitation(ben, role="device", private_messages=True))
    assert [await count(one, with_person=True) for one in (ben, laptop)] == [2, 2]
    assert len(handed_secrets(laptop)) == 3, "two messages, and his former person"


@in_town
async def test_a_device_that_has_become_another_persons_owes_no_handover(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    link = await invitation(ben, role="device", private_messages=True)
    await send(ben, b"of his former person", person=ada.who)
    await ben.call("group.remove", endpoint_id=ben.laptop.id, device_only=True, discard=True)
    await enter(ben, await invitation(ada, role="device"))
    heir = await enter(await start(town), link)
    assert await seen(heir) == "active"
    assert (await seen(ben, "pending_handovers"), handed_secrets(heir)) == ([], [])


@in_town
async def test_a_revert_leaves_the_keys_of_another_person_alone(town):
    ada = await founder(town)
    dan, eve = await guest(town, ada), await guest(town, ada)
    hers = f"~{await seen(eve, 'person')}/name"

    async def write(value):
        entries = [{"key": key, "value_b64": b64encode(value).decode()} for key in (hers, "plan")]
        await eve.call("state.set", entries=entries)
        await sleep(3)

    await write(b"early")
    ada.laptop.router.is_up = False
    await ada.call("group.remove", endpoint_id=eve.laptop.id)
    await ada.laptop.quit()
    await write(b"late")
    await eve.laptop.quit()
    ada.laptop.router.is_up = True
    await ada.laptop.start()
    await sleep(15)
    assert await ada.call("group.revert", endpoint_id=eve.laptop.id) == {"restored": 1, "skipped": 1}
    await sleep(1)
    values = {one["key"]: b64decode(one["value_b64"]) for one in (await dan.call("state.list"))["entries"]}
    assert values == {"plan": b"early", hers: b"late"}
