"""Apps whose keepers lose their data, are replaced, or get a second."""

import shutil
from asyncio import sleep

import pytest

from e2e.groups import bring, create, reads, say
from kits.operator_kit import HASTE, SETTLE_S, hurry
from kukuri_sidecar.assembly.servers.enrolled import Enrolled
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.peers import leases
from kukuri_sidecar.terminal.rooms import _delete_enrolled
from kukuri_sidecar.wire.enrolment import Step, decode_request, rank
from kukuri_sidecar.wire.ids import TopicId
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.town import in_town


@pytest.fixture(autouse=True)
def short_timers(monkeypatch):
    hurry(monkeypatch)


@pytest.fixture
def requests(monkeypatch):
    """The steps of all requests that keepers get."""
    steps, answer = [], Enrolled.answer

    def note(self, peer, payload, done):
        steps.append(decode_request(payload).step)
        return answer(self, peer, payload, done)

    monkeypatch.setattr(Enrolled, "answer", note)
    return steps


async def open_keeper(town):
    return await serve(
        town.laptop(NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}, router="none"), enrol=True
    )


async def wipe(served, *, enrol=True):
    await served.laptop.kill()
    for path in list(served.laptop._profile.rglob("*")):
        if path.is_file() and path.name != "identity.json":
            path.unlink()
    return await serve(served.laptop, enrol=enrol)


def naming(keepers, former=(), copies=1):
    tickets = [[one.address for one in these] for these in (keepers, former)]
    return {"keepers": tickets[0], "former_keepers": tickets[1], "keeper_copies": copies}


async def app(town, *lists, **more):
    host = Host(town.laptop(NO_SERVERS | naming(*lists, **more), router="none"))
    await host.laptop.start()
    host.info = await host.call("node.info")
    return host


async def update(host, *lists, **more):
    await host.call("config.set", patch=naming(*lists, **more))


def saved(served):
    return {one.group_id.hex() for one in EnrolledTable(served.laptop._profile).read("kept")}


def ids(*keepers):
    return {one.endpoint_id for one in keepers}


async def keepers_of(host, topic):
    return set((await host.call("group.members", topic_id=topic))["keepers"])


async def note(host):
    return (await host.call("account.get"))["note"]


async def new_account(host):
    secret = (await host.call("account.create"))["recovery"]
    await host.call("account.lock")
    await sleep(5)
    return secret


async def unlock(host, secret):
    await host.call("account.unlock", recovery=secret)
    await host.call("account.lock")
    await sleep(5)


async def recovered(host, secret):
    await host.call("account.join", secret=secret)
    await sleep(10)
    return [one["topic_id"] for one in (await host.call("account.get"))["rooms"]]


@in_town
async def test_members_who_have_each_other_bring_a_group_back_but_not_one_that_removed_the_keeper(town):
    served, other = await open_keeper(town), await open_keeper(town)
    ada, ben, cem = [await app(town, [served]) for _ in range(3)]
    topic, removed = await create(ada), await create(ben)
    await ben.call("group.create", name="apart", keeper=False)
    await sleep(5)
    await ben.call("group.remove", topic_id=removed, endpoint_id=served.endpoint_id)
    for host in (ben, cem):
        await bring(ada, topic, host)
        await update(host, [served, other], copies=2)
    await say(ada, topic, b"hello")
    await ada.laptop.quit()
    await sleep(2 * SETTLE_S)
    served = await wipe(served)
    await sleep(45)
    assert (saved(served), saved(other)) == ({topic}, set())
    assert served.endpoint_id in ben.laptop.neighbors(topic) | cem.laptop.neighbors(topic)


@in_town
async def test_an_older_copy_learns_of_a_new_member_and_a_new_group(town, tmp_path):
    served = await open_keeper(town)
    ada, ben = await app(town, [served]), await app(town, [served])
    old = await create(ada)
    await sleep(5)
    await served.laptop.quit()
    shutil.copytree(profile := served.laptop._profile, tmp_path / "copy")
    served = await serve(served.laptop, enrol=True)
    for topic in (old, new := await create(ada)):
        await bring(ada, topic, ben)
    await sleep(2 * SETTLE_S)
    for one in (ada, served):
        await one.laptop.quit()
    await say(ben, old, b"hello")
    shutil.rmtree(profile)
    shutil.copytree(tmp_path / "copy", profile)
    served = await serve(served.laptop, enrol=True)
    await sleep(2 * SETTLE_S)
    assert saved(served) == {old, new}
    await ben.laptop.quit()
    await ada.laptop.start()
    await reads(ada, old, b"hello")


@in_town
async def test_a_healthy_start_asks_nothing_and_a_flapping_link_repeats_no_refusal(town, requests):
    ada = await app(town, [served := await open_keeper(town)])
    for _ in range(3):
        await create(ada)
    await sleep(2 * SETTLE_S)
    await ada.laptop.quit()
    requests.clear()
    await ada.laptop.start()
    await sleep(15)
    node = ada.laptop.sidecar.node
    assert (requests, node.enrolment._applicant) == ([], None)
    await wipe(served, enrol=False)
    await sleep(140)
    assert Step.ASK in requests
    requests.clear()
    for _ in range(10):
        await ada.call("peer.connect", peer=served.address)
        await sleep(SETTLE_S + 1)
        await ada.call("peer.disconnect", endpoint_id=served.endpoint_id)
    assert requests.count(Step.ASK) <= 3


@in_town
async def test_a_locked_account_has_a_note_until_it_is_back_at_a_wiped_keeper(town):
    ada = await app(town, [served := await open_keeper(town)])
    secret, topic = await new_account(ada), await create(ada)
    await sleep(2 * SETTLE_S)
    assert await note(ada) is None
    await ada.laptop.quit()
    served = await wipe(served, enrol=False)
    await ada.laptop.start()
    for wait_s in (3, 2 * SETTLE_S):
        await sleep(wait_s)
        assert "may bring nothing back" in await note(ada)
    await served.laptop.quit()
    await sleep(5)
    assert "may bring nothing back" in await note(ada)
    account, served = ada.laptop.sidecar.node.accounts.current, await serve(served.laptop, enrol=True)
    assert account._told["note"]  # What `account.changed` has last announced.
    await sleep(50)
    assert (account._told["note"], await note(ada)) == (None, None)
    await ada.laptop.kill()
    assert await recovered(await app(town, [served]), secret) == [topic]


@in_town
async def test_a_deleted_account_has_a_note(town):
    ada = await app(town, [served := await open_keeper(town)])
    secret = await new_account(ada)
    _delete_enrolled(served.laptop._profile, TopicId.from_hex(*saved(served)))
    await sleep(5)
    assert await note(ada)
    await unlock(ada, secret)
    assert await note(ada)


@in_town
async def test_after_an_update_the_secret_works_and_everything_moves(town):
    old, new, newest = [await open_keeper(town) for _ in range(3)]
    ada = await app(town, [old])
    secret, topic = await new_account(ada), await create(ada)
    await sleep(5)
    await update(ada, [new])
    await unlock(ada, secret)
    await sleep(2 * SETTLE_S)
    assert ("will not find them" in await note(ada), saved(new)) == (True, set())
    await update(ada, [new], [old])
    told = str(await ada.call("privacy.describe"))
    assert all(one in told for one in ids(old, new))
    await sleep(2 * SETTLE_S)
    assert ("unlock it" in await note(ada), saved(new)) == (True, {topic})
    await ada.laptop.kill()
    second = await app(town, [new], [old])
    assert await recovered(second, secret) == [topic]
    assert (await note(second), len(saved(new))) == (None, 2)
    await second.laptop.kill()

    await ada.laptop.start()
    await update(ada, [new], [old])
    fresh = await create(ada)
    await ada.call("group.remove", topic_id=topic, endpoint_id=old.endpoint_id)
    await sleep(2 * SETTLE_S)
    assert await keepers_of(ada, fresh) == ids(new)
    await old.laptop.kill()
    await update(ada, [newest], [new])
    await unlock(ada, secret)
    await sleep(2 * SETTLE_S)
    assert (await note(ada), saved(newest)) == (None, saved(new))


@pytest.mark.repeated
@in_town
async def test_one_copy_of_two_does_not_end_an_enrolment(town):
    near, away = await open_keeper(town), await open_keeper(town)
    ada = await app(town, [near, away], copies=2)
    topic = await create(ada)
    await sleep(2 * SETTLE_S)
    # A removed keeper returns only while the admin's wish is on record.
    await ada.call("group.remove", topic_id=topic, endpoint_id=away.endpoint_id)
    await sleep(2 * SETTLE_S)
    await away.laptop.quit()
    await ada.call("group.enrol", topic_id=topic)
    await sleep(25)
    findings = (await ada.call("topic.diagnose", topic_id=topic))["findings"]
    assert (await keepers_of(ada, topic), saved(near)) == (ids(near), {topic})
    assert "keeper_unreachable" in [one["code"] for one in findings]
    away = await serve(away.laptop, enrol=True)
    await sleep(60)
    assert (await keepers_of(ada, topic), saved(away)) == (ids(near, away), {topic})


@in_town
async def test_admins_who_double_at_once_add_the_next_in_rank_until_one_is_removed(town):
    keepers = [await open_keeper(town) for _ in range(4)]
    ada, ben = await app(town, keepers), await app(town, keepers)
    await bring(ada, topic := await create(ada), ben)
    await ada.call("group.set_role", topic_id=topic, endpoint_id=ben.endpoint_id, role="admin")
    keepers.sort(key=lambda one: rank(bytes.fromhex(topic), bytes.fromhex(one.endpoint_id)))
    await sleep(10)
    for host in (ada, ben):
        await update(host, keepers, keepers[:1], copies=2)  # A ticket in both lists is current.
    await sleep(20)
    assert await keepers_of(ada, topic) == ids(*keepers[:2])
    await ada.call("group.remove", topic_id=topic, endpoint_id=keepers[0].endpoint_id)
    await sleep(10)
    assert await keepers_of(ben, topic) == ids(keepers[1])
    await update(ada, keepers)
    await ada.call("group.enrol", topic_id=topic)  # Ada wants no second, but Ben does.
    await sleep(10)
    assert await keepers_of(ben, topic) == ids(*keepers[1:3])


@in_town
async def test_an_account_doubles_at_an_unlock_and_after_a_removal_only_with_a_link(town):
    keepers = [await open_keeper(town) for _ in range(3)]
    secret = await new_account(ada := await app(town, keepers))

    async def state():
        account = await ada.call("account.get")
        return len(account["keepers"]), bool(account["note"])

    await update(ada, keepers, copies=2)
    await sleep(2 * SETTLE_S)
    assert await state() == (1, True)
    await unlock(ada, secret)
    assert await state() == (2, False)
    await ada.call("account.unlock", recovery=secret)
    await ada.call("account.remove", endpoint_id=(await ada.call("account.get"))["keepers"][0])
    await sleep(2 * SETTLE_S)
    await unlock(ada, secret)
    assert await state() == (1, False)
    await ada.call("account.unlock", recovery=secret)
    await ada.call("account.link", role="keeper")
    await sleep(2 * SETTLE_S)
    assert await state() == (2, False)


@in_town
async def test_the_bounds_of_the_fields(town):
    ada = await app(town, [])
    tickets = [(await open_keeper(town)).address]
    for count in (1, 15, 16):
        await ada.call("config.set", patch={"keeper_copies": count, "former_keepers": tickets * count})
    for patch in ({"keeper_copies": 0}, {"keeper_copies": 17}, {"former_keepers": tickets * 17}):
        with pytest.raises(InvalidConfig):
            await ada.laptop.call("config.set", patch=patch)
    with pytest.raises(InvalidConfig, match=r"former_keepers\[0\].*use only the `ticket`"):
        await ada.laptop.call("config.set", patch={"former_keepers": ["nonsense"]})


@in_town
async def test_removing_a_former_keeper_does_not_stop_the_next_move(town):
    first, second, third = [await open_keeper(town) for _ in range(3)]
    secret = await new_account(ada := await app(town, [first]))
    topic = await create(ada)
    await sleep(5)
    await update(ada, [second], [first])
    await ada.call("account.unlock", recovery=secret)
    await sleep(2 * SETTLE_S)
    await ada.call("group.remove", topic_id=topic, endpoint_id=first.endpoint_id)
    await ada.call("account.remove", endpoint_id=first.endpoint_id)
    await ada.call("account.lock")
    await update(ada, [third], [first, second])
    await unlock(ada, secret)
    await sleep(2 * SETTLE_S)
    account = await ada.call("account.get")
    assert await keepers_of(ada, topic) == ids(second, third)
    assert (sorted(account["keepers"]), account["note"]) == (sorted(ids(second, third)), None)


@pytest.fixture
def calls(monkeypatch):
    """The keeper and the caller of each connection that a keeper takes."""
    pairs, changed = [], Enrolled.link_changed

    def note(self, link):
        if self._node.peers.links.get(link.peer) is link:
            pairs.append((self._node.peers.own_id.hex(), link.peer.hex()))
        changed(self, link)

    monkeypatch.setattr(Enrolled, "link_changed", note)
    for name in ("IDLE_S", "LISTENER_IDLE_S"):  # A call shows only once the last connection has closed.
        monkeypatch.setattr(leases, name, getattr(leases, name) / HASTE)
    return pairs


async def restart(host, *lists, **more):
    await host.laptop.quit()
    host.laptop.config = host.laptop.town.config(NO_SERVERS | naming(*lists, **more))
    await host.laptop.start()


@pytest.mark.parametrize("old_is", ["former", "in no list", "absent"])
@in_town
async def test_a_member_who_was_away_finds_the_group_at_its_new_keeper(town, old_is):
    old, new = await open_keeper(town), await open_keeper(town)
    ada, ben = [await app(town, [old] * (old_is != "absent")) for _ in range(2)]
    await bring(ada, topic := await create(ada), ben)
    await sleep(5)
    await ben.laptop.quit()
    await update(ada, [new], [old])
    await ada.call("group.enrol", topic_id=topic)
    await say(ada, topic, b"moved")
    await sleep(2 * SETTLE_S)
    lists = naming([new], [old] * (old_is == "former"))
    for one in (ada, old):
        await one.laptop.quit()
    ben.laptop.config = town.config(NO_SERVERS | lists)
    await ben.laptop.start()
    await sleep(15)
    await reads(ben, topic, b"moved")
    assert new.endpoint_id in await keepers_of(ben, topic)


@in_town
async def test_a_member_calls_ever_more_rarely_and_names_no_group(town, requests, calls):
    old, new = await open_keeper(town), await open_keeper(town)
    ada, ben = await app(town, [old]), await app(town, [old])
    await bring(ada, topic := await create(ada), ben)
    await sleep(5)
    lists = naming([new], [old])
    for one in (ada, old):
        await one.laptop.quit()
    requests.clear()
    calls.clear()
    await ben.call("config.set", patch=lists)
    await sleep(140)
    assert (requests, saved(new), ben.laptop.neighbors(topic)) == ([], set(), set())
    assert 3 <= len(calls) <= 6


@in_town
async def test_a_group_without_a_keeper_causes_one_call_for_each_start_and_none_after_keeper_false(
    town, requests, calls
):
    served = await open_keeper(town)
    ada, ben, cem = [await app(town, []) for _ in range(3)]
    await bring(ada, (await ada.call("group.create", name="apart", keeper=False))["topic_id"], ben)
    await create(cem)
    for _ in range(2):
        for host in (ada, ben, cem):
            await restart(host, [served])
        await sleep(30)
    assert (requests, calls) == ([], [(served.endpoint_id, cem.endpoint_id)] * 2)


@pytest.mark.parametrize("copies", [1, 2])
@in_town
async def test_nobody_calls_a_keeper_for_a_group_that_has_removed_it(town, calls, copies):
    keepers = [await open_keeper(town) for _ in range(copies)]
    ada, ben = [await app(town, keepers, copies=copies) for _ in range(2)]
    await bring(ada, topic := await create(ada), ben)
    await sleep(2 * SETTLE_S)
    await ada.call("group.remove", topic_id=topic, endpoint_id=keepers[0].endpoint_id)
    await sleep(2 * SETTLE_S)
    calls.clear()
    for host in (ada, ben):
        await restart(host, keepers, copies=copies)
    await sleep(20)
    assert {keeper for keeper, _ in calls} == ids(*keepers[1:])
