"""What happens on a ``Stage``. Each story looks at the pins under the name of a row of the table."""

import sqlite3
from asyncio import create_task, sleep
from contextlib import contextmanager, suppress

import pytest

from kits.pin_stage import SETTLE_S, address, block, nap, pause, text, write
from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.node.storage.sqlite_file import SqliteFile
from kukuri_sidecar.proto.group.access import _EPOCH_AT, _NONCE_AT
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.wire.envelope import parse_envelope
from sim.family import send
from sim.safe_files import limit
from sim.timeline import Device
from sim.town.internet import UNLIMITED, Line
from sim.town.loop import RUNNING

STATE_BYTES = 3_000


def _is_running(devices):
    return getattr(RUNNING.get(), "laptop", None) in [one.laptop for one in devices]


async def _in_another_room(device, name, **options):
    there = Device(device.laptop)
    there.topic_id = await device.laptop.join(topic=name, history={"forever": True}, presence=None, **options)
    return there


async def _restart(*devices):
    for one in devices:
        await one.laptop.quit()
        await one.laptop.start()


# --- without a doubt ---------------------------------------------------------------------------------------


async def sure(stage):
    await stage.unname()
    await stage.look("sure")
    if "expired" not in stage.causes:
        await stage.check_by_downloading()


async def out_of_space(stage):
    """Mirrors and the keeper are left with the space for their newest files."""
    for holder in stage.holders:
        if holder in stage.hosts:
            with suppress(LimitReached):
                while True:  # Ask for one byte more than is free, until all has gone that may go.
                    usage = await holder.call("blob.usage")
                    used = usage["stored_bytes"] + usage["trash_bytes"]
                    await limit(holder, spare_bytes=0, blob_store_bytes=used)
                    added = await holder.laptop.call("blob.add", data_b64="AA==")
                    await holder.laptop.call("blob.remove", hash=added["hash"])
        elif holder is stage.spare:
            await limit(holder, spare_bytes=1)
        else:
            await holder.call("topic.join", mirror={"max_bytes": sum(stage.pins[holder][-1].paths.values())})
    await stage.look("out of space")


async def left(stage):
    for holder in stage.holders:
        await holder.call("topic.leave", discard=True)
    await stage.look("left", only="newest")


# --- with a doubt, until it ends ---------------------------------------------------------------------------


async def too_early(stage):
    await stage.unname()
    await stage.look("under 3 s", after_s=1)
    await stage.look_after("under 3 s")


async def paused(stage):
    # `blob.usage` counts a keeper's trash only while it keeps some room that is not paused.
    await _in_another_room(stage.keeper, "spare room", mirror={})
    if "expired" in stage.causes:
        await pause(*stage.holders)
    await stage.unname()
    await pause(*stage.holders)
    await stage.look("paused")
    await stage.resume(*stage.holders)
    await stage.look_after("paused")


@contextmanager
def _failing(devices, prefix):
    """Fail each commit to the history or the state, and each try to open its file again."""

    def or_fail(real):
        def method(self, *arguments):
            if self.name.startswith(prefix) and _is_running(devices):
                error = sqlite3.OperationalError("disk I/O error")
                error.sqlite_errorcode, error.sqlite_errorname = sqlite3.SQLITE_IOERR, "SQLITE_IOERR"
                raise error
            return real(self, *arguments)

        return method

    with pytest.MonkeyPatch.context() as patch:
        for name in ("transact", "create"):
            patch.setattr(SqliteFile, name, or_fail(getattr(SqliteFile, name)))
        yield


async def disk_fails(stage):
    """The store that fails is not the one that brings the cause."""
    is_value = "replaced" in stage.causes
    with _failing(stage.holders, "history-" if is_value else "state-"):
        await (send(stage.owner, b"hello") if is_value else write(stage.owner, "title", b"hello"))
        await sleep(2)
        await stage.unname()
        await stage.look("disk fails")
    await stage.look_after("disk fails", is_announced=False)


async def state_full(stage):
    await stage.resume(*stage.holders, state={"max_bytes": STATE_BYTES})
    await write(stage.owner, "large", bytes(STATE_BYTES + 800))
    await sleep(2)
    await stage.unname()
    await stage.look("state full")
    await stage.owner.laptop.quit()
    await _restart(*stage.holders)
    await stage.resume(*stage.holders, state={"max_bytes": 1 << 20})
    await stage.look("state was full", after_s=2 * SETTLE_S)
    await stage.owner.laptop.start()
    await stage.resume(*stage.holders)
    await stage.look_after("state was full")


async def locked_row(stage):
    """The history has a message of an epoch whose secret is missing, until the device gets a new secret."""
    eve, arrived = await stage.guest(), HistoryStore.arrived

    def locked(row):
        envelope = parse_envelope(row.content)
        if not (envelope and envelope.author.hex() == eve.laptop.id):
            return row
        return row._replace(content=row.content.replace(envelope.payload[:_NONCE_AT], _other_epoch(envelope)))

    def with_locked(self, *arguments):
        rows = arrived(self, *arguments)
        return [*map(locked, rows)] if _is_running(stage.members) else rows

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(HistoryStore, "arrived", with_locked)
        await send(eve, b"hello")
        await sleep(2)
        await stage.unname()
        await stage.look("locked row")
    await stage.owner.call("group.remove", endpoint_id=eve.laptop.id)
    await eve.laptop.quit()
    await stage.look_after("locked row")


def _other_epoch(envelope):
    return envelope.payload[:_EPOCH_AT] + b"\xff" * (_NONCE_AT - _EPOCH_AT)


async def catching_up(stage):
    """The holders come back on slow lines, and the causes are among the first things that they hear."""
    for one in stage.holders:
        await one.laptop.quit()
    await stage.unname()
    for _ in range(20):
        await send(stage.owner, bytes(3_000))
    await _restart(stage.owner)  # Or it would pass its latest messages on as live ones.
    for one in stage.holders:
        one.laptop.router.set_line(Line(down_kbit=40))
        await one.laptop.start()
    await stage.look("catching up", after_s=10)
    await stage.owner.laptop.kill()
    await stage.look("cut short", after_s=45)
    for one in stage.holders:
        one.laptop.router.set_line(UNLIMITED)
    await stage.owner.laptop.start()
    await stage.resume(*stage.holders)
    await stage.look_after("cut short")


async def store_not_open(stage):
    for one in stage.holders:
        await one.call("topic.join", remember=False)
        await _restart(one)
        await one.laptop.join(**one.options, presence=None)
    await sleep(SETTLE_S)
    await stage.unname()
    await stage.look("state not open")
    await stage.resume(*stage.holders, state={})
    await stage.look_after("state not open")


async def revertible(stage):
    """A removed member deletes a value with all files, and the phone accepts that before it knows better."""
    eve, phone, owner = await stage.guest(), stage.phone, stage.owner
    await write(owner, "album", text(*stage.all_files))
    await sleep(2)
    for one in (eve, phone):
        await block(one, owner)
    await eve.call("topic.join", bootstrap=[address(phone)])
    await owner.call("group.remove", endpoint_id=eve.laptop.id)
    await sleep(2)
    await eve.call("state.delete", key="album")
    await sleep(2)
    await eve.laptop.quit()
    await block(phone, owner, blocked=False)
    await stage.resume(phone)
    await sleep(SETTLE_S)
    for one in stage.members:
        assert len((await one.call("group.replaced"))["entries"]) == 1
    await stage.unname()
    await stage.look("revertible")
    await nap(stage.town, 31 * 24)  # The old value is saved for 30 days; for the trash this is one day.
    await stage.look_after("revertible", is_announced=False)


async def forwarded(stage):
    rooms = [await _in_another_room(one, "notes", **stage.town.new_room()) for one in stage.holders]
    messages = [await send(one, text(*stage.all_files)) for one in rooms]
    await stage.unname()
    await stage.look("we forwarded")
    for one, message in zip(rooms, messages, strict=True):
        await one.call("topic.retract", message_id=message)
    await stage.look_after("we forwarded", is_announced=False)


async def forwarded_by_another(stage):
    """This is a doubt only about a public file."""
    row = "another forwarded, public" if stage.room == "public" else "another forwarded"
    there = await _in_another_room(stage.owner, "square")
    for one in stage.members:  # A keeper would keep the files for that room too.
        await _in_another_room(one, "square", bootstrap=[address(stage.owner)])
    message = await send(there, text(*stage.all_files))
    await sleep(SETTLE_S)
    await stage.unname()
    await stage.look(row)
    await there.call("topic.retract", message_id=message)
    await stage.look_after(row, is_announced=stage.room != "public")


async def added_again(stage):
    """Adding any other pin's file would make it an added one."""
    await stage.add_at_hosts()
    await stage.unname()
    await stage.look("added again", only="added")
    await stage.name()
    await stage.unname()
    await stage.look_after("added again", only="added")


async def hidden_message(stage):
    """The message is hidden before a holder gets it. In the end an admin retracts it."""
    eve = await stage.guest()
    await pause(*stage.holders)
    message = await send(eve, text(*stage.all_files))
    await sleep(2)
    await stage.owner.call("group.remove", endpoint_id=eve.laptop.id, hide_messages=True)
    await eve.laptop.quit()
    await stage.resume(*stage.holders)
    await sleep(SETTLE_S)
    await stage.unname()
    await stage.look("hidden message")
    await stage.owner.call("topic.retract", message_id=message)
    await stage.look_after("hidden message")


async def private_message(stage):
    """Its sender names it to the keeper, and in the end retracts it."""
    message = await send(stage.owner, text(*stage.all_files), person=stage.ada, shared_files=True)
    await sleep(2)
    await stage.unname()
    await stage.look("private message")
    await stage.owner.call("topic.retract", message_id=message)
    await stage.look_after("private message")


async def being_fetched(stage):
    """A call outside the room ignores the node's copy, and so waits for a provider."""
    calls = [
        create_task(one.laptop.call("blob.get", ticket=file["ticket"], wait=True))
        for one in stage.members
        for file in stage.all_files
    ]
    await sleep(1)
    await stage.unname()
    await stage.look("being fetched")
    for one in calls:
        assert one.cancel(), "the call has ended too early"
    await stage.look_after("being fetched")
