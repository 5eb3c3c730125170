"""A keeper of 0.7.0 gives its files to the one that replaces it."""

from asyncio import sleep

import pytest

from e2e.groups import bring, create
from e2e.kept_files import PICTURE, fetch, kept, share
from peers import released
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.system import released_program
from sim.town.town import in_town

pytestmark = pytest.mark.long

CONFIG = NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}


async def start_released(laptop):
    program = laptop.program
    laptop.options = {"defaults": program.module("terminal.keeper_options").DEFAULTS, "is_server": True}
    node = (await laptop.start()).sidecar.node
    with laptop._running():
        keeper = program.module("node.servers.keeper").Keeper(node, {}, None, pytest.fail)
        assert not await keeper.start([], program.module("node.servers.enrolled").Terms(is_open=True))


@pytest.mark.parametrize("misses_the_move", [False, True])
@in_town
async def test_a_file_moves_while_its_author_is_away(town, misses_the_move):
    old = town.laptop(CONFIG, router="none", program=released_program(released.NINTH))
    await start_released(old)
    former = [f"{old.id}@{old.ip}:4433"]
    ada, ben = (Host(town.laptop(NO_SERVERS | {"keepers": former}, router="none")) for _ in range(2))
    for host in (ada, ben):
        await host.laptop.start()
    await bring(ada, topic := await create(ada), ben)
    await sleep(5)
    assert await kept(ben, topic, photo := await share(ben, topic, PICTURE)) == "kept"
    await ben.laptop.quit()
    if misses_the_move:
        await old.quit()

    new = await serve(town.laptop(CONFIG | {"former_keepers": former}, router="none"), enrol=True)
    await ada.call("config.set", patch={"keepers": [new.address], "former_keepers": former})
    await sleep(30)
    await ada.laptop.quit()
    if misses_the_move:
        await start_released(old)
        await sleep(120)
    await old.kill()
    await ada.laptop.start()
    await sleep(5)
    await ada.call("group.remove", topic_id=topic, endpoint_id=old.id)
    assert await fetch(ada, topic, photo, max_bytes=len(PICTURE)) == PICTURE
