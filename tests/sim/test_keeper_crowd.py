"""Many users after a keeper's loss, and enrolment between this version and the last release."""

from asyncio import sleep

import pytest

from e2e.groups import bring, create, put, reads, say, shows
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.keeper_lives import CONFIG, erase, first_complaints, held
from sim.town.system import OURS, released_program
from sim.town.town import in_town

pytestmark = pytest.mark.long


async def app(town, address, neighbor=None, router="cone", program=OURS):
    host = Host(town.laptop(NO_SERVERS | {"keepers": [address]}, router=router, program=program))
    if neighbor:
        host.laptop.move_in_with(neighbor.laptop)
    await host.laptop.start()
    host.info = await host.call("node.info")
    return host


@in_town
async def test_the_groups_of_30_users_return_after_a_wipe(town):
    """The first 20 share a router, and so have more groups than may wait at once. Three have an account."""
    served, hosts, wanted = await serve(town.laptop(CONFIG, router="none"), enrol=True), [], {}
    for number in range(30):
        hosts.append(host := await app(town, served.address, hosts[-1] if 0 < number < 20 else None))
        if number % 10 == 9:
            secret = (await host.call("account.create"))["recovery"]
            await host.call("account.lock")
    for host in hosts:
        await say(host, topic := (await host.call("group.create", name="club"))["topic_id"], b"hello")
        await put(host, topic, title=b"ours")
        wanted[topic] = host

    async def complaints():
        for topic, host in wanted.items():
            ours = held(host.laptop, topic)
            if {kind for kind, _ in ours} != {"message", "state"} or ours - held(served.laptop, topic):
                yield f"the group of user {hosts.index(host)}"
        if (count := sum(one.state == "kept" for one in served._keeper._enrolled.rows.values())) != 33:
            yield f"{count} groups and accounts"

    assert await first_complaints(complaints) == []
    await erase(served.laptop)
    served, began = await serve(served.laptop, enrol=True), town.now
    assert await first_complaints(complaints, [5] * 24) == []
    print(f"all are back after {town.now - began:.0f} s")
    for host in hosts:
        await host.laptop.kill()
    new = await app(town, served.address)
    await new.call("account.join", secret=secret)
    await sleep(20)
    assert [one["topic_id"] for one in (await new.call("account.get"))["rooms"]] == [topic]


async def start_keeper(laptop):
    """Do what ``serve`` does, with the laptop's own version."""
    program = laptop.program
    laptop.options = {"defaults": program.module("terminal.keeper_options").DEFAULTS, "is_server": True}
    node = (await laptop.start()).sidecar.node
    with laptop._running():
        keeper = program.module("assembly.servers.keeper").Keeper(node, {}, None, pytest.fail)
        assert not await keeper.start([], program.module("assembly.servers.enrolled").Terms(is_open=True))


@pytest.mark.parametrize("old", ["members", "keeper"])
@in_town
async def test_enrolment_and_the_return_after_a_wipe_work_with_the_last_release(town, old):
    last = released_program()
    program, keepers_program = (last, OURS) if old == "members" else (OURS, last)
    keeper = town.laptop(CONFIG, router="none", program=keepers_program)
    await start_keeper(keeper)
    address = f"{keeper.id}@{keeper.ip}:4433"
    ada, ben = [await app(town, address, router="none", program=program) for _ in range(2)]
    secret = (await ada.call("account.create"))["recovery"]
    await bring(ada, topic := await create(ada), ben)
    for texts in ([b"first"], [b"first", b"second"]):
        await sleep(10)
        await ben.laptop.quit()
        await say(ada, topic, texts[-1])
        await put(ada, topic, title=texts[-1])
        if len(texts) > 1:
            await erase(keeper)
            await start_keeper(keeper)
        await sleep(120)
        await ada.laptop.quit()
        await ben.laptop.start()
        await sleep(10)
        await reads(ben, topic, *texts)
        await shows(ben, topic, title=texts[-1])
        await ada.laptop.start()
    await ada.laptop.kill()
    new = await app(town, address, program=program)
    await new.call("account.join", secret=secret)
    await sleep(20)
    assert [one["topic_id"] for one in (await new.call("account.get"))["rooms"]] == [topic]
