"""Ada moves to a new computer. No group is called whole while the old one holds more of it."""

from asyncio import create_task, gather, sleep

import pytest

from kits.account_kit import events, get, link, members, restart, shows, start_direct, until
from kits.move_kit import add, b64, befriend, diary, fetch, private, read, say
from kukuri_sidecar.errors import UnknownMember
from kukuri_sidecar.proto.group.account import survey
from kukuri_sidecar.proto.group.account.driver import Plan
from kukuri_sidecar.wire.account import encode_name
from sim.town.town import in_town


async def note(laptop):
    return next((one["note"] for one in await get(laptop, "rooms") if one["status"] == "in"), "outside")


@pytest.mark.parametrize("notes", [40, pytest.param(3000, marks=pytest.mark.long)])
@in_town
async def test_retiring_the_old_computer_loses_nothing(town, notes):
    old, new, topic, secret = await diary(town, notes)
    ben, ada = await befriend(town, old, topic)
    files = {data: await add(old, topic, data) for data in (b"in a message", b"in a value")}
    files[b"private"] = await add(ben, topic, b"private", for_person=ada)
    await say(old, topic, files[b"in a message"])
    for ticket in (await add(ben, topic, b"replaced"), files[b"in a value"]):
        await old.call("state.set", topic_id=topic, key="cover", value_b64=b64(ticket.encode()))
    await say(ben, topic, files[b"private"], person=ada)
    await sleep(2)
    await read(old, topic, files[b"private"])
    await ben.quit()
    await link(old, new)
    await fetch(new, old, topic)
    assert {"rooms_done": 1, "files_done": 3, "files": 3}.items() <= events(new, "account.fetching")[
        -1
    ].items()
    await old.kill()
    await restart(new)
    assert await private(new, topic) == [files[b"private"]]
    assert (await new.call("topic.count", topic_id=topic))["count"] == notes + 1
    assert [await read(new, topic, one) for one in files.values()] == list(files)
    await new.call("account.unlock", recovery=secret)
    assert (await get(new, "rooms"))[0]["recoverable"]


@in_town
async def test_a_first_fetch_that_is_cut_short_keeps_its_note_and_is_incomplete(town):
    old, new, topic, _ = await diary(town, 150)
    await new.call("account.join", secret=(await old.call("account.link"))["link"])
    while await note(new) == "outside":  # noqa: ASYNC110
        await sleep(0.02)
    await old.kill()
    await sleep(1)
    await restart(new)
    assert "catching up" in await note(new)
    await fetch(new, old, topic, "not reached")
    await old.start()
    await until(lambda: note(new), None)
    assert (await new.call("topic.count", topic_id=topic))["count"] == 150


@pytest.mark.parametrize("case", ["fetched", "file", "offline", "private"])
@in_town
async def test_a_removal_says_what_may_be_left_behind(town, case):
    old, new, topic, secret = await diary(town, private_messages=False)
    if case == "private":
        ben, ada = await befriend(town, old, topic)
        await say(ben, topic, "psst", person=ada)
    elif case != "offline":
        await new.call("config.set", patch={"limits": {"spare_bytes": 0}})  # Or the photo may come unasked.
        await say(old, topic, await add(old, topic, b"photo"))
    await link(old, new)
    await until(lambda: note(new), None)
    if case == "fetched":
        await fetch(new, old, topic)
    elif case == "offline":
        await old.quit()
    await new.call("account.unlock", recovery=secret)
    for _ in range(2):
        result = await new.call("account.remove", endpoint_id=old.id)
        is_whole = case == "fetched" or "psst" in await private(new, topic)
        assert result["incomplete"] == ([] if is_whole else [topic])
    for device in (old, new):
        with pytest.raises(UnknownMember):
            await new.call("account.fetch", endpoint_id=device.id)


@pytest.mark.parametrize("case", ["allowed", "switched off", "held"])
@in_town
async def test_a_private_message_from_after_the_handover_comes_only_if_allowed(town, case):
    hands_over = case == "allowed"
    old, new, topic, secret = await diary(town, 0, private_messages=case != "switched off")
    ben, ada = await befriend(town, old, topic)
    await ben.call("topic.leave", topic_id=topic, forget=False)
    await link(old, new)
    await until(lambda: note(new), None)
    await sleep(3)
    await gather(old.quit(), new.quit())
    await ben.call("topic.join", topic_id=topic)
    await say(ben, topic, "psst", person=ada)
    await gather(old.start(), new.start())
    await until(lambda: private(old, topic), ["psst"])
    if case == "held":
        await (await start_direct(town)).call("account.join", secret=secret, bootstrap=[old.id])
        await until(lambda: get(new, "standing"), "held")
    await fetch(new, old, topic, None if hands_over else "not handed over")
    assert await private(new, topic) == (["psst"] if hands_over else [])


@in_town
async def test_only_the_old_computer_can_tell_that_a_private_message_is_for_others(town):
    old, new, topic, _ = await diary(town)
    ben, _ = await befriend(town, old, topic)
    await say(ben, topic, "to myself", person=await members(ben, topic, "person"))
    await link(old, new)
    await fetch(new, old, topic)


@pytest.mark.parametrize(
    ("case", "why"),
    [
        ("paused", "resume"),
        ("left", "enter it again"),
        ("removed", "not in the group"),
        ("file", "a file"),
        ("history", "limits"),
        ("state", "limits"),
        ("disk", "health.get"),
        ("full", "cannot be read or saved"),
        ("silent", "has not said"),
    ],
)
@in_town
async def test_an_obstacle_is_named(town, case, why):
    old, new, topic, _ = await diary(town, 5)
    await link(old, new)
    await shows(new, diary="in")
    if case == "paused":
        await old.call("topic.leave", topic_id=topic, forget=False)
    elif case == "left":
        await new.call("topic.leave", topic_id=topic)
    elif case == "removed":
        await old.call("group.remove", topic_id=topic, endpoint_id=new.id, device_only=True)
        await shows(new, diary="offered")
    elif case in ("history", "state"):
        await new.call("topic.join", topic_id=topic, discard=True, **{case: {"max_bytes": 4096}})
        for key in "abc":
            await old.call("state.set", topic_id=topic, key=key, value_b64=b64(bytes(3000)))
            await say(old, topic, key * 3000)
    elif case == "disk":
        history = old.sidecar.node.history.open[bytes.fromhex(topic)]
        await history.flush()
        history.store.is_readable, history.saver = False, None  # The saver would mend it at once.
    elif case == "full":
        await old.call("topic.join", topic_id=topic, state={"max_bytes": 4096})
        for key in "abc":
            await new.call("state.set", topic_id=topic, key=key, value_b64=b64(bytes(3000)))
    elif case == "silent":
        with old._running():
            old.sidecar.node.accounts.current.close()
    else:
        await say(old, topic, await add(old, topic, b"photo"))
        store = old.sidecar.node.blobs.transfers.store
        store.data_file(next(iter(store.held))).write_bytes(b"rotten"[:5])
    await fetch(new, old, topic, why)


@in_town
async def test_a_device_that_goes_during_the_files_is_not_said_to_lack_them(town):
    old, new, topic, _ = await diary(town)
    await new.call("config.set", patch={"limits": {"spare_bytes": 0}})
    await say(old, topic, await add(old, topic, bytes(200_000)))
    await link(old, new)
    fetching = create_task(fetch(new, old, topic, "other device was not reached"))
    while not (fetching.done() or any(one["files"] for one in events(new, "account.fetching"))):  # noqa: ASYNC110
        await sleep(0.01)
    await old.kill()
    await fetching


@in_town
async def test_a_group_whose_key_has_found_no_place_in_the_account_is_incomplete(town, monkeypatch):
    monkeypatch.setattr(survey, "MAX_KEYS", 0)
    old, new, topic, _ = await diary(town)
    await link(old, new)
    await fetch(new, old, topic, "export it")


@in_town
async def test_a_device_keeps_the_name_that_it_was_linked_with(town):
    old, new, _, _ = await diary(town, name="Desktop")
    await sleep(60)
    await new.call(
        "account.join", secret=(await old.call("account.link", name="Laptop"))["link"], name="Desktop"
    )
    await shows(new, diary="in")
    devices = await get(new, "devices")
    assert [(one["endpoint_id"], one["name"]) for one in devices] == [(old.id, "Desktop"), (new.id, "Laptop")]
    assert 60_000 <= devices[1]["linked_ms"] - devices[0]["linked_ms"] < 70_000
    account, ids = new.sidecar.node.accounts.current, [bytes.fromhex(one.id) for one in (old, new)]
    label = account._driver.ledger.labels[ids[1]]
    with new._running():
        account.close()  # Otherwise it would correct its entries at once.
        for values in ((label, label.replace(b"Laptop", b"Tablet")), (b"\xff", b"")):
            entries = {encode_name("label", one): value for one, value in zip(ids, values, strict=True)}
            await account._driver.carry_out(Plan(entries=entries), {})
            await sleep(2)
    assert await get(old, "devices") == devices


@in_town
async def test_a_fetch_may_follow_the_join_at_once(town):
    old, new, topic, _ = await diary(town)
    await new.call("account.join", secret=(await old.call("account.link"))["link"])
    await fetch(new, old, topic)


@in_town
async def test_a_group_that_the_old_computer_has_just_left_is_not_incomplete(town):
    old, new, topic, _ = await diary(town)
    await link(old, new)
    await fetch(new, old, topic)
    with pytest.MonkeyPatch.context() as patch:  # The group's log is faster than the report in the account.
        patch.setattr(old.sidecar.node.accounts.current, "_work", lambda: sleep(0))
        await old.call("topic.leave", topic_id=topic)
        fetching = create_task(new.call("account.fetch", endpoint_id=old.id))
        await sleep(3)
    old.sidecar.node.accounts.current.wake()
    result = await fetching
    assert (result["fetched"], result["incomplete"], result["notes"]) == ([], [], [])
