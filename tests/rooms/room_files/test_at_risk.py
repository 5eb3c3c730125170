"""When the removal of a keeper warns that files may be lost."""

from asyncio import sleep

from kits.handover_kit import node_of, pair, topic_of
from kukuri_sidecar.rooms.groups.warnings import KEEPERS_FILES
from kukuri_sidecar.rooms.room_files.constants import INDEX_FILE
from sim.family import send
from sim.leavers import with_keeper
from sim.safe_files import away, keeper_of, share
from sim.town.town import in_town


async def is_warned(device, keeper):
    result = await device.call("group.remove", endpoint_id=keeper.laptop.id, dry_run=True)
    return KEEPERS_FILES in (result["note"] or "")


@in_town
async def test_a_keeper_without_files_is_cleared_only_while_it_is_there_and_we_have_caught_up(
    town, monkeypatch
):
    ben, ada, keeper = await with_keeper(town)
    await send(ben, {})
    assert not await is_warned(ada, keeper)
    assert not (ada.laptop._profile / INDEX_FILE).exists()
    await share(ada)
    await sleep(1)
    assert not await is_warned(ada, keeper)
    with monkeypatch.context() as patch:
        patch.setattr(node_of(ada).room_files.history.open[topic_of(ada).topic_id].catch_up, "synced", None)
        assert await is_warned(ada, keeper)
    await away(keeper)
    assert await is_warned(ada, keeper)


@in_town
async def test_messages_that_we_can_read_and_that_name_no_file_bring_no_warning(town):
    ada, ben = await pair(town)
    keeper = await keeper_of(town, ada)
    await send(ada, b"")
    await send(ada, b"no file", person=ben.who)
    assert not await is_warned(ada, keeper)
    await share(ada)
    assert await is_warned(ada, keeper)
