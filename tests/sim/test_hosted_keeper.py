"""A hosting provider can take dials of private addresses for a scan."""

from asyncio import sleep

import pytest

from sim.town.keeper import serve
from sim.town.quiet import found, meet
from sim.town.stories import SOON_S
from sim.town.town import in_town


@pytest.mark.parametrize("case", ["hosted", "at home", "configured", "no server"])
@in_town
async def test_a_hosted_keeper_dials_only_the_private_addresses_of_its_configuration(town, case):
    ada = town.laptop()
    topic_id = await found(town, ada)
    invitation = (await ada.call("topic.invite", topic_id=topic_id, role="keeper"))["invitation"]
    config = {"bootstrap_peers": [ada.sidecar.node.own_ticket()]} if case == "configured" else None
    keeper = town.laptop(config, router="open" if case == "at home" else "none")
    keeper.options = {"is_server": case != "no server"}
    await serve(keeper, invitation)
    assert await meet(town, topic_id, ada, keeper) < SOON_S
    if case == "hosted":  # It also waits for absent members, with and without a memory of them.
        await ada.kill()
        for forget in (lambda: None, keeper.wipe):
            await keeper.quit()
            forget()
            await serve(keeper, invitation)
            await sleep(90)
    if case != "configured":
        url, peers = f"http://{ada.ip}:3340/", keeper.sidecar.node.peers
        peers.book.learn(bytes.fromhex(ada.id), (), "bootstrap", [url])
        assert peers.may_reach_relay(url, ada.ip) == (case != "hosted")
        assert peers.may_reach_relay(url, "127.0.0.1")
    assert keeper.router.private_targets == (set() if case == "hosted" else {ada.ip})
