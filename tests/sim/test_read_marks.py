"""Read marks in groups with more past starts than a mark lists."""

from asyncio import sleep

import pytest

from kukuri_sidecar.rooms.history.queries import mark_sharing
from kukuri_sidecar.rooms.history.queries.read_marks import ReadMarks
from kukuri_sidecar.wire import read_mark
from sim.aging import age
from sim.family import count, founder, guest, send
from sim.town.town import in_town


@pytest.fixture
def small_marks(monkeypatch):
    monkeypatch.setattr(read_mark, "MAX_SESSIONS", 4)
    monkeypatch.setattr(mark_sharing, "FEW_SESSIONS", 1)


def history_of(device):
    return device.laptop.sidecar.node.history.open[bytes.fromhex(device.topic_id)]


def state_of(device):
    return device.laptop.sidecar.node.shared_states.open[bytes.fromhex(device.topic_id)].store


async def unread(device):
    """Count by the index, and by reading the messages."""
    by_index = await count(device, unread=True)
    assert await count(device, unread="", where={"no": [None]}, by="no") == by_index
    return by_index


async def read_one(reader, author, pause_s=2):
    await send(author, {})
    await sleep(pause_s)
    await reader.call("topic.mark_read")


async def restart(device):
    await device.laptop.quit()
    await device.laptop.start()
    await sleep(5)


@in_town
async def test_a_message_written_offline_is_unread_after_many_starts_of_others(town, small_marks):
    ada = await founder(town)
    phone, ben, cem = [await guest(town, ada, role) for role in ("device", "member", "member")]
    await read_one(ada, cem)
    cem.laptop.router.is_up = False
    await age([cem], 2)
    await age([ben], 6)
    await read_one(ada, ben)
    await sleep(2)
    assert await unread(phone) == 0
    await restart(ada)
    cem.laptop.router.is_up = True
    await sleep(60)
    assert [await unread(one) for one in (ada, phone)] == [2, 2]


@pytest.mark.parametrize("end", ["quit", "kill"])
@in_town
async def test_the_last_marks_reach_a_device_that_was_away(town, small_marks, end):
    ada = await founder(town)
    phone, ben = await guest(town, ada, "device"), await guest(town, ada)
    await phone.laptop.quit()
    await age([ben], 6)
    writes = state_of(ben).last
    for _ in range(4):
        await read_one(ada, ben)
    assert state_of(ben).last == writes + 1
    await getattr(ada.laptop, end)()
    if end == "kill":
        await ada.laptop.start()
    await send(ben, {})
    await phone.laptop.start()
    await sleep(8)
    assert (await count(phone), await unread(phone)) == (11, 1)


@pytest.mark.parametrize("end", ["leave", "pause", "offline"])
@in_town
async def test_a_device_sends_its_pending_marks_before_it_goes(town, end):
    ada = await founder(town)
    phone, ben = await guest(town, ada, "device"), await guest(town, ada)
    await phone.laptop.quit()
    for _ in range(2):
        await read_one(ada, ben)
    if end == "offline":
        await ada.laptop.call("node.set_offline", offline=True)
    else:
        await ada.call("topic.leave", forget=end == "leave", discard=True)
    await send(ben, {})
    await phone.laptop.start()
    await sleep(8)
    assert (await count(phone), await unread(phone)) == (3, 1)


@in_town
async def test_marks_are_held_back_again_after_a_time_offline(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await read_one(ada, ben)
    for offline in (True, False):
        await ada.laptop.call("node.set_offline", offline=offline)
    await sleep(10)
    writes = state_of(ben).last
    await read_one(ada, ben)
    await sleep(5)
    assert state_of(ben).last == writes


@in_town
async def test_an_only_device_holds_its_marks_back_and_then_sends_changes_to_a_new_one(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await age([ben], 30)
    await read_one(ada, ben)
    await sleep(5)
    assert state_of(ben).size_bytes == 0
    phone = await guest(town, ada, "device")
    assert (await count(phone), await unread(phone)) == (31, 0)
    whole_bytes = state_of(ben).size_bytes
    await read_one(ada, ben)
    await sleep(2)
    assert await unread(phone) == 0
    assert 0 < state_of(ben).size_bytes - whole_bytes < whole_bytes / 2


@in_town
async def test_a_shared_mark_does_not_show_who_could_open_a_private_message(town, small_marks):
    ada = await founder(town)
    ben, cem = await guest(town, ada), await guest(town, ada)
    for _ in range(3):
        await age([ben], 1)
        await send(ben, {}, person=ada.who)
    await sleep(2)
    await ada.call("topic.mark_read", with_person=True)
    written = []
    for device in (ada, cem):
        await device.call("topic.mark_read")
        await restart(device)
        with device.laptop._running():
            marks = history_of(device).part(ReadMarks)
            written += marks.sharing.written(marks._key("", False))
    assert written[0] == written[1]
    assert written[0].devices


@pytest.mark.long
@in_town
async def test_a_count_by_the_most_marks_of_the_largest_size_loads_each_once(town, monkeypatch):
    ada = await founder(town, is_group=False)
    ben, names, loads = await guest(town, ada), [str(one) for one in range(256)], []
    for name in names * 2:
        await send(ben, {"to": name})
    await sleep(5)
    full = read_mark.ReadMark(
        0, {at.to_bytes(12): (1, 1) for at in range(256)}, {at.to_bytes(8): 1 for at in range(256)}
    )
    monkeypatch.setattr(ReadMarks, "_load", lambda _, key, **__: loads.append(key) or full)
    assert await count(ada, where={"to": names}, by="to", unread=True) == 512
    assert len(loads) == 256


@in_town
async def test_an_exit_sends_more_marks_than_fit_into_one_write(town):
    ada = await founder(town)
    ben, names = await guest(town, ada), [str(one) for one in range(mark_sharing.WRITE_MARKS + 1)]
    await age([ben], 60)
    for name in names:
        await ada.call("topic.mark_read", mark=name)
    await ada.laptop.quit()
    await sleep(1)
    assert state_of(ben)._query("SELECT count(*) FROM slots", ()) == [(len(names),)]
