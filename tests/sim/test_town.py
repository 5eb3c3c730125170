"""Friends who are online meet, whatever has happened before. `make town` runs more stories."""

from asyncio import sleep

import pytest

from kits.cases import slow
from kukuri_sidecar.wire.ids import EndpointId
from sim.town import stories, traffic
from sim.town.servers import PKARR_RELAY
from sim.town.stories import AT_ONCE_S, SOON_S, WAYS
from sim.town.system import OURS, released_program
from sim.town.town import in_town

AWAY_S = 300.0  # By then the quick dials are long over.
AWAY = [name for name, life in traffic.LIVES.items() if life.are_away and not life.is_goal]
long = pytest.mark.long


async def together(town, laptops, **options):
    room = town.new_room() | options
    for laptop in laptops:
        topic_id = await (await laptop.start()).join(**room)
    assert await town.talk([(topic_id, laptops)]) < SOON_S
    return topic_id


@pytest.mark.parametrize(
    "number", [2, *(pytest.param(one, marks=long) for one in (1, 14)), *slow(*range(20, 40))]
)
def test_a_story_keeps_its_times(number):
    story = stories.tell(number)
    assert not story.late, str(story)
    assert any(one.took_s for one in story.meetings)


@in_town
async def test_a_laptop_that_works_offline_does_not_stop_the_look_ups_of_another(town):
    ada = await town.laptop().start()
    ben = await town.laptop().start()
    await ada.call("node.set_offline", offline=True)
    await ben.join(**town.new_room(), bootstrap=[f"{ada.id}@ada.test:4433"])
    await sleep(1)
    assert "ada.test" in ben.resolved


@pytest.mark.parametrize("ways", ["no DHT", "relay only"])
@pytest.mark.parametrize("form", ["invitation", "{}", "{}@ada.test:4433"])
@in_town
async def test_a_named_peer_that_starts_late_and_does_not_know_us_is_found(town, ways, form):
    ada, room = town.laptop(WAYS[ways]), town.new_room()
    if form == "invitation":
        await ada.start()
        await sleep(2)
        room_of_ben = await ada.invite(await ada.join(**room))
        await ada.quit()
    named = {} if form == "invitation" else {"bootstrap_peers": [form.format(ada.id)]}
    ben = await town.laptop(WAYS[ways] | named).start()
    topic_id = await ben.join(**room if named else room_of_ben)
    await sleep(AWAY_S)
    await (await ada.start()).join(**room)
    assert await town.talk([(topic_id, [ada, ben])]) < SOON_S
    if ways == "relay only":
        assert (ben.resolved, {*ada.router.bytes, *ben.router.bytes}) == ([], {"relay", "pkarr"})


@in_town
async def test_a_host_name_that_begins_to_exist_is_found_without_any_server(town):
    config = WAYS["no DHT"] | WAYS["no relay"] | {"enable_pkarr": False}
    ada, room = town.laptop(config | {"net": {"bind_v4": "0.0.0.0:4433"}}, router="open"), town.new_room()
    ben = await town.laptop(config | {"bootstrap_peers": [f"{ada.id}@ada.test:4433"]}).start()
    topic_id = await ben.join(**room)
    await sleep(AWAY_S)
    town.names["ada.test"] = ada.router.ip
    await (await ada.start()).join(**room)
    assert await town.talk([(topic_id, [ada, ben])]) < SOON_S


@long
@in_town
async def test_without_a_relay_a_new_public_address_is_announced(town):
    ada, ben = (town.laptop(WAYS["no relay"]) for _ in range(2))
    topic_id = await together(town, [ada, ben])
    await sleep(60)
    ada.router.is_up = False
    await sleep(90)
    ada.router.restart()
    ada.router.is_up = True
    assert await town.talk([(topic_id, [ada, ben])]) < SOON_S


@long
@pytest.mark.parametrize("presence", [{}, None], ids=["presence", "no presence"])
@in_town
async def test_two_offices_that_were_cut_apart_meet_although_nobody_writes(town, presence):
    laptops = [town.laptop(WAYS["no relay"]) for _ in range(8)]
    topic_id = await together(town, laptops, presence=presence)
    await sleep(90)  # Gossip would notice a split by a message that is younger.
    town.internet.cut_off = {one.router for one in laptops[:4]}
    await sleep(AWAY_S)
    assert all(len(one.neighbors(topic_id)) == 3 for one in laptops)
    town.internet.cut_off = set()
    assert await town.talk([(topic_id, laptops)]) < SOON_S


@long
@pytest.mark.parametrize("ways", ["defaults", "no pkarr", "no relay"])
@in_town
async def test_of_20_rooms_the_one_with_an_open_invitation_goes_first(town, ways):
    ada, ben = await town.laptop(WAYS[ways]).start(), await town.laptop(WAYS[ways]).start()
    oldest, *_ = [await ada.join(**town.new_room()) for _ in range(20)]
    await sleep(2)
    invitation = await ada.invite(oldest)
    await ada.quit()
    await ben.join(**invitation)
    await sleep(AWAY_S)
    await ada.start()
    assert await town.talk([(oldest, [ada, ben])]) < (AT_ONCE_S if ways != "no relay" else 15)


@pytest.mark.parametrize(
    "is_strict", [pytest.param(False, marks=long), True], ids=["iroh-dns-server", "pkarr-relay"]
)
@in_town
async def test_each_of_many_dials_asks_the_pkarr_relay(town, is_strict):
    ada, *friends = [await town.laptop(WAYS["no DHT"]).start() for _ in range(7 if is_strict else 31)]
    await sleep(3)
    if is_strict:
        town.pkarr.limit(PKARR_RELAY)
    for friend in friends:
        town.tasks.start_soon(lambda one=friend: ada.call("peer.connect", peer=one.id))
    await sleep(6)
    assert ada.sidecar.node.peers.connected == len(friends)
    assert bool(town.pkarr.refusals) == is_strict


@long
@in_town
async def test_a_pkarr_relay_that_restarts_empty_soon_has_our_record_and_rosters_again(town):
    ada = await town.laptop(WAYS["no DHT, rosters at pkarr"]).start()
    for _ in range(3):
        await ada.join(**town.new_room())
    await sleep(900)
    town.pkarr.restart_empty()
    await sleep(300)
    assert town.pkarr.store.get(EndpointId.from_hex(ada.id))
    await sleep(660)
    assert len(town.pkarr.store) == 1 + 3


@long
@pytest.mark.parametrize("ways", ["no pkarr", *slow("defaults")])
@in_town
async def test_a_settled_member_is_found_at_every_hour_of_a_cycle(town, ways):
    """Half of the DHT's nodes leave each hour. The visitors' clocks are 2 hours off; some run the release."""
    town.dht.start_churn()
    ada, rooms = await town.laptop(WAYS[ways]).start(), [town.new_room() for _ in range(6)]
    topic_ids = [await ada.join(**room) for room in rooms]
    for number in range(18):
        await sleep(1_250)
        program = released_program() if number % 4 > 1 else OURS
        ben = await town.laptop(WAYS[ways], ahead_s=7_200 * (-1) ** number, program=program).start()
        await ben.join(**rooms[number % 6])
        limit_s = AT_ONCE_S if ways == "defaults" else SOON_S
        assert await town.talk([(topic_ids[number % 6], [ada, ben])]) < limit_s, number
        await ben.quit()


@long
@pytest.mark.parametrize("name", [AWAY[0], *slow(*AWAY[1:])])
def test_a_whole_cycle_keeps_the_budget(name):
    life = traffic.LIVES[name]
    assert sum(traffic.simulate(life).values()) <= life.most_mb
