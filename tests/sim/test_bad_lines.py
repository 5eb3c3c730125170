"""Friends meet and talk on slow, full and narrow lines. `make town` runs more stories."""

from asyncio import sleep
from statistics import median

import anyio
import pytest

from kits.cases import slow
from kukuri_sidecar.assembly.diagnostics.topic_meeting import meeting_findings
from kukuri_sidecar.errors import DialTimeout
from sim.town import bad_lines
from sim.town.bad_lines import Friends
from sim.town.internet import UNLIMITED, Line
from sim.town.stories import WAYS
from sim.town.town import in_town

long = pytest.mark.long
NARROW = Line(mtu_bytes=1_200)
NO_SERVERS = WAYS["no DHT"] | WAYS["no relay"] | {"enable_pkarr": False}


@pytest.fixture
def seed():
    """The lines lose packets at random, and `make town` tries other seeds."""
    return 0


async def pair(town, line, ways="no DHT", **options):
    town.laptop(WAYS[ways], router="open"), town.laptop(WAYS[ways], line=line)
    return await Friends(town).gather(**options)


async def strangers(town, line, config=None):
    """Return a laptop on the line, and the address of another."""
    ada = await town.laptop(NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}, router="open").start()
    return await town.laptop(NO_SERVERS | (config or {}), line=line).start(), f"{ada.id}@{ada.router.ip}:4433"


async def path_of(laptop):
    return (await laptop.call("peer.list", state="connected"))["peers"][0]["path"]


@pytest.mark.repeated
@pytest.mark.parametrize("number", [93, 2, 94, 116, 138, 164, *slow(3, 5, 6, 7, 82, 142)])
def test_a_story_keeps_its_promises(number):
    story = bad_lines.tell(number)
    assert not story.broken, str(story)


@in_town
async def test_the_dht_leaves_most_of_a_slow_line_to_friends(town):
    ada = await town.laptop(line=Line(64, 64, buffer_s=4)).start()
    for _ in range(10):
        await ada.join(**town.new_room())
    await sleep(10)
    ada.router.bytes.clear()
    queued_s = [await sleep(1) or ada.router.down.queued_s(town.now) for _ in range(30)]
    assert median(queued_s) < 0.2
    assert ada.router.bytes["DHT announces"] > 0


@pytest.mark.parametrize(
    ("config", "params", "connects"),
    [({}, {}, True), ({"connect": {"timeout_ms": 10_000}}, {}, False), ({}, {"timeout_ms": 10_000}, False)],
)
@in_town
async def test_an_answered_dial_outlasts_its_default_limit_but_not_one_of_the_host(
    town, config, params, connects
):
    ben, address = await strangers(town, Line(round_trip_s=5.5), config)
    if connects:
        assert 5_500 < (await ben.call("peer.connect", peer=address))["rtt_ms"] < 5_600
    else:
        with pytest.raises(DialTimeout):
            await ben.call("peer.connect", peer=address, **params)


@in_town
async def test_a_narrow_path_is_not_taken_and_is_left_when_it_narrows(town):
    friends = await pair(town, NARROW, "defaults")
    ben = town.laptops[1]
    for line, path in ((NARROW, "relay"), (UNLIMITED, "direct"), (NARROW, "relay")):
        ben.router.set_line(line)
        for owner in town.laptops:
            await owner.say(friends.topic_id, payload := town.rng.randbytes(3_000))
            await friends.all_hear(owner, payload)
        await sleep(45)
        for _ in range(120):  # Small packets keep a narrowed path in use for 20 to 100 s.
            await sleep(await path_of(ben) != path)
        assert await path_of(ben) == path
    await friends.judge()


@long
@in_town
async def test_a_download_goes_on_when_its_path_narrows(town):
    friends = await pair(town, Line(2_000, 2_000), "defaults")
    await sleep(5)
    town.loop.later(0.6, town.laptops[1].router.set_line, Line(2_000, 2_000, mtu_bytes=1_200))
    began = town.now
    await friends.share(town.laptops[1], 400_000)
    assert town.now < began + 15


@pytest.mark.parametrize(("mtu_bytes", "is_told"), [(1_227, True), (1_228, False)])
@in_town
async def test_without_a_relay_health_and_the_diagnosis_name_the_mtu(town, mtu_bytes, is_told):
    ben, address = await strangers(town, Line(mtu_bytes=mtu_bytes))
    topic_id = await ben.join(**town.new_room(), bootstrap=[address])
    await sleep(30)
    node = ben.sidecar.node
    await ben.call("health.get")
    await sleep(6)
    assert ("MTU" in str(await ben.call("health.get"))) == is_told
    first, *_ = meeting_findings(node, node.topics.require(bytes.fromhex(topic_id)), [], {})
    assert (first.code == "mtu_too_small") == is_told


@in_town
async def test_a_peer_that_is_away_is_not_blamed_on_the_mtu(town):
    ben, address = await strangers(town, NARROW)
    await town.laptops[0].quit()
    await ben.join(**town.new_room(), bootstrap=[address])
    await sleep(60)
    assert not ben.sidecar.node.peers.narrow_paths.is_found()


@in_town
async def test_a_relayed_file_fills_a_slow_uplink_and_outlasts_the_sweep_of_old_partial_files(town):
    town.set_time(1e6)  # The dates of files are real ones, so they now look old.
    friends = await pair(town, Line(128, buffer_s=4), "relay only")
    began = town.now
    await friends.share(town.laptops[1], 1_000_000)
    assert 8 * 1_000_000 / (town.now - began) > 0.55 * 128_000
    await friends.judge()


@pytest.mark.slow
@in_town
async def test_three_downloads_fill_the_line_but_not_its_buffer(town):
    ada = town.laptop(line=Line(1_000, buffer_s=4))
    for _ in range(3):
        town.laptop()
    friends, took_s, queued_s = await Friends(town).gather(), [], []

    async def chat():
        while True:
            took_s.extend(await friends.chat(1))
            queued_s.append(ada.router.up.queued_s(town.now))

    began = town.now
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(chat)
        await friends.share(ada, 5_000_000)
        tasks.cancel_scope.cancel()
    assert 8 * 3 * 5_000_000 / (town.now - began) > 0.8e6
    assert max(median(took_s), median(queued_s)) < 1
    await friends.judge()
