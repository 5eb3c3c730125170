"""A limit that falls below a tenth erases nothing until the operator confirms it."""

import errno
from asyncio import sleep
from pathlib import Path

import pytest

from e2e.groups import create, invite
from e2e.kept_files import fetch, kept, share
from kits.operator_kit import app, copy_of, enrolled, lose_table, meets, open_keeper, rows, stored, unwritable
from kits.sealing_kit import KEY
from kukuri_sidecar.node.servers import expiry
from sim.town.keeper import serve
from sim.town.system import full_disk
from sim.town.town import in_town

TENTH, PHOTO_BYTES, DAY_S = 200_000, 300_000, 60
FORMER = 10 * TENTH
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
        self.photo = await share(self.ada, self.topic, bytes(PHOTO_BYTES))
        assert await kept(self.ada, self.topic, self.photo) == "kept"
        await self.ada.laptop.quit()  # She would bring back what the keeper erases.
        return self

    async def restart(self, value, lower=None):
        await self.served.laptop.quit()
        options = {KEYWORDS[self.option]: value} | ({"lower": {self.option: lower}} if lower else {})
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
        assert problem or "below a tenth" not in self.served.said
        return bool(problem)


@SIZES
@pytest.mark.parametrize("size", [TENTH - 1, TENTH, TENTH + 1])
@in_town
async def test_only_a_size_below_a_tenth_is_held_back(town, option, size):
    operator = await Operator(option).begin(town, FORMER)
    await operator.restart(size)
    assert (operator.has_photo, operator.is_held) == (size < TENTH, size < TENTH)


@pytest.mark.parametrize("days", [2, 3, 4])
@in_town
async def test_only_an_expiry_below_a_tenth_is_held_back(town, monkeypatch, days):
    monkeypatch.setattr(expiry, "DAY_S", DAY_S)
    operator = await Operator("expire").begin(town, 30)
    await operator.restart(days)
    await (await app(town)).call("peer.connect", peer=operator.served.address)  # Or no day would count.
    town.skip_days(1)
    await sleep(6 * DAY_S)
    assert (operator.topic in stored(operator.served), operator.is_held) == (days < 3, days < 3)
    await sleep(26 * DAY_S)
    assert operator.topic not in stored(operator.served)


@SIZES
@in_town
async def test_a_typo_is_held_back_at_each_start_until_its_own_value_is_confirmed(town, option):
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
    for size, is_held in ((None, False), (TENTH - 1, True), (FORMER, False)):
        await operator.restart(size)
        assert (operator.has_photo, operator.is_held) == (True, is_held)


@in_town
async def test_a_start_without_expire_erases_nothing_and_a_confirmed_one_does(town, monkeypatch):
    monkeypatch.setattr(expiry, "DAY_S", DAY_S)
    operator, stranger = await Operator("expire").begin(town, 11), await app(town)
    for days, lower, stays in ((None, None, True), (1, None, True), (1, None, True), (1, 1, False)):
        await operator.restart(days, lower)
        await stranger.call("peer.connect", peer=operator.served.address)
        await sleep((3 if days else 13) * DAY_S)
        assert (operator.topic in stored(operator.served)) == stays
        assert operator.is_held == bool(days and not lower)


@in_town
async def test_files_0_needs_no_confirmation_and_nor_does_the_next_size(town):
    operator = await Operator("files").begin(town, FORMER)
    for size in (0, 1024):
        await operator.restart(size)
        assert (operator.has_photo, operator.is_held) == (False, False)


@in_town
async def test_a_new_group_gets_the_given_quota_beside_one_that_keeps_its_own(town):
    operator = await Operator("quota").begin(town, FORMER)
    await operator.restart(TENTH - 1)
    new = await enrolled(await app(town, operator.served), operator.served)
    quotas = {one: row.quota_bytes for one, row in rows(operator.served).items()}
    assert quotas == {operator.topic: FORMER, new: TENTH - 1}


@pytest.mark.parametrize(
    ("size", "lower", "in_force"),
    [
        (TENTH - 1, None, FORMER),
        (TENTH - 1, TENTH - 1, TENTH - 1),
        (TENTH, None, TENTH),
        (None, None, FORMER),
    ],
)
@in_town
async def test_a_group_whose_row_is_lost_is_guarded_like_the_others(town, size, lower, in_force):
    operator, is_typo = await Operator("quota").begin(town, FORMER), bool(size and size != in_force)
    await operator.served.laptop.quit()
    lose_table(operator.served)
    operator.served = await serve(operator.served.laptop, quota=size, lower=lower and {"quota": lower})
    assert (operator.has_photo, operator.is_held) == (True, is_typo)
    await operator.ada.laptop.start()
    await meets(operator.ada, operator.topic, operator.served)
    await operator.ada.laptop.quit()
    assert rows(operator.served)[operator.topic].quota_bytes == in_force
    assert (operator.has_photo, operator.is_held) == (in_force == FORMER, is_typo)
    await operator.restart(size)
    assert (operator.has_photo, operator.is_held) == (in_force == FORMER, is_typo)


@in_town
async def test_an_older_copy_over_the_folder_lowers_no_former_value(town):
    operator = await Operator("files").begin(town, FORMER)
    await operator.served.laptop.quit()
    lay_over = copy_of(operator.served)
    operator.served = await serve(operator.served.laptop, *operator.lines, files_bytes=10 * FORMER)
    await operator.served.laptop.quit()
    lay_over()
    operator.served = await serve(operator.served.laptop, *operator.lines, files_bytes=TENTH)
    assert operator.is_held


@in_town
async def test_sealing_keeps_the_former_value(town):
    operator = await Operator("files").begin(town, FORMER)
    operator.served.laptop.options["storage_key"] = KEY
    await operator.restart(TENTH - 1)
    assert operator.served.laptop.sidecar.node.profile.storage_key == KEY
    assert (operator.has_photo, operator.is_held) == (True, True)


@SIZES
@in_town
async def test_a_full_disk_stops_neither_the_start_nor_the_confirmation(town, option):
    operator = await Operator(option).begin(town, FORMER)
    with unwritable("table", "marks"), full_disk(operator.served.laptop):
        await operator.restart(TENTH - 1)
        assert (operator.has_photo, operator.is_held) == (True, True)
        await operator.restart(TENTH - 1, TENTH - 1)
        assert not operator.is_held
    await sleep(31)
    await operator.restart(TENTH - 1)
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


@in_town
async def test_a_group_without_files_is_warned_of_only_at_its_hand_over(town):
    ada = await app(town, served := await open_keeper(town))
    await served.give(line := await invite(ada, await enrolled(ada, served), role="keeper"))
    assert "--files" in served.said
    await served.laptop.quit()
    assert "--files" not in (await serve(served.laptop, line)).said
