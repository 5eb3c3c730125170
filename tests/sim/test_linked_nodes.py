"""Accounts on whole nodes: the driver, the disk, and what the host sees."""

import json
import logging
from asyncio import create_task, gather, sleep
from base64 import b64encode
from contextlib import closing
from inspect import isgenerator
from sqlite3 import connect

import msgspec
import pytest

from kits.account_kit import (
    DIRECT,
    disk,
    events,
    family,
    get,
    group,
    link,
    members,
    put,
    restart,
    sees,
    settings,
    shows,
    standings,
    start,
    start_direct,
    start_with_own_key,
    until,
)
from kukuri_sidecar.errors import (
    InvalidParams,
    LimitReached,
    ModeMismatch,
    NotAdmitted,
    NotPermitted,
    Removed,
    UnknownTopic,
)
from kukuri_sidecar.rooms.account.store import STORE_BYTES, entries_under
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.backup.writing import back_up
from kukuri_sidecar.wire.account_secret import decode_secret, derive
from sim.town.town import in_town


@in_town
async def test_groups_follow_both_ways_and_leaving_affects_one_device(town):
    ada, laptop, ben, club, _ = await family(town)
    assert club in {one["topic_id"] for one in events(laptop, "topic.state")}
    await ada.call("account.lock")
    choir = await group(ben, "choir", laptop)
    await shows(ada, club="in", choir="in")
    await sees(ben, choir, [ben], [ada, laptop])
    await laptop.call("topic.leave", topic_id=club)
    await restart(laptop)
    await sleep(20)
    await shows(laptop, club="offered", choir="in")
    await sees(ben, club, [ben], [ada])
    await laptop.call("account.add", topic_id=club)
    await sees(ben, club, [ben], [ada, laptop])
    assert "club" in (await laptop.call("account.leave"))["note"]
    assert events(laptop, "account.changed")[-1]["standing"] is None
    await until(lambda: standings(ada), {ada.id: "active", laptop.id: "left"})
    await restart(laptop)
    assert (await get(laptop, "standing"), await members(laptop, club, "standing")) == (None, "active")


@in_town
async def test_earlier_groups_stay_local_until_they_are_added(town):
    ada, laptop = await gather(start_direct(town), start_direct(town))
    diary = await group(laptop, "diary")
    await ada.call("account.create")
    await link(ada, laptop)
    await restart(laptop)
    await sleep(20)
    assert await get(ada, "rooms") == []
    await shows(laptop, diary="local")
    await laptop.call("account.add", topic_id=diary)
    await shows(ada, diary="in")


@pytest.mark.parametrize("hands_over", [True, False])
@in_town
async def test_private_conversations_follow_if_wanted(town, hands_over):
    ada, laptop, ben = await gather(start_direct(town), start_direct(town), start_direct(town))
    club = await group(ben, "club", ada)
    person = await members(ada, club, "person")
    await ben.call("group.send_private", topic_id=club, person=person, payload_b64="aGk=")
    await ada.call("account.create", private_messages=hands_over)
    await link(ada, laptop)
    await shows(laptop, club="in")
    await sleep(15)
    assert (await laptop.call("topic.count", topic_id=club, with_person=True))["count"] == hands_over


@in_town
async def test_a_removal_reaches_every_group(town):
    ada, laptop, ben, club, recovery = await family(town, is_direct=True)
    choir, paused = await group(ben, "choir", laptop), await group(ben, "paused", ada)
    for one in (ada, laptop):
        await shows(one, club="in", choir="in", paused="in")
    await ada.call("topic.leave", topic_id=paused, forget=False)
    await ada.call("account.lock")
    with pytest.raises(NotPermitted):
        await ada.call("account.remove", endpoint_id=laptop.id)
    await ada.call("account.unlock", recovery=recovery)
    with pytest.raises(NotPermitted):
        await ada.call("group.export", topic_id=choir)
    result = await ada.call("account.remove", endpoint_id=laptop.id)
    assert paused in result.pop("incomplete")
    note = result.pop("note")
    assert note == "; ".join(one["message"] for one in result.pop("notes"))
    assert all(
        one in note for one in ("paused group", "has not caught up", "in 'choir': this device may hold")
    )
    assert result == {"exposed": [choir], "pending": [paused], "unknown": []}
    await restart(ada)
    assert (await ada.call("health.get"))["topics"]["paused"] == 1
    await ada.call("topic.join", topic_id=paused)
    for topic in (club, choir, paused):
        await sees(ben, topic, [ben], [ada])
    assert await standings(ada) == {ada.id: "active", laptop.id: "removed"}


@pytest.mark.parametrize(
    "after_s", [0.3, *(pytest.param(n / 20, marks=pytest.mark.long) for n in (0, 1, 2, 3, 4, 8, 12, 20))]
)
@in_town
async def test_a_group_follows_in_spite_of_kills(town, after_s):
    ada, laptop, ben, _, _ = await family(town, is_direct=True)
    choir = await group(ben, "choir", ada)
    for victim in (laptop, ada, laptop):
        await sleep(after_s)
        await restart(victim)
    await shows(laptop, club="in", choir="in")
    await sees(ben, choir, [ben], [ada, laptop])


@pytest.mark.parametrize(
    "after_s", [0.02, *(pytest.param(one, marks=pytest.mark.long) for one in (0.001, 0.005, 0.1))]
)
@in_town
async def test_a_removal_that_a_kill_cuts_short_is_whole_or_undone(town, after_s):
    ada, laptop, ben, club, recovery = await family(town, is_direct=True)
    await sleep(5)
    removing = create_task(ada.call("account.remove", endpoint_id=laptop.id))
    await sleep(after_s)
    removing.cancel()
    await restart(ada)
    await sleep(10)
    is_removed = (await standings(ada))[laptop.id] == "removed"
    await sees(ben, club, [ben], [ada] if is_removed else [ada, laptop])
    if await get(ada, "note"):
        await ada.call("account.unlock", recovery=recovery)
    await until(lambda: get(laptop, "standing"), "removed" if is_removed else "active")


@in_town
async def test_a_held_device_gets_no_group_until_it_is_released(town):
    ada, laptop, ben, club, _ = await family(town, is_direct=True)
    await ada.call("group.remove", topic_id=club, endpoint_id=laptop.id, device_only=True)
    choir = await group(ben, "choir", ada)
    await sleep(20)
    assert (await standings(ada))[laptop.id] == "held"
    await sees(ben, choir, [ben], [ada])
    await ada.call("account.add", endpoint_id=laptop.id)
    await sees(ben, choir, [ben], [ada, laptop])
    await sees(ben, club, [ben], [ada])


@in_town
async def test_leaving_unheard_names_the_keys_that_it_stores(town):
    ada, laptop, _, _, recovery = await family(town, is_direct=True)
    await ada.quit()
    await sleep(5)
    await laptop.call("account.unlock", recovery=recovery)
    assert "exposed if it is stolen: 'club'" in (await laptop.call("account.leave"))["note"]


@in_town
async def test_a_group_that_the_remover_has_left_says_how_to_finish(town):
    ada, laptop, ben, club, _ = await family(town, is_direct=True)
    await sleep(5)
    assert "only while unlocked" in (await ada.call("topic.leave", topic_id=club))["note"]
    assert (await ada.call("account.remove", endpoint_id=laptop.id))["pending"] == [club]
    assert "enter the group" in (await get(ada, "rooms"))[0]["note"]
    await ada.call("account.add", topic_id=club)
    await sees(ben, club, [ben], [ada])
    await shows(laptop, club="offered")
    with pytest.raises(Removed):
        await laptop.call("account.link")


@pytest.mark.parametrize("is_heard", [True, False])
@in_town
async def test_a_group_that_is_left_after_a_removal_warns_only_if_nobody_has_heard(town, is_heard):
    ada, laptop, ben, club, _ = await family(town, is_direct=True)
    await sleep(2)
    for one in [laptop] if is_heard else [laptop, ben]:
        await one.quit()
    await ada.call("account.remove", endpoint_id=laptop.id)
    left = await ada.call("topic.leave", topic_id=club, discard=True)
    assert left["reasons"] == ([] if is_heard else ["unsent"])
    await sleep(2)
    assert ("may still be" in str((await get(ada, "rooms"))[0]["note"])) != is_heard


@in_town
async def test_a_device_that_is_linked_again_stays_out_of_the_groups_it_has_left(town):
    ada, laptop, ben, club, _ = await family(town, is_direct=True)
    await laptop.call("topic.leave", topic_id=club)
    await laptop.call("account.leave")
    await link(ada, laptop)
    await sleep(20)
    await shows(laptop, club="offered")
    await laptop.call("account.add", topic_id=club)
    await sees(ben, club, [ben], [ada, laptop])


@in_town
async def test_a_commit_during_a_read_of_the_home_is_not_taken_for_damage(town, monkeypatch):
    ada = await start_direct(town)
    await ada.call("account.create")
    await put(ada, "theme", b"dark")
    node = ada.sidecar.node
    state = node.shared_states.open[node.topics.hidden]
    read_index = state.store._indexed

    def read_index_and_commit(*arguments, **options):
        found = read_index(*arguments, **options)
        found = list(found) if isgenerator(found) else found
        with closing(connect(ada._profile / state.store.database.name)) as other:
            other.executescript("DELETE FROM slots; DELETE FROM entries")
        return found

    monkeypatch.setattr(state.store, "_indexed", read_index_and_commit)
    with ada._running():
        assert [one.value for one in entries_under(state, b"app/")] == [b"dark"]


@in_town
async def test_no_secret_reaches_a_disk_a_log_or_an_event(town, caplog):
    caplog.set_level(logging.DEBUG, "kukuri_sidecar")
    ada, laptop, ben, club, recovery = await family(town, is_direct=True)
    await laptop.call("account.unlock", recovery=recovery)
    await laptop.call("account.remove", endpoint_id=ada.id)
    await sleep(6)

    def is_in(secret, data):
        return any(form in data for form in (secret, secret.hex().encode(), b64encode(secret)))

    told = caplog.text.encode() + msgspec.json.encode(ada.events + laptop.events)
    root = decode_secret(recovery)
    for secret in (recovery.encode(), root, derive(root, b"paper"), derive(root, b"owner")):
        assert not is_in(secret, told + disk(ada) + disk(laptop) + disk(ben))
    person = ada.sidecar.node.topics.find(bytes.fromhex(club)).keys.person
    assert (is_in(person, disk(ada)), is_in(person, told + disk(laptop))) == (True, False)


@in_town
async def test_the_secret_alone_finds_the_keeper_and_the_groups(town):
    ada, keeper, ben = [await start(town, {}) for _ in range(3)]
    club = await group(ben, "club", ada)
    recovery = (await ada.call("account.create"))["recovery"]
    await keeper.call("topic.join", invitation=(await ada.call("account.link", role="keeper"))["link"])
    await put(ada, "theme", b"dark")
    await sleep(20)
    assert await get(ada, "keepers") == [keeper.id]
    with pytest.raises(ModeMismatch, match="as a keeper does"):
        await keeper.call("account.join", secret=recovery)
    person = ada.sidecar.node.topics.find(bytes.fromhex(club)).keys.person
    await ada.kill()
    new = await start(town, {})
    assert (await new.call("account.join", secret=recovery))["standing"] == "waiting"
    await shows(new, club="in")
    assert await standings(new) == {ada.id: "held", new.id: "active"}
    assert await settings(new) == {"theme": b"dark"}
    await new.call("account.remove", endpoint_id=ada.id)
    await sees(ben, club, [ben], [new])
    await sleep(12)
    assert person.hex().encode() not in disk(new)


@in_town
async def test_a_recovery_writes_nothing_before_it_has_caught_up(town):
    ada, new = await gather(start_direct(town), start_direct(town))
    await new.call("account.join", secret=(await ada.call("account.create"))["recovery"])
    with pytest.raises(NotAdmitted):
        await new.call("state.set", topic_id=await get(ada, "store"), key="a", value_b64="")
    assert await get(new, "note")
    await new.call("account.create")
    assert await standings(new) == {new.id: "active"}


@pytest.mark.parametrize("is_new", [False, True])
@in_town
async def test_a_backup_has_the_account(town, tmp_path, is_new):
    ada, copy, ben = (
        town.laptop(DIRECT, router="none"),
        town.laptop(DIRECT, router="none"),
        await start_direct(town),
    )
    await start_with_own_key(ada)
    club = await group(ben, "club", ada)
    recovery = (await ada.call("account.create"))["recovery"]
    await put(ada, "theme", b"dark")
    await ada.quit()
    back_up(
        ada._profile,
        tmp_path / "backup",
        None,
        lambda *_: None,
        files=False,
        overwrite=False,
        unencrypted=True,
    )
    warnings = restore(tmp_path / "backup", copy._profile, None, lambda *_: None, new_device=is_new)
    assert any("recovery secret" in one for one in warnings) == is_new
    assert not any("an owner" in one for one in warnings)
    await start_with_own_key(copy)
    await copy.call("account.unlock", recovery=recovery)
    await shows(copy, club="in")
    await until(lambda: get(copy, "standing"), "active")
    assert await settings(copy) == {"theme": b"dark"}
    if is_new:
        await copy.call("account.remove", endpoint_id=ada.id)
    await restart(copy)
    assert await get(copy, "standing") == "active"
    await sees(ben, club, [ben], [copy])


@pytest.mark.parametrize("how", ["asleep", "awake, with the clock set back"])
@in_town
async def test_unlocking_lasts_ten_minutes(town, how):
    ada = await start_direct(town)
    await ada.call("account.create")
    if how == "asleep":
        ada.sleep()
        await sleep(601)
        ada.wake()
    else:
        ada.ahead_s -= 3600
        await sleep(599)
        assert await get(ada, "unlocked")
        await sleep(2)
    with pytest.raises(NotPermitted):
        await ada.call("account.link")
    await sleep(2)
    assert not events(ada, "account.changed")[-1]["unlocked"]


@in_town
async def test_a_second_link_replaces_one_that_locking_has_withdrawn(town):
    ada, laptop = await gather(start_direct(town), start_direct(town))
    recovery = (await ada.call("account.create"))["recovery"]
    stale = (await ada.call("account.link"))["link"]
    await ada.call("account.lock")
    await laptop.call("account.join", secret=stale)
    await until(lambda: get(laptop, "standing"), "withdrawn")
    await ada.call("account.unlock", recovery=recovery)
    await link(ada, laptop)


@in_town
async def test_the_host_never_sees_the_home(town):
    config = {"enable_dht": False, "rendezvous": {"pkarr": False}, "limits": {"topics": 1}}
    ada, laptop = await start(town, config), await start(town)
    await ada.call("account.create")
    await link(ada, laptop)
    await group(ada, "notes")
    await restart(ada)
    await shows(laptop, notes="in")
    node, home = ada.sidecar.node, ada.sidecar.node.topics.hidden.hex()
    assert (len(node.topics.list(None)), node.opened.restored_topics, node.opened.warnings) == (1, 1, ())
    assert sum((await ada.call("health.get"))["topics"].values()) == 1
    shown = [await ada.call(one) for one in ("account.get", "peer.list", "privacy.describe", "metrics.get")]
    assert home not in json.dumps(msgspec.to_builtins([shown, ada.events, laptop.events]))
    for topic in (home, await get(ada, "store")):
        for method in ("topic.leave", "topic.invite", "topic.history", "topic.sync", "group.export"):
            with pytest.raises(UnknownTopic):
                await ada.call(method, topic_id=topic)
        with pytest.raises(UnknownTopic):
            await ada.say(topic, b"hello")
        with pytest.raises(ModeMismatch):
            await ada.call("topic.join", topic_id=topic)
    with pytest.raises(UnknownTopic):
        await ada.call("state.list", topic_id=home)


@in_town
async def test_settings_are_shared_and_bounded(town):
    ada, laptop, *_ = await family(town, is_direct=True)
    store = await get(ada, "store")
    await put(ada, "a", b"")
    await until(lambda: settings(laptop), {"a": b""})
    changes = [one for one in events(laptop, "state.changed") if one["topic_id"] == store]
    assert [entry["key"] for one in changes for entry in one["entries"]] == ["a"]
    assert [one["version"] for one in changes] == list(range(1, len(changes) + 1))
    await laptop.kill()
    value = bytes(STORE_BYTES // 8 - 1)
    await gather(*(put(ada, key, value) for key in "abcdefg"), put(ada, "h", value[1:]))
    await put(ada, "i", b"")
    with pytest.raises(LimitReached):
        await put(ada, "j", b"")
    await ada.call("state.delete", topic_id=store, key="a")
    await put(ada, "k" * 1020, b"")
    with pytest.raises(InvalidParams):
        await put(ada, "k" * 1021, b"")


@in_town
async def test_each_string_works_only_in_its_place(town):
    ada, other = await gather(start_direct(town), start_direct(town))
    recovery = (await ada.call("account.create"))["recovery"]
    device, keeper = [(await ada.call("account.link", role=one))["link"] for one in ("device", "keeper")]
    for text in (
        recovery,
        recovery[:-3],
        f"Keep {recovery} in a safe place, far from any computer",
        device,
        f" <{device.upper()}> ",
    ):
        for param in ("topic", "invitation"):
            with pytest.raises(InvalidParams, match=r"account\.join"):
                await other.call("topic.join", **{param: text})
    await other.call("topic.join", topic="kukuri/secret/" + "0123456789abcdef" * 4)
    for text in (
        keeper,
        (await ada.invite(await group(ada, "club")))["invitation"],
        device[:-9],
        "hello",
        "",
    ):
        with pytest.raises(InvalidParams):
            await other.call("account.join", secret=text)
    foreign = (await other.call("account.create"))["recovery"]
    with pytest.raises(InvalidParams, match="another account"):
        await ada.call("account.unlock", recovery=foreign)
    with pytest.raises(ModeMismatch):
        await other.call("account.join", secret=device)
