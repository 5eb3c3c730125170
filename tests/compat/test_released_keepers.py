"""Our members enrol with a keeper of the last release, its members with ours, and ours replaces it."""

from asyncio import sleep
from types import SimpleNamespace

import pytest

from e2e.groups import bring, say
from e2e.kept_files import PICTURE, fetch, kept, share
from kits.operator_kit import FIXED_PORT, app, enrolled, findings, meets, open_keeper, rows
from sim.town.keeper import serve
from sim.town.system import OURS, released_program
from sim.town.town import in_town

pytestmark = pytest.mark.long


async def released_keeper(town):
    return await serve_release(town.laptop(FIXED_PORT, router="none", program=released_program()))


async def serve_release(laptop):
    """Start it with `--enrol --quota 2G --files 5G --expire 365`."""
    laptop.program = program = released_program()
    laptop.options = {"defaults": program.module("terminal.keeper_options").DEFAULTS, "is_server": True}
    node, module = (await laptop.start()).sidecar.node, program.module("assembly.servers.keeper")
    with laptop._running():
        assert not await module.Keeper(node, {}, 5 << 30).start([], module.Terms(True, 2 << 30, None, 365))
    address = f"{laptop.id}@{node.local.addresses()[0]}"
    return SimpleNamespace(laptop=laptop, endpoint_id=laptop.id, address=address)


async def leave_news(town, served, **machine):
    """Return a group whose author has gone, the member who has missed its news, and the author's photo."""
    ada, ben = await app(town, served, **machine), await app(town, served, **machine)
    await bring(ada, topic := await enrolled(ada, served), ben)
    await sleep(5)
    await ben.laptop.quit()
    await say(ada, topic, b"hello")
    photo = await share(ada, topic, b"a rose")
    assert await kept(ada, topic, photo) == "kept"
    assert await findings(ada, topic) == []
    await ada.laptop.quit()
    return topic, ben, photo


async def gets_news(served, topic, ben, photo):
    await ben.laptop.start()
    await meets(ben, topic, served)
    assert b"hello" in await ben.wait_messages(topic, 2)
    assert await kept(ben, topic, photo) == "kept"
    assert (await fetch(ben, topic, photo), await findings(ben, topic)) == (b"a rose", [])


@pytest.mark.last_release
@in_town
async def test_released_members_enrol_with_our_keeper(town):
    served = await open_keeper(town)
    await gets_news(served, *await leave_news(town, served, program=released_program()))


@pytest.mark.last_release
@in_town
async def test_our_members_enrol_with_a_released_keeper(town):
    served = await released_keeper(town)
    await gets_news(served, *await leave_news(town, served))


@pytest.mark.last_release
@in_town
async def test_an_upgraded_keeper_knows_its_former_limits_and_erases_nothing_for_a_typo(town):
    served = await released_keeper(town)
    ada, laptop = await app(town, served), served.laptop
    photo = await share(ada, topic := await enrolled(ada, served), bytes(300_000))
    assert await kept(ada, topic, photo) == "kept"
    for one in (ada.laptop, laptop):
        await one.quit()
    laptop.program, laptop.options = OURS, {}
    served = await serve(laptop, quota=200_000, files_bytes=2 << 20, expire=3)
    await sleep(35)
    assert [*served._keeper.problems()] == ["lower-quota", "lower-files", "lower-expire"]
    assert rows(served)[topic].quota_bytes == 2 << 30
    assert list(laptop._profile.glob("sealed-files/*/*"))
    await ada.laptop.start()
    await meets(ada, topic, served)
    assert await kept(ada, topic, photo) == "kept"


@pytest.mark.parametrize("misses_the_move", [False, True])
@in_town
async def test_a_released_keeper_gives_a_file_to_its_successor_while_the_author_is_away(
    town, misses_the_move
):
    old = await released_keeper(town)
    ada, ben = await app(town, old), await app(town, old)
    await bring(ada, topic := await enrolled(ada, old), ben)
    await sleep(5)
    assert await kept(ben, topic, photo := await share(ben, topic, PICTURE)) == "kept"
    await ben.laptop.quit()
    if misses_the_move:
        await old.laptop.quit()

    new = await open_keeper(town, {"former_keepers": [old.address]})
    await ada.call("config.set", patch={"keepers": [new.address], "former_keepers": [old.address]})
    await sleep(30)
    await ada.laptop.quit()
    if misses_the_move:
        await serve_release(old.laptop)
        await sleep(120)
    await old.laptop.kill()
    await ada.laptop.start()
    await sleep(5)
    await ada.call("group.remove", topic_id=topic, endpoint_id=old.endpoint_id)
    assert await fetch(ada, topic, photo, max_bytes=len(PICTURE)) == PICTURE
