"""The profile, the sealed profile and the backups of each release open whole, and are still of use."""

from base64 import b64decode

import pytest

from compat.stored.archives import (
    ALBUM,
    PASSWORD,
    archives_with,
    assert_answers,
    host_with,
    on_virtual_clock,
    unpack,
)
from e2e.groups import enter, invite, put, reads, say, shows, texts
from e2e.hosts import are_neighbors, refused, topic_info, until
from e2e.kept_files import fetch, naming, trashes
from e2e.private_messages import has_private
from kits.folder_kit import read_folder
from kits.sealing_kit import KEY
from peers.sidecar import LOOPBACK, node, sidecar
from sim.town.town import in_town

pytestmark = pytest.mark.usefixtures("nothing_is_set_aside")
SEALED = {"storage_key_hex": KEY.hex()}


@pytest.fixture
def nothing_is_set_aside(tmp_path):
    yield
    assert [*tmp_path.rglob("*.corrupt"), *tmp_path.rglob("*.repaired")] == []


async def assert_opens(folder, answers, **options):
    async with sidecar() as host:
        opened = await host.initialize(data_dir=str(folder), **options)
        assert (opened["identity"], opened["warnings"]) == ("loaded", [])
        await assert_answers(host, answers)


def in_a_backup(answers):
    """No backup has requests to join, and in some the ban was too fresh to be saved."""
    for one in answers:
        one["result"].pop("join_requests", None)
    *_, ban = (one for one in answers if one["method"] == "peer.list")
    return [one for one in answers if one is not ban]


@pytest.mark.parametrize("release", archives_with("profile"))
@on_virtual_clock
async def test_a_profile_opens_whole_and_is_written_back_whole(tmp_path, release):
    answers = unpack(release, tmp_path)["answers"]
    for _ in range(2):
        await assert_opens(tmp_path / "profile", answers)
    assert not list(tmp_path.glob("profile/history-*.sqlite")), "the history of 0.1.0 is converted"


@pytest.mark.parametrize("release", archives_with("sealed"))
@on_virtual_clock
async def test_a_sealed_profile_opens_whole_with_its_key(tmp_path, release):
    answers, folder = unpack(release, tmp_path)["answers"], tmp_path / "sealed"
    async with sidecar() as host:
        await refused(
            host, "profile_locked", "initialize", api_version=1, config=LOOPBACK, data_dir=str(folder)
        )
    await assert_opens(folder, answers, **SEALED)


@pytest.mark.parametrize("release", archives_with("backup"))
@on_virtual_clock
async def test_a_backup_is_restored_whole_with_and_without_a_password(tmp_path, release):
    expected = unpack(release, tmp_path)
    for name, answers, options in (
        ("backup", in_a_backup(expected["answers"]), {}),
        ("backup-with-password", expected["answers with password"], {"password": PASSWORD}),
    ):
        async with sidecar() as host:
            places = {"path": str(tmp_path / name), "data_dir": str(folder := tmp_path / f"from {name}")}
            assert (await host.call("profile.restore", **places, **options))["warnings"] == []
        await assert_opens(folder, answers)


@pytest.mark.parametrize("release", archives_with("profile"))
@on_virtual_clock
async def test_what_its_host_has_saved_still_works(tmp_path, release):
    saved = unpack(release, tmp_path)["saved"]
    async with node(data_dir=str(tmp_path / "profile")) as ada, node() as cy:
        await cy.call("peer.connect", peer=ada.address)
        assert (await cy.call("peer.connect", peer=saved["ticket"]))["endpoint_id"] == ada.endpoint_id
        if topic := saved.get("public"):
            await cy.join(topic, ada.address, mode="signed", history={})
            await reads(cy, topic, b"first", b"second", b"third")
        if "staff" in saved:
            await use_private_topic(ada, cy, saved)
        if "group" in saved:
            await use_group(ada, cy, saved, tmp_path)
        if "trashed" in saved:
            await put(ada, saved["group"], again=naming(saved["trashed"]))
            await trashes(ada, 0)
            assert await fetch(ada, saved["group"], saved["trashed"]) == b"regretted"
        if "recovery" in saved:
            await use_account(ada, saved)
        if "club" in saved:
            await use_join_requests(ada, saved, tmp_path)
        if "square" in saved:
            await use_public_history(ada, cy, saved)
        if "attic" in saved:
            await use_named_limits_and_trace(ada, cy, saved)


async def use_private_topic(ada, cy, saved):
    await refused(cy, "unknown_blob", "blob.get", hash=saved["staff file"]["hash"], peers=[ada.address])
    await cy.call("topic.join", invitation=saved["staff invitation"], bootstrap=[ada.address], history={})
    await reads(cy, saved["staff"], b"for the staff", b"agreed")
    assert await fetch(cy, saved["staff"], saved["staff file"]) == b"a file for the staff alone"
    (kept,) = (one for one in (await ada.call("topic.list"))["topics"] if one["access"] == "keeper")
    await cy.call("topic.join", key_hex="5c" * 32, check_secret=False, bootstrap=[ada.address], history={})
    await reads(cy, kept["topic_id"], b"kept unread")


async def use_group(ada, cy, saved, tmp_path):
    topic = saved["group"]
    await ada.call("events.subscribe", types=["topic.entry"])
    await ada.call("topic.follow", topic_id=topic, after=saved["position"])
    assert b64decode((await ada.wait("topic.entry", kind="message"))["payload_b64"]) == b'{"kind":"note"}'
    await say(ada, topic, b"after the upgrade")
    await enter(cy, saved["group invitation"], ada.address)
    await reads(cy, topic, *await texts(ada, topic))
    await shows(cy, topic, rose=b"red", tulip=b"white")
    await cy.call("blob.get", topic_id=topic, ticket=saved["album"], path=str(tmp_path / "album"))
    assert read_folder(tmp_path / "album") == ALBUM
    async with node() as tablet:
        assert (await enter(tablet, saved["recovery of the group"], ada.address))["role"] == "owner"


async def use_account(ada, saved):
    async def is_in_its_groups():
        rooms = (await laptop.call("account.get"))["rooms"]
        return groups <= {one["topic_id"] for one in rooms if one["status"] == "in"}

    groups = {saved[name] for name in ("group", "club") if name in saved}
    await ada.call("account.unlock", recovery=saved["recovery"])
    async with node() as laptop:
        await laptop.call("account.join", secret=(await ada.call("account.link"))["link"])
        await until(is_in_its_groups, "the account's groups")
        await shows(laptop, (await ada.call("account.get"))["store"], theme=b"dark")
        page = await ada.call("topic.history", topic_id=saved["group"], with_person=True)
        await has_private(
            laptop, saved["group"], *(b64decode(one["payload_b64"]) for one in page["messages"])
        )


async def use_join_requests(ada, saved, tmp_path):
    """The applicants upgrade too, and still wait without opening the link again."""
    topic = saved["club"]
    for name, standing in (("waiting", "active"), ("declined", "declined")):
        async with node(data_dir=str(tmp_path / name)) as applicant:

            async def is_so(applicant=applicant, standing=standing):
                return (await applicant.call("group.members", topic_id=topic))["standing"] == standing

            if name == "waiting":
                await ada.call("group.approve", topic_id=topic, endpoint_id=applicant.endpoint_id)
            await applicant.join(topic, ada.address)
            await until(is_so, standing, 90)
    await ada.call("group.unhide", topic_id=topic, endpoint_id=saved["hidden"])
    await reads(ada, topic, b"welcome", b"spam")


async def use_public_history(ada, cy, saved):
    await cy.join(topic := saved["square"], ada.address, mode="signed", history={"forever": True})
    await reads(cy, topic, b"early", b"later", b"latest")
    await say(cy, topic, b"after the upgrade")
    await reads(ada, topic, b"early", b"later", b"latest", b"after the upgrade")
    page = await ada.call("topic.history", topic_id=topic)
    assert b64decode(page["messages"][-1]["payload_b64"]) == b"early", "its date is still ahead"


async def use_named_limits_and_trace(ada, cy, saved):
    await cy.call("topic.join", invitation=await invite(ada, saved["brief"]))
    assert (await topic_info(cy, saved["brief"]))["history"]["hours"] == 24
    await refused(ada, "access_mismatch", "topic.join", topic="attic")
    await ada.call("topic.join", topic="attic", password=PASSWORD, history={})
    await reads(ada, saved["attic"], b"in the attic")


@pytest.mark.parametrize("release", archives_with("author"))
@on_virtual_clock
async def test_an_author_knows_which_files_another_device_holds(tmp_path, release):
    given = unpack(release, tmp_path)["handover"]
    async with node(data_dir=str(tmp_path / "author")) as ada:
        result = await ada.call("topic.sync", topic_id=given["topic"], timeout_ms=0)
        assert [one["hash"] for one in result["unsent_files"]] == [given["unsent"]["hash"]]
        # She has exported the owner's key, so `last_admin` is no reason.
        assert (await ada.call("topic.leave", topic_id=given["topic"], dry_run=True))["reasons"] == [
            "unsent",
            "files",
        ]
        async with node(data_dir=str(tmp_path / "holder")) as ben:
            await ben.join(given["topic"], ada.address)
            await are_neighbors(given["topic"], ada, ben)
            assert not (await ada.call("topic.sync", topic_id=given["topic"], sent=True))["unsent"]


@pytest.mark.parametrize("release", archives_with("holder"))
@on_virtual_clock
async def test_spare_copies_stay_hidden_and_open_without_their_author(tmp_path, release):
    given = unpack(release, tmp_path)["handover"]
    await assert_opens(tmp_path / "holder", given["answers"])
    async with node(data_dir=str(tmp_path / "holder")) as ben:
        await put(ben, given["topic"], cover=naming(given["replaced"]))
        await trashes(ben, 0)
        for name in ("held", "replaced"):
            assert await fetch(ben, given["topic"], given[name]) == name.encode()


@pytest.mark.parametrize("release", archives_with("newcomer"))
@on_virtual_clock
async def test_a_newcomer_still_awaits_its_first_catch_up(tmp_path, release):
    topic = unpack(release, tmp_path)["handover"]["topic"]
    async with node(data_dir=str(tmp_path / "newcomer")) as cy:
        await refused(cy, "not_caught_up", "state.get", topic_id=topic, key="cover")
        async with node(data_dir=str(tmp_path / "author")) as ada:
            await cy.join(topic, ada.address)
            await are_neighbors(topic, ada, cy)
            await shows(cy, topic, cover=b"none")


@pytest.mark.parametrize("release", archives_with("restored"))
@on_virtual_clock
async def test_a_restored_device_remembers_a_removal_whose_log_it_has_erased(tmp_path, release):
    invitation = unpack(release, tmp_path)["invitation for the restored"]
    async with node(data_dir=str(tmp_path / "restored")) as ben:
        await refused(ben, "device_key_shared", "topic.join", invitation=invitation)


@pytest.mark.parametrize("release", archives_with("outage"))
@in_town
async def test_a_profile_that_has_counted_an_outage_opens(town, tmp_path, release):
    assert unpack(release, tmp_path, town)["down_s"] > 0
    async with host_with(town, tmp_path / "outage") as host:
        assert (await host.call("health.get"))["components"]["storage"]["last_error"] is None


@on_virtual_clock
async def test_the_first_app_takes_over_the_shared_profile_of_release_a(tmp_path, monkeypatch):
    answers = unpack("0.1.0-A", tmp_path)["answers"]
    (tmp_path / "profile").rename(tmp_path / "kukuri-sidecar")
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    for app in ("first", "second", "first"):
        async with sidecar() as host:
            opened = await host.initialize(data_dir=None, client={"name": app})
            if app == "first":
                await assert_answers(host, answers)
            else:
                assert (opened["identity"], opened["restored_topics"]) == ("created", 0)


@pytest.mark.parametrize(("release", "is_known"), [("0.2.0", False), ("0.3.0", True)])
@on_virtual_clock
async def test_no_time_of_joining_is_made_up(tmp_path, release, is_known):
    topic = unpack(release, tmp_path)["saved"]["group"]
    async with node(data_dir=str(tmp_path / "profile")) as ada:
        assert ((await topic_info(ada, topic))["joined_at_ms"] is not None) == is_known


@on_virtual_clock
async def test_files_from_before_receipts_are_not_unsent_but_hold_up_a_leave(tmp_path):
    topic = unpack("0.10.0", tmp_path)["saved"]["group"]
    async with node(data_dir=str(tmp_path / "profile")) as ada:
        await ada.call("topic.join", topic_id=topic)
        assert "files" in (await ada.call("topic.leave", topic_id=topic, dry_run=True))["reasons"]
        assert (await ada.call("topic.sync", topic_id=topic, timeout_ms=0))["unsent_files"] == []
