"""No record leaves a device before its disk has it, or after a kill its signer would not know it."""

from asyncio import sleep
from contextlib import contextmanager

from sim.family import founder, guest, start
from sim.town.town import in_town


@contextmanager
def stalled_disk(device):
    """Hold the storage thread's jobs back, and yield a function that lets the first of them run."""
    writer, jobs = device.laptop.sidecar.node.history.disk.writer, []
    put, writer.put = writer.put, jobs.append

    def run_one():
        with device.laptop._running():
            put(jobs.pop(0))

    try:
        yield run_one
    finally:
        writer.put = put
        while jobs:
            run_one()


def records(device):
    return len(device.laptop.sidecar.node.groups.of(bytes.fromhex(device.topic_id)).group.log.entries)


@in_town
async def test_a_removal_waits_for_a_slow_disk(town):
    ada = await founder(town)
    ben, eve = await guest(town, ada), await guest(town, ada)
    before = records(ben)
    with stalled_disk(ada):
        town.tasks.start_soon(lambda: ada.call("group.remove", endpoint_id=eve.laptop.id))
        await sleep(5)
        assert records(ada) > before == records(ben)
    await sleep(1)
    assert records(ben) == records(ada)


@in_town
async def test_the_end_of_one_write_sends_no_record_of_the_next(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    before = records(ben)
    with stalled_disk(ada) as run_one:
        for _ in range(2):
            town.tasks.start_soon(ada.call, "topic.invite")
            await sleep(1)
        while records(ben) == before:
            run_one()
            await sleep(1)
        assert (records(ada), records(ben)) == (before + 2, before + 1)
    await sleep(1)
    assert records(ben) == records(ada)


@in_town
async def test_an_admission_waits_for_a_slow_disk(town):
    ada, ben = await founder(town), await start(town)
    invitation = (await ada.call("topic.invite"))["invitation"]
    before = records(ada)
    with stalled_disk(ada):
        ben.topic_id = await ben.laptop.join(invitation=invitation)
        await sleep(5)
        assert records(ada) > before >= records(ben)
    assert (await ben.call("group.wait"))["standing"] == "active"
