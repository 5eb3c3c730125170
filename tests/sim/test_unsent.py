"""`topic.sync` tells whether what a device has written is on another one."""

import re
from asyncio import create_task, gather, sleep
from base64 import b64encode

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.rooms.backup import unfetched
from kukuri_sidecar.rooms.replication import unsent as unsent_module
from sim.family import count, founder, guest, send, start
from sim.town.town import in_town


async def put(device, key="key", value="AA=="):
    await device.call("state.set", entries=[{"key": key, "value_b64": value}])


async def unsent(device):
    return (await device.call("topic.sync", timeout_ms=0))["unsent"]


async def restart(device):
    await device.laptop.kill()
    await device.laptop.start()


async def write_offline(device, number):
    await device.laptop.call("node.set_offline", offline=True)
    for at in range(number):
        await put(device, str(at))
        await send(device, at)
    assert (await device.call("topic.sync", sent=True, timeout_ms=100))["unsent"]
    await device.laptop.call("node.set_offline", offline=False)


async def holdings(device):
    return await count(device), len((await device.call("state.list", limit=1000))["entries"])


@in_town
async def test_whoever_waits_until_all_is_sent_can_quit(town, monkeypatch):
    monkeypatch.setattr(unsent_module, "STEP_ROWS", 50)
    monkeypatch.setattr(unsent_module, "MAX_COMPARED", 100)
    ben = await founder(town)
    ada = await guest(town, ben)
    await write_offline(ben, 201)
    impatient = ben.call("topic.sync", sent=True, timeout_ms=1)
    results = await gather(impatient, *(ben.call("topic.sync", sent=True) for _ in range(2)))
    await ben.laptop.kill()
    assert [one["unsent"] for one in results] == [True, False, False]
    assert await holdings(ada) == (201, 201)
    await ada.laptop.quit()
    await ben.laptop.start()
    assert not await unsent(ben)


@in_town
async def test_the_comparisons_of_a_node_share_their_memory_and_give_it_back(town, monkeypatch):
    monkeypatch.setattr(unsent_module, "STEP_ROWS", 10)
    monkeypatch.setattr(unsent_module, "MAX_COMPARED", 60)
    compare, contexts, running, held = unsent_module.Unsent._compare, set(), [], []

    began = Bell()

    def watched(self, positions, until):
        contexts.add(self._context)
        began.ring()
        running.append(len(positions))
        held.append(sum(running))
        try:
            return (yield from compare(self, positions, until))
        finally:
            running.remove(len(positions))

    ben = await founder(town)
    ada = await guest(town, ben)
    await sleep(10)
    monkeypatch.setattr(unsent_module.Unsent, "_compare", watched)
    await write_offline(ben, 100)  # to the history and to the state
    assert not (await ben.call("topic.sync", sent=True))["unsent"]
    assert await holdings(ada) == (100, 100)
    assert 60 <= max(held) <= 60 + 2 * 10

    await write_offline(ben, 100)
    await began.next()
    await ben.call("topic.leave", discard=True)
    assert [one.compared_entries for one in contexts] == [0] * len(contexts)


CHANGES = {
    "message": lambda ada, _: send(ada, {}),
    "retraction": lambda ada, name: ada.call("topic.retract", message_id=name),
    "value": lambda ada, _: put(ada),
    "personal value": lambda ada, _: put(ada, f"~{ada.who}/key"),
    "deletion": lambda ada, _: put(ada, f"~{ada.who}/key", None),
}


@in_town
async def test_the_answer_survives_a_restart_although_nobody_has_asked(town):
    ada = await founder(town)
    assert not await unsent(ada)
    name, ben = await send(ada, {}), await guest(town, ada)
    for what, change in CHANGES.items():
        await put(ben, "his")
        await sleep(15)
        await ben.laptop.quit()
        await restart(ada)
        assert not await unsent(ada), what
        await change(ada, name)
        assert await unsent(ada), what
        await restart(ada)
        assert await unsent(ada), what
        await ben.laptop.start()


@in_town
async def test_a_write_counts_before_its_commit_and_until_a_keeper_has_it(town):
    ada = await founder(town)
    assert await gather(put(ada), unsent(ada)) == [None, True]
    await send(ada, {})
    keeper, invitation = await start(town), (await ada.call("topic.invite", role="keeper"))["invitation"]
    keeper.topic_id = (await keeper.laptop.call("topic.join", invitation=invitation))["topic_id"]
    assert not (await ada.call("topic.sync", sent=True))["unsent"]
    assert not await unsent(keeper)


@in_town
async def test_read_marks_do_not_count(town):
    ada = await founder(town)
    phone, ben = await guest(town, ada, "device"), await guest(town, ada)
    await send(ben, {})
    await sleep(2)
    await gather(phone.laptop.kill(), ben.laptop.kill())
    await ada.call("topic.mark_read")
    await sleep(2)
    assert ada.laptop.sidecar.node.shared_states.open[bytes.fromhex(ada.topic_id)].store.size_bytes
    assert not await unsent(ada)


@in_town
async def test_a_neighbour_that_keeps_too_little_does_not_count_but_the_next_one_does(town):
    ada, ben = await founder(town, is_group=False), await start(town)
    for at in range(5):
        await send(ada, at)
    invitation = (await ada.call("topic.invite"))["invitation"]
    await ben.laptop.join(invitation=invitation, history={"max_messages": 2})
    result = await ada.call("topic.sync", sent=True)
    assert (result["state"], result["unsent"]) == ("synced", True)
    await sleep(300)
    await (await start(town)).laptop.join(invitation=invitation, history={"forever": True})
    await sleep(10)
    assert not await unsent(ada)


@in_town
async def test_a_wait_hinders_neither_writes_nor_a_leave(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await write_offline(ben, 100)
    assert (await ben.call("topic.sync"))["unsent"]
    waits = [create_task(ben.call("topic.sync", sent=True, timeout_ms=ms)) for ms in (30, 30_000)]
    await sleep(0.01)
    await put(ben)
    assert "note" not in await ben.call("topic.leave")
    assert await holdings(ada) == (100, 101)
    await sleep(1)
    assert all(one.done() for one in waits)
    await gather(*waits, return_exceptions=True)


@in_town
async def test_a_backup_warns_of_named_files_until_they_are_fetched(town, tmp_path, monkeypatch):
    async def counted(files=True):
        made = await ada.laptop.call("profile.backup", path=str(next(paths)), files=files, unencrypted=True)
        return re.findall(r"not fetched them: ([^.]+)", " ".join(made["warnings"]))

    ada, paths = await founder(town), (tmp_path / f"{at}.backup" for at in range(9))
    ben = await guest(town, ada)
    tickets = [(await ben.call("blob.add", data_b64=one * 4))["ticket"] for one in "ABCD"]
    for _ in range(2):
        await send(ben, tickets[0])
    await send(ben, tickets[1], person=ada.who, shared_files=True)
    await ben.call("topic.retract", message_id=await send(ben, tickets[3]))
    for ticket in tickets[3], tickets[2]:
        await put(ben, value=b64encode(ticket.encode()).decode())
    await sleep(5)
    assert await counted(files=False) == []
    for most, wanted in (2, "over 2"), (3, "3"):
        monkeypatch.setattr(unfetched, "MAX_COUNTED", most)
        assert await counted() == [wanted]
    for ticket in tickets[:3]:
        await ada.call("blob.get", ticket=ticket)
    await restart(ada)
    assert await counted() == []
