"""A keeper's lower limit erases nothing until the operator confirms it."""

import errno
from asyncio import sleep
from pathlib import Path

import pytest

from e2e.groups import create, invite, say, synced, texts
from e2e.hosts import join
from e2e.kept_files import fetch, kept, share
from kits.operator_kit import (
    MEASURE_S,
    app,
    copy_of,
    enrolled,
    hurry,
    lose_table,
    meets,
    open_keeper,
    rows,
    stored,
    unwritable,
)
from kits.sealing_kit import KEY
from kukuri_sidecar.assembly.servers import expiry
from kukuri_sidecar.assembly.servers.enrolled_table import FILES_PART
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.backup.writing import back_up
from sim.town.host import machine, node
from sim.town.keeper import serve
from sim.town.system import full_disk
from sim.town.town import in_town

FORMER, LOW, PHOTO_BYTES, DAY_S = 2_000_000, 200_000, 210_000, 2 * MEASURE_S
SIZES = pytest.mark.parametrize("option", ["quota", "files"])
KEYWORDS = {"quota": "quota", "files": "files_bytes", "expire": "expire"}


class Operator:
    """Runs a keeper with one group, which is in the file of invitations if the option is `files`."""

    def __init__(self, option):
        self.option, self.lines = option, []

    async def begin(self, town, value):
        self.served = await open_keeper(town, **{KEYWORDS[self.option]: value})
        if self.option == "files":
            self.ada = await app(town)
            self.topic = await create(self.ada)
            self.lines = [await invite(self.ada, self.topic, role="keeper")]
            await self.served.give(*self.lines)
            await meets(self.ada, self.topic, self.served)
        else:
            self.ada = await app(town, self.served)
            self.topic = await enrolled(self.ada, self.served)
        size = PHOTO_BYTES if self.option == "files" else PHOTO_BYTES // FILES_PART  # just too much for LOW
        self.photo = await share(self.ada, self.topic, bytes(size))
        assert await kept(self.ada, self.topic, self.photo) == "kept"
        await self.ada.laptop.quit()  # She would bring back what the keeper erases.
        return self

    async def restart(self, value, lower=None):
        await self.served.laptop.quit()
        options = {KEYWORDS[self.option]: value} | (
            {"lower": {self.option: lower}} if lower is not None else {}
        )
        self.served = await serve(self.served.laptop, *self.lines, enrol=True, **options)
        await sleep(5)

    @property
    def has_photo(self):
        return any(one.is_file() for one in self.served.laptop._profile.glob("sealed-files/*/*"))

    @property
    def is_held(self):
        """Stderr and `/health` must agree, and both name the flag."""
        problem = self.served._keeper.problems().get(f"lower-{self.option}")
        assert not problem or (problem in self.served.said and f"--lower-{self.option} " in problem)
        assert problem or "to erase what exceeds" not in self.served.said
        return bool(problem)


@SIZES
@pytest.mark.parametrize("size", [LOW, FORMER - 1, FORMER, FORMER + 1])
@in_town
async def test_a_lower_size_is_held_back_however_small_the_step(town, option, size):
    operator = await Operator(option).begin(town, FORMER)
    await operator.restart(size)
    assert (operator.has_photo, operator.is_held) == (True, size < FORMER)


@pytest.mark.parametrize("days", [3, 11, 12])
@in_town
async def test_a_shorter_expiry_is_held_back_and_the_former_one_goes_on(town, monkeypatch, days):
    hurry(monkeypatch)
    monkeypatch.setattr(expiry, "DAY_S", DAY_S)
    operator = await Operator("expire").begin(town, 12)
    await operator.restart(days)
    await (await app(town)).call("peer.connect", peer=operator.served.address)  # Or no day would count.
    town.skip_days(1)
    await sleep(6 * DAY_S)
    assert (operator.topic in stored(operator.served), operator.is_held) == (True, days < 12)
    await sleep(8 * DAY_S)
    assert operator.topic not in stored(operator.served)


@SIZES
@in_town
async def test_a_size_is_held_back_at_each_start_until_its_own_value_is_confirmed(town, option):
    operator = await Operator(option).begin(town, FORMER)
    for lower in (None, None, None, 2048):
        await operator.restart(195 << 10, lower)
        assert (operator.has_photo, operator.is_held) == (True, True)
        assert f"--lower-{option} 195K" in operator.served.said
    assert "confirms nothing" in operator.served.said
    await operator.restart(195 << 10, 195 << 10)
    assert (operator.has_photo, operator.is_held, operator.served.said) == (False, False, "")
    await operator.restart(195 << 10)
    assert not operator.is_held


@SIZES
@in_town
async def test_a_start_without_the_option_keeps_the_former_value(town, option):
    operator = await Operator(option).begin(town, FORMER)
    for size, is_held in ((None, False), (LOW, True), (FORMER, False)):
        await operator.restart(size)
        assert (operator.has_photo, operator.is_held) == (True, is_held)


@in_town
async def test_a_start_without_expire_erases_nothing_and_a_confirmed_one_does(town, monkeypatch):
    hurry(monkeypatch)
    monkeypatch.setattr(expiry, "DAY_S", DAY_S)
    operator, stranger = await Operator("expire").begin(town, 11), await app(town)
    for days, lower, stays in ((None, None, True), (1, None, True), (1, None, True), (1, 1, False)):
        await operator.restart(days, lower)
        await stranger.call("peer.connect", peer=operator.served.address)
        await sleep((3 if days else 13) * DAY_S)
        assert (operator.topic in stored(operator.served)) == stays
        assert operator.is_held == bool(days and not lower)


@in_town
async def test_a_first_expiry_needs_confirmation_if_there_are_groups(town, monkeypatch):
    hurry(monkeypatch)
    monkeypatch.setattr(expiry, "DAY_S", DAY_S)
    operator, stranger = await Operator("expire").begin(town, None), await app(town)
    for lower in (None, None, 1):
        await operator.restart(1, lower)
        await stranger.call("peer.connect", peer=operator.served.address)
        await sleep(3 * DAY_S)
        assert (operator.topic in stored(operator.served), operator.is_held) == (not lower, not lower)


@in_town
async def test_files_0_needs_confirmation_and_the_next_size_does_not(town):
    operator = await Operator("files").begin(town, FORMER)
    for size, lower, stays in ((0, None, True), (0, 0, False), (0, None, False), (1024, None, False)):
        await operator.restart(size, lower)
        assert (operator.has_photo, operator.is_held) == (stays, stays)


@pytest.mark.parametrize("had_0", [False, True])
@in_town
async def test_files_0_is_held_back_after_a_run_in_which_enrolled_groups_stored_files(town, had_0):
    served = await open_keeper(town, files_bytes=0 if had_0 else None)
    await served.laptop.quit()
    operator = Operator("files")
    operator.served = served = await serve(served.laptop, enrol=True)
    topic = await enrolled(ada := await app(town, served), served)
    assert await kept(ada, topic, await share(ada, topic, bytes(PHOTO_BYTES))) == "kept"
    await ada.laptop.quit()
    for lower, stays in ((None, True), (None, True), (0, False)):
        await operator.restart(0, lower)
        assert (operator.has_photo, operator.is_held) == (stays, stays)


@pytest.mark.parametrize("size", [LOW, FORMER])
@in_town
async def test_without_a_saved_size_the_stored_files_are_the_measure(town, size):
    operator = await Operator("files").begin(town, FORMER)
    (operator.served.laptop._profile / f"keeper-files.{FORMER}.limit").unlink()
    for _ in range(2):
        await operator.restart(size)
        assert (operator.has_photo, operator.is_held) == (True, size == LOW)


@pytest.mark.parametrize("option", KEYWORDS)
@in_town
async def test_a_restored_keeper_knows_the_limits_that_were_in_force(town, tmp_path, option):
    former = 365 if option == "expire" else FORMER
    operator = await Operator(option).begin(town, former)
    await operator.restart(former - 1)
    await operator.served.laptop.quit()
    folder, backup = operator.served.laptop._profile, tmp_path / "backup"
    back_up(folder, backup, None, lambda *_: None, files=True, overwrite=False, unencrypted=True)
    folder.rename(folder.with_name("lost"))
    restore(backup, folder, None, lambda *_: None)
    await operator.served.laptop.start()
    for value in (former - 1, former):
        await operator.restart(value)
        assert (operator.has_photo, operator.is_held) == (True, value < former)


@in_town
async def test_a_new_group_gets_the_given_quota_beside_one_that_keeps_its_own(town):
    operator = await Operator("quota").begin(town, FORMER)
    await operator.restart(LOW)
    new = await enrolled(await app(town, operator.served), operator.served)
    quotas = {one: row.quota_bytes for one, row in rows(operator.served).items()}
    assert quotas == {operator.topic: FORMER, new: LOW}


@pytest.mark.parametrize(
    ("size", "lower", "in_force"),
    [
        (LOW, None, FORMER),
        (LOW, LOW, LOW),
        (None, None, FORMER),
    ],
)
@in_town
async def test_a_group_whose_row_is_lost_is_guarded_like_the_others(town, size, lower, in_force):
    operator, is_held = await Operator("quota").begin(town, FORMER), bool(size and size != in_force)
    await operator.served.laptop.quit()
    lose_table(operator.served)
    operator.served = await serve(operator.served.laptop, quota=size, lower=lower and {"quota": lower})
    assert (operator.has_photo, operator.is_held) == (True, is_held)
    await operator.ada.laptop.start()
    await meets(operator.ada, operator.topic, operator.served)
    await operator.ada.laptop.quit()
    assert rows(operator.served)[operator.topic].quota_bytes == in_force
    assert (operator.has_photo, operator.is_held) == (in_force == FORMER, is_held)
    await operator.restart(size)
    assert (operator.has_photo, operator.is_held) == (in_force == FORMER, is_held)


@in_town
async def test_an_older_copy_over_the_folder_lowers_no_former_value(town):
    operator = await Operator("files").begin(town, FORMER)
    await operator.served.laptop.quit()
    lay_over = copy_of(operator.served)
    operator.served = await serve(operator.served.laptop, *operator.lines, files_bytes=10 * FORMER)
    await operator.served.laptop.quit()
    lay_over()
    operator.served = await serve(operator.served.laptop, *operator.lines, files_bytes=FORMER)
    assert operator.is_held


@in_town
async def test_sealing_keeps_the_former_value(town):
    operator = await Operator("files").begin(town, FORMER)
    operator.served.laptop.options["storage_key"] = KEY
    await operator.restart(LOW)
    assert operator.served.laptop.sidecar.node.profile.storage_key == KEY
    assert (operator.has_photo, operator.is_held) == (True, True)


@SIZES
@in_town
async def test_a_full_disk_stops_neither_the_start_nor_the_confirmation(town, option):
    operator = await Operator(option).begin(town, FORMER)
    with unwritable("table", "marks"), full_disk(operator.served.laptop):
        await operator.restart(LOW)
        assert (operator.has_photo, operator.is_held) == (True, True)
        await operator.restart(LOW, LOW)
        assert not operator.is_held
    await sleep(31)
    await operator.restart(LOW)
    assert (operator.has_photo, operator.is_held) == (False, False)


@in_town
async def test_a_value_that_cannot_be_saved_applies_with_a_warning(town, monkeypatch):
    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(Path, "touch", full)
    served = await open_keeper(town, files_bytes=FORMER)
    assert "cannot save the value of --files" in served.said
    assert served.laptop.sidecar.node.room_files.keeper_bytes == FORMER


@in_town
async def test_a_group_that_is_handed_over_without_files_is_warned_of_at_each_start(town):
    ada = await app(town, served := await open_keeper(town))
    photo = await share(ada, topic := await enrolled(ada, served), b"a rose")
    assert await kept(ada, topic, photo) == "kept"
    await served.give(line := await invite(ada, topic, role="keeper"))
    await served.give(line, "# A later change says nothing new.")
    for files_bytes in (None, None, FORMER):
        (warning,) = [one for one in served.said.splitlines() if "--files" in one]
        assert "line 1" in warning
        await served.laptop.quit()
        served = await serve(served.laptop, line, files_bytes=files_bytes)
    assert "--files" not in served.said
    await meets(ada, topic, served)
    await ada.call("blob.remove", hash=photo["hash"])
    assert await fetch(ada, topic, photo) == b"a rose"


@pytest.mark.parametrize(("size", "lower"), [(FORMER, None), (LOW, LOW)])
@in_town
async def test_a_group_whose_files_do_not_fit_is_handed_over_only_once_that_is_confirmed(town, size, lower):
    operator = Operator("files")
    operator.served = served = await open_keeper(town, files_bytes=LOW)
    topic = await enrolled(ada := await app(town, served), served)
    assert await kept(ada, topic, await share(ada, topic, bytes(PHOTO_BYTES))) == "kept"
    operator.lines = [await invite(ada, topic, role="keeper")]
    await ada.laptop.quit()
    await served.give(*operator.lines)
    await operator.restart(LOW)
    assert all(f"--lower-files {LOW}" in one.said for one in (served, operator.served))
    assert (operator.has_photo, [*rows(operator.served)]) == (True, [topic])
    await operator.restart(size, lower)
    assert (operator.has_photo, operator.served.topic_ids) == (not lower, [topic])


@in_town
async def test_a_group_without_files_is_warned_of_only_at_its_hand_over(town):
    ada = await app(town, served := await open_keeper(town))
    await served.give(line := await invite(ada, await enrolled(ada, served), role="keeper"))
    assert "--files" in served.said
    await served.laptop.quit()
    assert "--files" not in (await serve(served.laptop, line)).said


SAID = [b"%d" % number * 2_000 for number in range(6)]


class Archive:
    """Runs a keeper that alone holds the messages of a private room."""

    async def begin(self, town, history, **options):
        self.town, self.room = town, town.new_room()
        self.served = await serve(machine(town, town.new_folder()), **options)
        async with node(town) as ada:
            self.topic = await join(ada, **self.room, history=history, state={})
            self.line = await invite(ada, self.topic, role="keeper")
            await self.served.give(self.line)
            await ada.wait("topic.neighbor_up", topic_id=self.topic)
            for text in SAID:
                await say(ada, self.topic, text)
            await sleep(5)
        return self

    async def restart(self, *lines, **options):
        """Return the options that are held back."""
        await self.served.laptop.quit()
        self.served = await serve(self.served.laptop, *lines or [self.line], **options)
        await sleep(5)
        problems = self.served._keeper.problems()
        assert all(advice in self.served.said and f"--{one} " in advice for one, advice in problems.items())
        return [one.removeprefix("lower-") for one in problems]

    async def limits(self):
        listed = (await self.served.laptop.call("topic.list"))["topics"]
        return {one["topic_id"]: (one["history"], one["shared_state"]["max_bytes"]) for one in listed}

    async def texts(self):
        async with node(self.town) as ben:
            await join(ben, **self.room, history={"forever": True}, bootstrap=[self.served.address])
            await synced(ben, self.topic)
            return await texts(ben, self.topic)


@pytest.mark.parametrize("history", [{"forever": True}, {"hours": 500}], ids=["forever", "limited"])
@pytest.mark.parametrize(("option", "value"), [("hours", 1), ("max-messages", 2), ("max-bytes", 6_000)])
@in_town
async def test_a_lower_limit_of_history_erases_only_once_it_is_confirmed(town, history, option, value):
    archive, given = await Archive().begin(town, history), {option.replace("-", "_"): value}
    former = await archive.limits()
    town.skip_days(1)
    for lower in (None, {option: value + 1}):
        assert await archive.restart(**given, lower=lower) == [option]
        assert (await archive.limits(), await archive.texts()) == (former, SAID)
    assert await archive.restart(**given, lower={option: value}) == []
    assert (await archive.limits())[archive.topic][0].items() >= given.items()
    assert len(await archive.texts()) < len(SAID)
    assert await archive.restart(**given) == []


@in_town
async def test_a_history_stays_for_ever_until_all_its_new_limits_are_confirmed(town):
    archive = await Archive().begin(town, {"forever": True})
    former = await archive.limits()
    assert await archive.restart(hours=1, max_messages=2, lower={"hours": 1}) == ["max-messages"]
    assert await archive.restart(hours=1, max_bytes=6_000, lower={"hours": 1}) == ["max-bytes"]
    assert await archive.limits() == former


@in_town
async def test_max_bytes_lowers_the_limit_of_the_state_only_once_it_is_confirmed(town):
    archive, size = await Archive().begin(town, {"max_bytes": 1 << 20}), 2 << 20
    _, former = (await archive.limits())[archive.topic]
    for lower, state_bytes in ((None, former), ({"max-bytes": size}, size)):
        assert await archive.restart(max_bytes=size, lower=lower) == ["max-bytes"] * (not lower)
        history, in_force = (await archive.limits())[archive.topic]
        assert (history["max_bytes"], in_force) == (size, state_bytes)


@in_town
async def test_each_topic_is_compared_with_its_own_limit_also_when_its_line_returns(town):
    archive = await Archive().begin(town, {"max_messages": 10}, max_messages=10)
    async with node(town) as ada:
        new = await join(ada, **town.new_room(), history={}, state={})
        line = await invite(ada, new, role="keeper")
    assert await archive.restart(line, max_messages=9) == []
    await archive.served.give(line, archive.line)
    assert "--lower-max-messages 9" in archive.served.said
    limits = await archive.limits()
    assert [limits[one][0]["max_messages"] for one in (archive.topic, new)] == [10, 9]
    await archive.served.give(line)
    assert archive.served._keeper.problems() == {}


@in_town
async def test_an_invitation_with_a_small_size_for_ever_erases_nothing(town):
    archive = await Archive().begin(town, {"hours": 500})
    async with node(town) as ada:
        await join(ada, **archive.room, history={"forever": True, "max_bytes": 6_000})
        line = await invite(ada, archive.topic, role="keeper")
    assert await archive.restart(line) == []
    assert await archive.texts() == SAID
