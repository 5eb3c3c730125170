"""Work that must not grow with a group's age."""

from asyncio import sleep
from collections import Counter

import pytest

from kukuri_sidecar.proto.group.log import Entry
from kukuri_sidecar.proto.group.roster import Roster
from kukuri_sidecar.rooms.history.queries import query, read_marks
from kukuri_sidecar.rooms.history.side_table import SideTable
from kukuri_sidecar.wire import read_mark
from sim.aging import age
from sim.family import count, founder, guest, send, switch
from sim.town.town import in_town


def store_of(device):
    return device.laptop.sidecar.node.history.open[bytes.fromhex(device.topic_id)].store


def count_calls(monkeypatch, calls, owner, name):
    real = getattr(owner, name)

    def counted(*arguments):
        calls[name] += 1
        return real(*arguments)

    monkeypatch.setattr(owner, name, counted)


async def work_of_a_mark(device):
    before = store_of(device).work
    await device.call("topic.mark_read")
    return store_of(device).work - before


@in_town
async def test_marking_reads_no_old_session_even_if_another_device_has_marked_first(town):
    ada = await founder(town)
    phone, ben = await guest(town, ada, "device"), await guest(town, ada)
    costs = []
    for starts in (2, 60):
        await age([ben], starts)
        for device in (ada, phone):
            await device.call("topic.mark_read")
            await sleep(3)
        await age([ben], 1)
        costs.append([await work_of_a_mark(device) for device in (phone, ada)])
    assert all(late < early + 20 for early, late in zip(*costs, strict=True))


@pytest.mark.parametrize("beyond", [-1, 0, 1])
@in_town
async def test_a_later_mark_covers_all_new_sessions_on_other_devices(town, monkeypatch, beyond):
    monkeypatch.setattr(read_marks, "STEP_ROWS", 4)
    monkeypatch.setattr(read_mark, "MAX_SESSIONS", 4)
    ada = await founder(town)
    phone, ben = await guest(town, ada, "device"), await guest(town, ada)
    for starts in (1, 8 + beyond):
        await age([ben], starts)
        assert await count(phone, unread=True) == starts
        await ada.call("topic.mark_read")
        await sleep(3)
        assert await count(phone, unread=True) == 0


@in_town
async def test_an_unsent_mark_makes_no_query_until_a_neighbour_comes(town, monkeypatch):
    ada = await founder(town)
    phone = await guest(town, ada, "device")
    ben = await guest(town, ada)
    await age([ben], 1)
    await switch(ada, is_up=False)
    await ada.call("topic.mark_read")
    await sleep(5)
    count_calls(monkeypatch, calls := Counter(), SideTable, "below")
    work = store_of(ada).work
    await sleep(100)
    assert (calls["below"], store_of(ada).work) == (0, work)
    assert await count(phone, unread=True) == 1
    ada.laptop.router.is_up = True
    topic = ada.laptop.sidecar.node.topics.find(bytes.fromhex(ada.topic_id))
    for _ in range(600):
        await sleep(0 if topic.join.neighbors else 0.1)
    await sleep(4)
    assert await count(phone, unread=True) == 0


@in_town
async def test_an_admins_last_retraction_is_no_more_work_than_the_first_for_anybody(town, monkeypatch):
    monkeypatch.setattr(query, "SEARCHED_ROWS", 8)
    ada = await founder(town)
    ben, calls = await guest(town, ada), Counter()
    names = [await send(ben, {"spam": number}) for number in range(30)]
    await sleep(5)
    count_calls(monkeypatch, calls, Roster, "__init__")
    count_calls(monkeypatch, calls, query, "id_of")

    class Read(list):
        """Counts the records that are read from a log."""

        def __iter__(self):
            calls["records"] += len(self)
            return super().__iter__()

        def __getitem__(self, at):
            found = super().__getitem__(at)
            calls["records"] += 1 if isinstance(found, Entry) else len(found)
            return found

    for device in (ada, ben):
        log = device.laptop.sidecar.node.groups.open[bytes.fromhex(ada.topic_id)].group.log
        log.entries = Read(log.entries)
    costs = []
    for name in names:
        calls.clear()
        await ada.call("topic.retract", message_id=name)
        await sleep(1)
        costs.append(calls.copy())
    assert [await count(one) for one in (ada, ben)] == [0, 0]
    assert not costs[-1]["__init__"]
    assert costs[-1] <= costs[1]
    await ada.call("topic.retract", message_id=names[0])  # An old retraction is still found.
