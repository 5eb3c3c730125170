"""One keeper's folder under the last release and ours."""

from asyncio import sleep
from types import SimpleNamespace

import pytest

from e2e.kept_files import kept, share
from kits.operator_kit import FIXED_PORT, app, enrolled, meets, rows
from peers import released
from sim.town.keeper import serve
from sim.town.system import OURS, released_program
from sim.town.town import in_town

pytestmark = [pytest.mark.long, pytest.mark.last_release]


async def serve_release(laptop, program):
    """Start it with `--quota 2G --files 5G --expire 365`."""
    laptop.program = program
    laptop.options = {"defaults": program.module("terminal.keeper_options").DEFAULTS, "is_server": True}
    node, module = (await laptop.start()).sidecar.node, program.module("node.servers.keeper")
    with laptop._running():
        assert not await module.Keeper(node, {}, 5 << 30).start([], module.Terms(True, 2 << 30, None, 365))
    address = f"{laptop.id}@{node.local.addresses()[0]}"
    return SimpleNamespace(laptop=laptop, endpoint_id=laptop.id, address=address)


@in_town
async def test_a_released_profile_has_only_its_quotas_and_still_opens_there_afterwards(town):
    program = released_program(released.LAST)
    laptop = town.laptop(FIXED_PORT, router="none", program=program)
    ada = await app(town, served := await serve_release(laptop, program))
    photo = await share(ada, topic := await enrolled(ada, served), bytes(300_000))
    assert await kept(ada, topic, photo) == "kept"
    for one in (ada.laptop, laptop):
        await one.quit()
    laptop.program, laptop.options = OURS, {}
    served = await serve(laptop, quota=200_000, files_bytes=2 << 20, expire=3)
    await sleep(35)
    assert ([*served._keeper.problems()], rows(served)[topic].quota_bytes) == (["lower-quota"], 2 << 30)
    assert laptop.sidecar.node.room_files.keeper_bytes == 2 << 20
    assert list(laptop._profile.glob("sealed-files/*/*"))
    await laptop.quit()
    await ada.laptop.start()
    await meets(ada, topic, await serve_release(laptop, program))
    assert await kept(ada, topic, photo) == "kept"
