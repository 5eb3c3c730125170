"""An account does not bring a restored device's removed key back into a group, as a thief may have it too."""

from asyncio import gather, sleep
from typing import NamedTuple

import pytest

from kits.account_kit import DIRECT, get, group, link, sees, shows, start_direct, start_with_own_key, until
from kits.named_rows import table
from kukuri_sidecar.errors import DeviceKeyShared
from kukuri_sidecar.rooms.backup.restoring import restore
from sim.town.town import in_town


class Theft(NamedTuple):
    """Ada owns the club. Ben's laptop is stolen, and he has restored its backup in the ordinary way."""

    ada: object
    phone: object
    thief: object
    restored: object
    club: str
    recovery: str


async def theft(town, backup_after):
    """Ada has removed Ben and invited his phone again. ``backup_after`` is the backup's latest step."""
    ada, phone = await gather(start_direct(town), start_direct(town))
    await start_with_own_key(laptop := town.laptop(DIRECT, router="none"))
    path, restored = town.new_folder() / "backup", town.laptop(DIRECT, router="none")

    async def done(step):
        if step == backup_after:
            await laptop.call("profile.backup", path=str(path), unencrypted=True)

    await done("nothing")
    recovery = (await phone.call("account.create"))["recovery"]
    await link(phone, laptop)
    await done("account")
    club = await group(ada, "club", phone)
    await sees(ada, club, [ada], [phone, laptop])
    await shows(laptop, club="in")
    await done("group")
    await laptop.kill()
    await ada.call("group.remove", topic_id=club, endpoint_id=phone.id)
    await shows(phone, club="offered")
    await phone.call("topic.join", **await ada.invite(club))
    await phone.call("group.wait", topic_id=club)
    restore(path, restored._profile, None, lambda *_: None, new_device=False)
    await start_with_own_key(restored)
    return Theft(ada, phone, laptop, restored, club, recovery)


async def stays_out(story):
    await sleep(60)
    await sees(story.ada, story.club, [story.ada], [story.phone])


async def returns(story):
    await shows(story.restored, club="in")
    await sees(story.ada, story.club, [story.ada], [story.phone, story.restored])


@table(
    "backup_after, has_left",
    {
        "it holds the log with its removal": ("group", False),
        "it has left the group since": ("group", True),
        "only the members know of the removal": ("account", False),
    },
)
@in_town
async def test_entering_again_needs_same_device(town, backup_after, has_left):
    story = await theft(town, backup_after)
    restored, club = story.restored, story.club
    await restored.call("account.unlock", recovery=story.recovery)
    await stays_out(story)
    await shows(restored, club="offered")
    if has_left:
        await restored.call("topic.leave", topic_id=club, discard=True)
    with pytest.raises(DeviceKeyShared, match="same_device"):
        await restored.call("account.add", topic_id=club)
    await stays_out(story)
    await restored.call("account.add", topic_id=club, same_device=True)
    await returns(story)
    await restored.call("account.add", topic_id=club)


@in_town
async def test_the_secret_does_not_bring_the_key_back_from_a_backup_that_knows_nothing(town):
    story = await theft(town, "nothing")
    await story.restored.call("account.join", secret=story.recovery, bootstrap=[story.phone.id])
    await stays_out(story)
    await shows(story.restored, club="offered")


@table(
    "by_link, has_left",
    {"by the secret": (False, False), "by a link": (True, False), "after leaving the group": (False, True)},
)
@in_town
async def test_joining_an_account_needs_same_device_while_a_removal_is_known(town, by_link, has_left):
    story = await theft(town, "group")
    restored, phone, club = story.restored, story.phone, story.club
    await shows(restored, club="offered")
    await restored.call("account.leave", discard=True)
    if has_left:
        await restored.call("topic.leave", topic_id=club, discard=True)
    secret = (await phone.call("account.link"))["link"] if by_link else story.recovery
    with pytest.raises(DeviceKeyShared, match="same_device"):
        await restored.call("account.join", secret=secret, bootstrap=[phone.id])
    assert await get(restored, "standing") is None
    await restored.call("account.join", secret=secret, bootstrap=[phone.id], same_device=True)
    await until(lambda: get(restored, "standing"), "active")
    await stays_out(story)  # Each group needs the word for itself.
    await restored.call("account.unlock", recovery=story.recovery)
    await restored.call("account.add", topic_id=club, same_device=True)
    await returns(story)
    await restored.call("account.leave", discard=True)
    await restored.call("account.join", secret=story.recovery, bootstrap=[phone.id])


@in_town
async def test_a_key_that_the_account_has_removed_does_not_admit_itself_by_the_secret(town):
    story = await theft(town, "account")
    await story.phone.call("account.remove", endpoint_id=story.thief.id)
    await until(lambda: get(story.restored, "standing"), "removed")
    await story.restored.call("account.leave", discard=True)
    with pytest.raises(DeviceKeyShared, match="removed from the account"):
        await story.restored.call("account.join", secret=story.recovery)


@in_town
async def test_a_restored_device_that_nobody_has_removed_follows_by_the_secret(town):
    story = await theft(town, "nothing")
    garden = await group(story.ada, "garden", story.phone)
    await sleep(5)
    await story.restored.call("account.join", secret=story.recovery, bootstrap=[story.phone.id])
    await sees(story.ada, garden, [story.ada], [story.phone, story.restored])
