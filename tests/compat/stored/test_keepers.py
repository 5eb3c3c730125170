"""The folder of each release's keeper serves all that it holds to a member who has missed it."""

import shutil
from asyncio import sleep
from types import SimpleNamespace

import pytest

from compat.stored.archives import archives_with, assert_answers, host_with, laptop_with, unpack
from kits.operator_kit import FIXED_PORT, app, files_of, marks, meets, recovers, rows, stored
from kukuri_sidecar.rooms.backup.restoring import restore
from sim.town.keeper import serve
from sim.town.town import in_town

WITH_ENROLMENT = archives_with("keeper/enrolled.sqlite")


async def keeper_with(town, folder, **options):
    lines = [one.read_text() for one in folder.glob("invitations")]
    options = {"files_bytes": 5 << 30} | options
    served = await serve(laptop_with(town, folder / "keeper", FIXED_PORT), *lines, **options)
    served.endpoint_id = served.laptop.sidecar.node.endpoint_id.hex()
    return served


async def assert_serves(town, folder, served, expected):
    """The author of the news is gone, so the member gets them from the keeper or not at all."""
    assert served.endpoint_id == expected["endpoint_id"]
    async with host_with(town, folder / "member", {"keepers": [served.address]}) as ben:
        for topic in sorted({one["params"]["topic_id"] for one in expected["answers"]}):
            await ben.join(topic, served.address)
            await meets(ben, topic, served)
        await sleep(10)
        for one in expected["answers"]:
            for message in one["result"].get("messages", ()):
                message.pop("delivery", None)  # Only the author has that.
        await assert_answers(ben, expected["answers"])


@pytest.mark.parametrize("release", archives_with("keeper"))
@in_town
async def test_a_keeper_serves_all_that_it_holds(town, tmp_path, release):
    expected = unpack(release, tmp_path, town)["keeper"]
    served = await keeper_with(town, tmp_path, enrol=release in WITH_ENROLMENT)
    assert not served.said, served.said
    await assert_serves(town, tmp_path, served, expected)
    if topic := expected.get("enrolled"):
        assert rows(served)[topic].quota_bytes == 2 << 30
        await (new := await app(town, served)).call("account.join", secret=expected["recovery"])
        await recovers(new, SimpleNamespace(topic=topic), 80)
    assert not list(tmp_path.rglob("*.corrupt"))


@pytest.mark.parametrize("release", WITH_ENROLMENT)
@in_town
async def test_its_marks_outlast_its_table_also_if_they_are_made_at_the_upgrade(town, tmp_path, release):
    expected = unpack(release, tmp_path, town)["keeper"]
    if release in ("0.7.0", "0.8.0"):
        assert not (tmp_path / "keeper/enrolled-marks").exists()
        await (await keeper_with(town, tmp_path, enrol=True)).laptop.quit()
    (tmp_path / "keeper/enrolled.sqlite").unlink()
    served = await keeper_with(town, tmp_path, enrol=True)
    assert marks(served)[expected["enrolled"]] == "enrolled"
    await assert_serves(town, tmp_path, served, expected)
    await (new := await app(town, served)).call("account.join", secret=expected["recovery"])
    await recovers(new, SimpleNamespace(topic=expected["enrolled"]), 80)


@pytest.mark.parametrize(
    ("release", "guarded", "files_bytes"),
    [
        ("0.9.0", ["lower-expire", "lower-quota"], 2 << 20),
        ("0.10.0", ["lower-expire", "lower-files", "lower-quota"], 5 << 30),
        ("0.11.0", ["lower-expire", "lower-files", "lower-quota"], 5 << 30),
    ],
)
@in_town
async def test_the_limits_that_it_has_saved_hold_lower_ones_back(
    town, tmp_path, release, guarded, files_bytes
):
    """It ran with `--quota 2G --files 5G --expire 365`, of which 0.9.0 saved only the first."""
    expected = unpack(release, tmp_path, town)["keeper"]
    served = await keeper_with(town, tmp_path, enrol=True, quota=20_000, files_bytes=2 << 20, expire=3)
    await sleep(35)
    assert sorted(served._keeper.problems()) == guarded
    assert rows(served)[expected["enrolled"]].quota_bytes == 2 << 30
    assert served.laptop.sidecar.node.room_files.keeper_bytes == files_bytes
    await assert_serves(town, tmp_path, served, expected)


@pytest.mark.parametrize("release", archives_with("keeper-backup"))
@in_town
async def test_its_backup_brings_back_all_that_it_holds_and_its_limits(town, tmp_path, release):
    expected = unpack(release, tmp_path, town)["keeper"]
    shutil.rmtree(tmp_path / "keeper")
    restore(tmp_path / "keeper-backup", tmp_path / "keeper", None, lambda *_: None)
    served = await keeper_with(town, tmp_path, enrol=True, files_bytes=2 << 20, expire=365)
    await sleep(35)
    assert "lower-expire" not in served._keeper.problems()
    assert served.laptop.sidecar.node.room_files.keeper_bytes == 5 << 30
    await assert_serves(town, tmp_path, served, expected)


@in_town
async def test_what_0_8_0_has_changed_in_the_table_outranks_the_marks(town, tmp_path):
    ids = unpack("0.8.0-keeper-with-stale-marks", tmp_path, town)
    served = await keeper_with(town, tmp_path, enrol=True)
    files = files_of(served, ids["own"])
    async with host_with(town, tmp_path / "member", {"keepers": [served.address]}) as ada:
        await meets(ada, ids["allowed"], served, 300)
    kinds = {"kept": "enrolled", "allowed": "enrolled", "banned": "deleted", "own": "own"}
    assert marks(served) == {ids[name]: kind for name, kind in kinds.items()}
    assert set(rows(served, "kept")) == {ids["kept"], ids["allowed"]}
    assert ids["banned"] not in stored(served)
    assert files_of(served, ids["own"]) == files != {}
