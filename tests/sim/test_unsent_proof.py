"""What counts as sent is on a neighbour's disk to stay, and an ending waits briefly for that."""

import errno
from asyncio import create_task, get_running_loop, sleep

import pytest

from kukuri_sidecar.assembly.diagnostics.topic_data import NOT_SAVED_S
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.rooms.history import vouched
from kukuri_sidecar.rooms.history.files import SENT
from kukuri_sidecar.rooms.replication import unsent as unsent_module
from kukuri_sidecar.rooms.replication.handover import UNCONFIRMED
from kukuri_sidecar.rooms.replication.service import LAST_SEND_S
from sim.family import count, founder, guest, send
from sim.timeline import Device
from sim.town.keeper import serve
from sim.town.laptop import SHUTDOWN_S
from sim.town.stories import WAYS
from sim.town.town import in_town

ENDS = {
    "quit": lambda device: device.laptop.quit(),
    "pause": lambda device: device.call("topic.leave", forget=False),
    "offline": lambda device: device.laptop.call("node.set_offline", offline=True),
}


def store_of(device):
    return device.laptop.sidecar.node.history.open[bytes.fromhex(device.topic_id)].store


def fill_disk(patch, device):
    def fail(_):
        raise OSError(errno.ENOSPC, "No space left on device")

    patch.setattr(store_of(device).database.file, "transact", fail)


async def unsent(device, wait_ms=0):
    return (await device.call("topic.sync", sent=True, timeout_ms=wait_ms))["unsent"]


async def put(device):
    await device.call("state.set", entries=[{"key": "key", "value_b64": "AA=="}])


async def restart(device):
    await device.laptop.kill()
    await device.laptop.start()


async def keeper_of(town, ada, **limits):
    keeper = Device(town.laptop(WAYS["no DHT"] | WAYS["no relay"], router="none"))
    keeper.topic_id = ada.topic_id
    await serve(keeper.laptop, (await ada.call("topic.invite", role="keeper"))["invitation"], **limits)
    await sleep(5)
    return keeper


@pytest.mark.parametrize("who", ["member", "keeper"])
@in_town
async def test_a_neighbour_with_a_full_disk_counts_only_once_it_has_saved(town, monkeypatch, who):
    ada = await founder(town)
    ben = await (guest if who == "member" else keeper_of)(town, ada)
    for at in range(40):  # So that outlines have fingerprints.
        await send(ada, at)
    assert not await unsent(ada, 5_000)
    with monkeypatch.context() as patch:
        fill_disk(patch, ben)
        for at in range(50):
            await send(ada, at)
        assert await unsent(ada, 5_000)
        assert len(store_of(ben).unsaved) == 50
    assert not await unsent(ada, 10_000)
    await ada.laptop.kill()
    await restart(ben)
    assert who == "keeper" or await count(ben) == 90


@in_town
async def test_a_leave_warns_if_the_only_neighbour_cannot_save(town, monkeypatch):
    ben = await founder(town)
    ada = await guest(town, ben)
    fill_disk(monkeypatch, ben)
    for at in range(50):
        await send(ada, at)
    assert UNCONFIRMED in (await ada.call("topic.leave", discard=True))["note"]


async def findings(device):
    return {one["code"]: one["peers"] for one in (await device.call("topic.diagnose"))["findings"]}


@pytest.mark.parametrize("what", ["message", "value"])
@pytest.mark.parametrize("who", [guest, keeper_of])
@in_town
async def test_a_diagnosis_names_the_neighbour_that_does_not_save(town, monkeypatch, who, what):
    ada = await founder(town)
    ben = await who(town, ada)
    with monkeypatch.context() as patch:
        fill_disk(patch, ben)
        state = ben.laptop.sidecar.node.shared_states.open[bytes.fromhex(ben.topic_id)]
        patch.setattr(state.store.database.file, "transact", store_of(ben).database.file.transact)
        await (put(ada) if what == "value" else send(ada, {}))
        await sleep(NOT_SAVED_S - 5)
        assert await findings(ada) == {}
        if what == "message":
            await send(ada, {})  # The neighbour's store grows, but only in memory.
        await sleep(15)
        assert await findings(ada) == {"not_saved": [ben.laptop.id]}
    await sleep(40)
    assert await findings(ada) == {}
    assert not await unsent(ada)


@in_town
async def test_a_leave_warns_of_messages_under_a_former_key(town):
    ada = await founder(town, is_group=False)
    await send(ada, {})
    node = ada.laptop.sidecar.node
    old = node.context.secret
    identity.replace(node.history.disk.profile, type(old)(town.rng.randbytes(32)), [old])
    await ada.laptop.quit()
    ada.laptop._seed = None
    (ada.laptop._profile / "host-key.id").unlink()
    await ada.laptop.start()
    await ada.laptop.join(topic="square", history={"forever": True}, max_message_bytes=1 << 18)
    assert ada.laptop.sidecar.node.context.secret.endpoint_id != old.endpoint_id
    assert await unsent(ada)
    assert UNCONFIRMED in (await ada.call("topic.leave", discard=True))["note"]


@pytest.mark.parametrize("scanned", [40, vouched.SCANNED_ROWS])
@in_town
async def test_a_keeper_does_not_vouch_for_its_last_tenth(town, monkeypatch, scanned):
    monkeypatch.setattr(vouched, "SCANNED_ROWS", scanned)
    ada = await founder(town)
    store = store_of(await keeper_of(town, ada, forever=True, max_bytes=100_000))
    for _ in range(70):
        await send(ada, bytes(1_000))
    assert not await unsent(ada, 5_000)
    while not store.totals.rolling_count:
        assert not await unsent(ada, 5_000)
        await send(ada, bytes(1_000))
        await sleep(0.5)
    assert await unsent(ada, 3_000)
    await guest(town, ada)
    assert not await unsent(ada, 10_000)


@pytest.mark.parametrize("scanned", [4, vouched.SCANNED_ROWS])
@in_town
async def test_equal_fingerprints_do_not_hide_that_a_keeper_rolls(town, monkeypatch, scanned):
    monkeypatch.setattr(vouched, "SCANNED_ROWS", scanned)
    ada = await founder(town)
    for _ in range(80):
        await send(ada, bytes(1_000))
        await sleep(0.01)
    keeper = await keeper_of(town, ada, forever=True, max_bytes=store_of(ada).size_bytes + 100)
    assert store_of(keeper).totals.count == 80
    assert await unsent(ada, 3_000)
    assert UNCONFIRMED in (await ada.call("topic.leave", discard=True))["note"]


@in_town
async def test_a_keeper_of_a_history_with_an_age_limit_counts(town):
    ada = await founder(town)
    await keeper_of(town, ada, hours=24)
    await send(ada, {})
    assert not await unsent(ada, 5_000)


@pytest.mark.parametrize("case", ["member", "device", "only the log is saved"])
@in_town
async def test_a_retraction_of_another_devices_message_counts_where_it_was_made(town, monkeypatch, case):
    ada = await founder(town)
    other = await guest(town, ada, "device" if case == "device" else "member")
    name = await send(other, {})
    await sleep(5)
    await other.laptop.quit()
    if case == "only the log is saved":
        monkeypatch.setattr(store_of(ada), "commit", lambda **_: None)
    await ada.call("topic.retract", message_id=name)
    assert await unsent(ada)
    await restart(ada)
    assert await unsent(ada)
    await other.laptop.start()
    assert not await unsent(ada, 60_000)
    await ada.laptop.kill()
    await restart(other)
    assert await count(other) == 0


@in_town
async def test_a_leave_waits_for_a_retraction_of_another_devices_message(town, monkeypatch):
    ada = await founder(town)
    ben = await guest(town, ada)
    name = await send(ben, {})
    await sleep(5)
    fill_disk(monkeypatch, ben)
    await ada.call("topic.retract", message_id=name)
    assert UNCONFIRMED in (await ada.call("topic.leave", discard=True))["note"]


@in_town
async def test_an_admins_retraction_is_not_the_change_of_a_bystander(town):
    ada = await founder(town)
    ben, name = await guest(town, ada), await send(ada, {})
    phone = await guest(town, ada, "device")
    await phone.call("topic.retract", message_id=name)
    await sleep(0.5)
    await phone.laptop.kill()
    await ada.laptop.kill()
    assert (await count(ben), await unsent(ben)) == (0, False)


@pytest.mark.parametrize("is_group", [True, False])
@pytest.mark.parametrize("end", ENDS)
@in_town
async def test_a_retraction_leaves_before_an_ending(town, end, is_group):
    ada = await founder(town, is_group=is_group)
    ben, name = await guest(town, ada), await send(ada, {})
    await sleep(3)
    await ada.call("topic.retract", message_id=name)
    await ENDS[end](ada)
    await sleep(5)
    assert await count(ben) == 0


@pytest.mark.parametrize("end", ENDS)
@in_town
async def test_an_ending_waits_once_and_only_if_a_neighbour_can_take_something(town, monkeypatch, end):
    async def duration_s(*, writes, is_alone=False):
        ada = await founder(town)
        if not is_alone:
            ben = await guest(town, ada)
            ben.laptop.router.is_up = False
        if writes:
            await send(ada, {})
            await put(ada)
        began, waits = get_running_loop().time(), []
        for service in ada.laptop.sidecar.node.history, ada.laptop.sidecar.node.shared_states:
            for name in "before_exit", "before_silence", "send_pending":
                monkeypatch.setattr(service, name, timed(getattr(service, name), waits))
        await ENDS[end](ada)
        return max(waits) - began

    def timed(method, waits):
        async def call(*arguments, **options):
            await method(*arguments, **options)
            waits.append(get_running_loop().time())

        return call

    longest_s = min(LAST_SEND_S, SHUTDOWN_S / 4) if end == "quit" else LAST_SEND_S
    assert await duration_s(writes=True) == pytest.approx(longest_s, abs=0.05)
    assert await duration_s(writes=False) < 0.005
    assert await duration_s(writes=True, is_alone=True) < 0.005


@in_town
async def test_later_commits_do_not_make_a_value_count_as_sent(town):
    ada = await founder(town)
    await put(ada)
    # Tidying commits without a write of ours, which would itself be unsent.
    with ada.laptop._running():
        ada.laptop.sidecar.node.shared_states.open[bytes.fromhex(ada.topic_id)].forget(())
    await sleep(2)
    await restart(ada)
    assert await unsent(ada)


@in_town
async def test_a_value_counts_while_it_waits_for_its_commit(town, monkeypatch):
    ada = await founder(town)
    state = ada.laptop.sidecar.node.shared_states.open[bytes.fromhex(ada.topic_id)]
    with monkeypatch.context() as patch:
        patch.setattr(state, "_commit", lambda: None)
        writing = create_task(put(ada))
        await sleep(0.1)
        assert await unsent(ada)
    await put(ada)
    await writing


@pytest.mark.parametrize("finder", ["host", "comparison", "query"])
@in_town
async def test_a_failed_read_does_not_make_a_message_count_as_sent(town, monkeypatch, finder):
    def fail(*_):
        raise OSError(errno.EIO, "Input/output error")

    ada = await founder(town)
    fill_disk(monkeypatch, await guest(town, ada))
    await send(ada, {})
    await sleep(1.5)
    with monkeypatch.context() as patch:
        store = store_of(ada)
        patch.setattr(store, "load", lambda: None)
        if finder == "query":
            store.is_readable = False
        else:
            patch.setattr(store, "stubs", lambda *_: store.query("SELECT 1", ()))
            patch.setattr(store.database, "query", fail)
        await sleep(0 if finder == "host" else 1)
        assert await unsent(ada)
        began = get_running_loop().time()
        await ENDS["pause"](ada)
        assert get_running_loop().time() - began < LAST_SEND_S
    await restart(ada)
    assert await unsent(ada)


@in_town
async def test_a_second_neighbour_counts_if_the_first_cannot_save(town, monkeypatch):
    ada = await founder(town)
    fill_disk(monkeypatch, await guest(town, ada))
    await guest(town, ada)
    await send(ada, {})
    assert not await unsent(ada, 2_000)


@pytest.mark.parametrize(("rows", "is_saved"), [(4, False), (5, True), (6, True)])
@in_town
async def test_a_reader_saves_how_far_it_has_looked_only_after_many_rows(town, monkeypatch, rows, is_saved):
    ada = await founder(town)
    ben = await guest(town, ada)
    await send(ben, {})
    await sleep(10)
    monkeypatch.setattr(unsent_module, "SAVED_ROWS", 5)
    for at in range(rows):
        await send(ada, at)
    before = store_of(ben).notes.get(SENT)
    await sleep(10)
    assert (store_of(ben).notes.get(SENT) != before) == is_saved


@in_town
async def test_a_slow_neighbour_is_not_said_to_save_nothing(town):
    ada = await founder(town)
    for _ in range(400):
        await send(ada, town.rng.randbytes(3_000))
    await ada.laptop.call("config.set", patch={"bandwidth": {"up_bytes_per_s": 8_192}})
    await guest(town, ada)
    began = get_running_loop().time()
    while await unsent(ada, 10_000):
        assert "not_saved" not in await findings(ada)
    assert get_running_loop().time() > began + 2 * NOT_SAVED_S
