"""What a leave says of a topic that is not joined, and of writes that only an absent member holds."""

from asyncio import sleep

import pytest

from kits.account_kit import until
from kits.room_secrets import PASSWORD
from kukuri_sidecar.errors import UnknownTopic
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.rooms.replication import holders
from sim.family import founder, guest, send, start
from sim.leavers import WRITES, restart, restart_without_the_topic, with_keeper
from sim.town.system import full_disk
from sim.town.town import in_town


async def codes(device, **params):
    return [
        one["code"] for one in (await device.call("topic.leave", discard=True, **params)).get("notes", ())
    ]


async def is_unsent(device):
    return (await device.call("topic.sync", timeout_ms=0))["unsent"]


def traces(laptop):
    files = {one.name: one.read_bytes() for one in laptop._profile.rglob("*") if one.is_file()}
    # Reading a database makes SQLite's shared memory, and an empty log.
    files = {name: data for name, data in files.items() if data and not name.endswith("-shm")}
    return files, len(laptop.events), dict(laptop.router.bytes)


@pytest.mark.parametrize("is_torn", [False, True])
@pytest.mark.parametrize("who", ["owner", "member"])
@in_town
async def test_a_group_of_an_earlier_run_has_the_notes_of_a_joined_one(town, who, is_torn):
    owner = await founder(town)
    member = await guest(town, owner)
    await owner.call("group.set_admins_only", admins_only=who == "owner")
    ada, other = (owner, member) if who == "owner" else (member, owner)
    await other.laptop.quit()
    await sleep(3)
    await send(ada, {})
    joined = await codes(ada, dry_run=True)
    of_owner = ["last_admin", "admins_only_stays", "last_owner_device"] if who == "owner" else []
    assert joined == [*of_owner, "leave_unheard", "writes_unconfirmed"]
    await restart_without_the_topic(ada)
    log = ada.laptop._profile / log_name(bytes.fromhex(ada.topic_id))
    if is_torn:
        log.write_bytes(log.read_bytes() + b"\0\x40half")
    before = traces(ada.laptop)
    assert await codes(ada, dry_run=True) == joined
    assert traces(ada.laptop) == before
    assert await codes(ada) == joined
    assert not log.exists()
    with pytest.raises(UnknownTopic):
        await codes(ada, dry_run=True)


@in_town
async def test_a_group_that_is_not_joined_warns_that_the_persons_key_goes(town):
    ada = await founder(town)
    await guest(town, ada, "device")
    await restart_without_the_topic(ada)
    expected = ["person_key_leaves", "leave_unheard"]
    assert [await codes(ada, dry_run=True), await codes(ada)] == [expected, expected]


@pytest.mark.parametrize("case", ["history", "group without its log", "nothing stored"])
@in_town
async def test_a_topic_of_an_earlier_run_warns_if_it_may_hold_writes(town, case):
    if case == "nothing stored":
        ada = await start(town)
        ada.topic_id = (await ada.laptop.call("topic.join", topic="square", password=PASSWORD))["topic_id"]
    else:
        ada = await founder(town, is_group=case != "history")
        await send(ada, {})
    await restart_without_the_topic(ada)
    if case == "group without its log":
        (ada.laptop._profile / log_name(bytes.fromhex(ada.topic_id))).unlink()
    expected = [] if case == "nothing stored" else ["writes_unconfirmed"]
    assert [await codes(ada, dry_run=True), await codes(ada)] == [expected, expected]


@pytest.mark.parametrize("case", ["at once", "after a restart", "the keeper has the earlier ones"])
@pytest.mark.parametrize("what", WRITES)
@in_town
async def test_a_full_keeper_causes_no_warning_for_what_an_absent_member_holds(town, what, case):
    ada, owner, keeper = await with_keeper(town)
    if case == "the keeper has the earlier ones":
        await owner.laptop.quit()
        await send(ada, {})
        await ada.call("state.set", key="earlier", value_b64="AAAA")
        await sleep(5)
        await owner.laptop.start()
        await sleep(5)
    with full_disk(keeper.laptop):
        await WRITES[what](ada)
        await sleep(5)
        await owner.laptop.quit()
        await (restart(ada) if case == "after a restart" else sleep(5))
        assert list(ada.laptop.neighbors(ada.topic_id)) == [keeper.laptop.id]
        assert [await codes(ada, dry_run=True), await codes(ada)] == [[], []]


@pytest.mark.parametrize("case", ["a later write", "the member has left", "another keeper has it"])
@pytest.mark.parametrize("what", WRITES)
@in_town
async def test_a_full_keeper_causes_a_warning_for_what_no_member_is_known_to_hold(town, what, case):
    ada, holder, keeper = await with_keeper(town)
    if case != "a later write":
        owner, holder = holder, await start(town)
        role = "member" if case == "the member has left" else "keeper"
        invitation = (await owner.call("topic.invite", role=role))["invitation"]
        holder.topic_id = (await holder.laptop.call("topic.join", invitation=invitation))["topic_id"]
        await sleep(5)
        await owner.laptop.quit()
    with full_disk(keeper.laptop):
        await WRITES[what](ada)
        await until(lambda: is_unsent(ada), False, patience_s=30)
        if case == "the member has left":
            await holder.call("topic.leave")
        await holder.laptop.quit()
        await sleep(5)
        if case == "a later write":
            await WRITES[what](ada)
            await sleep(5)
        assert await codes(ada) == ["writes_unconfirmed"]


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_more_holders_than_the_bound_leave_the_earlier_entries_unknown(over):
    known, count = holders.Holders(), holders.MOST_HOLDERS + over
    for at in range(count):
        known.add(bytes([at]) * 32, after=at)
    saved = holders.Holders.decode(known.encode(count), count)
    assert (saved.after, len(saved.ids)) == ((count - 1, 1) if over > 0 else (0, count))
    assert holders.Holders.decode(known.encode(count), count + 1) == holders.Holders(count + 1)
