"""The rendezvous at pkarr relays: when it runs, who meets, and who writes."""

from functools import partial

import anyio
import pytest

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.net.http import HttpAnswer
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.config.public_servers import check_test_guard, rendezvous_relays
from kukuri_sidecar.node.config.variables import parse_value
from kukuri_sidecar.node.rendezvous.pkarr_rounds import GETS_BURST, PUTS_BURST
from kukuri_sidecar.node.rendezvous.search import Plan
from kukuri_sidecar.node.service import NetworkChange
from kukuri_sidecar.node.topics.remembered import RememberedPlan
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.mutable_item import MAX_SEQ
from kukuri_sidecar.wire.pkarr import sign_packet
from kukuri_sidecar.wire.pkarr_roster import URL_BYTES, Entry, entries_in, packet_keys, roster_packet
from node.rendezvous.pkarr_world import EPOCH, HOUR_S, PLAN, pkarr_world, topic
from peers.sidecar import LOOPBACK

pytestmark = pytest.mark.anyio
KEYS = packet_keys(topic(), None, EPOCH)
KEY = KEYS.owner.endpoint_id
GONE = [Entry(SecretKey(bytes([n]) * 32).endpoint_id, "https://relay.test/") for n in range(5)]
OWN_DHT = {"dht": {"bootstrap_nodes": ["dht.test:6881"]}}


@pytest.fixture
def begin(rng, monkeypatch):
    return partial(pkarr_world, rng, monkeypatch)


@pytest.mark.parametrize(
    ("layer", "is_on"),
    [
        ({}, True),
        ({**OWN_DHT, "pkarr": {"relays": ["https://pkarr.test"]}}, True),
        (OWN_DHT, False),
        ({"dht": {"bootstrap_nodes": []}}, False),
        ({"net": LOOPBACK["net"]}, False),
        ({"enable_dht": False}, False),
        ({"relay": {"mode": "only"}}, False),
        ({"enable_pkarr": False}, False),
        ({"publish": {"dns_pkarr": "none"}}, False),
        ({"publish": {"dht": "none"}}, False),
    ],
)
def test_a_host_that_has_narrowed_its_discovery_must_opt_in(layer, is_on):
    for text, expected in (("null", is_on), ("Yes", True), ("off", False)):
        setting = {"rendezvous": {"pkarr": parse_value("rendezvous.pkarr", text)}}
        config = resolve({"host": layer, "env": setting}).config
        assert bool(rendezvous_relays(config, has_listed_schemes=False)) == expected
        assert bool(rendezvous_relays(config, has_listed_schemes=True)) == (text == "Yes")


def test_the_guard_of_tests_covers_it():
    layer = {**LOOPBACK, "pkarr": {}, "enable_pkarr": False, "rendezvous": {"pkarr": True}}
    with pytest.raises(InvalidConfig, match=r"pkarr\.relays"):
        check_test_guard(resolve({"host": layer}).config)


def test_a_packet_has_one_size_and_lists_four():
    for count in range(6):
        packet = roster_packet(KEYS, GONE[:count], 1, bytes(32))
        assert (len(packet.dns), entries_in(KEYS, packet)) == (775, GONE[: min(count, 4)])
    for size in (URL_BYTES - 1, URL_BYTES, URL_BYTES + 1):
        url = "https://relay.test/".ljust(size, "x")
        (entry,) = entries_in(KEYS, roster_packet(KEYS, [Entry.of(KEY, url)], 1, bytes(32)))
        assert entry.relay_url == (url if size <= URL_BYTES else None)


def test_a_remembered_topic_knows_whether_its_schemes_were_listed():
    assert RememberedPlan.of(PLAN).plan == PLAN
    assert not RememberedPlan(["announce"]).plan.is_default


async def test_nothing_is_sent_for_listed_schemes_or_after_a_leave(begin):
    async with begin() as world:
        ada = world.member().join(1, Plan(("announce", "provider"))).join()
        await anyio.sleep(10)
        assert list(world.packets) == [KEY]
        ada.leave()
        world.requests.clear()
        await anyio.sleep(HOUR_S)
        assert not world.requests


async def test_our_record_goes_first_and_who_gets_an_answer_writes_nothing(begin):
    async with begin() as world:
        ada = world.member().join()
        ada.is_record_due = True
        await anyio.sleep(10)
        assert world.requests["PUT"] == 0
        ada.is_record_due = False
        await anyio.sleep(1)
        ben, far = world.member().join(), world.member().join()
        far.neighbors[topic()] += [entry.endpoint_id for entry in GONE]
        await anyio.sleep(2 * HOUR_S)
        assert ada.neighbors[topic()] == [ben.own_id]
        assert world.requests["PUT"] == 1


async def test_five_behind_one_address_meet_although_writes_are_lost_and_refused(begin):
    async with begin() as world:
        five = [world.member("office").join() for _ in range(5)]
        await anyio.sleep(15)
        assert all(one.neighbors[topic()] for one in five)


@pytest.mark.repeated
@pytest.mark.parametrize("after_s", [0, 2, 30, 300])
async def test_the_latest_join_goes_before_63_others(begin, after_s):
    async with begin(hour=0.5) as world:
        both = world.member(), world.member()
        for number in range(1, 127):
            both[number % 2].join(number)
        await anyio.sleep(after_s)
        for one in both:
            one.join()
        await anyio.sleep(10)
        assert both[0].neighbors[topic()]
        assert world.requests["PUT"] <= 2 * (PUTS_BURST + after_s / 60)
        assert world.requests["GET"] <= 2 * (GETS_BURST + after_s / 3)


@pytest.mark.long
async def test_a_room_stays_listed_when_its_listed_member_leaves_and_in_later_epochs(begin):
    async with begin() as world:
        ada = world.member().join()
        await anyio.sleep(10)
        world.member().join().met(topic(), world.member().join().own_id)
        await anyio.sleep(100)
        ada.leave()
        for pause_s in (5, 6 * HOUR_S):
            await anyio.sleep(pause_s)
            newcomer = world.member().join()
            await anyio.sleep(2)
            assert newcomer.neighbors[topic()]


async def test_clocks_on_both_sides_of_an_epochs_end_meet(begin):
    async with begin(hour=0) as world:
        ada, _ = (world.member(skew_s=skew_s).join() for skew_s in (-1700, 1700))
        await anyio.sleep(5)
        assert ada.neighbors[topic()]


@pytest.mark.parametrize("gone", [GONE, []], ids=["stale", "garbage"])
async def test_a_roster_from_the_future_is_merged_and_follows_our_relay(begin, gone):
    async with begin() as world:
        stale, garbage = roster_packet(KEYS, gone, 1 << 62, bytes(32)), sign_packet(KEYS.owner, b"?", 1 << 62)
        world.packets[KEY] = stale if gone else garbage
        ada = world.member().join()
        for url in ("https://one.test/", "https://two.test/"):
            ada.home.url = url
            ada.service.network_changed(NetworkChange.HOME_RELAY)
            await anyio.sleep(10)
            assert entries_in(KEYS, world.packets[KEY]) == [Entry(ada.own_id, url), *gone[:3]]


@pytest.mark.parametrize(
    ("forced", "most_puts", "most_gets"),
    [
        ({}, 13, 200),
        ({"PUT": HttpAnswer(204, {}, b"")}, 13, 200),
        ({"PUT": HttpAnswer(403, {}, b"")}, 13, 200),
        ({"PUT": HttpAnswer(429, {"retry-after": "600"}, b"")}, 6, 100),
        ({"GET": HttpAnswer(429, {"retry-after": "600"}, b"")}, 0, 6),
        ({"GET": HttpAnswer(200, {}, bytes(200))}, 0, 70),
        ({"GET": HttpAnswer(503, {}, b"")}, 0, 70),
    ],
)
async def test_we_back_off_from_a_frozen_roster_or_a_bad_relay_and_recover(
    begin, forced, most_puts, most_gets
):
    async with begin() as world:
        world.packets[KEY], world.forced = sign_packet(KEYS.owner, b"\xff", MAX_SEQ), forced
        ada = world.member().join()
        await anyio.sleep(HOUR_S)
        assert world.requests["PUT"] <= most_puts
        assert 0 < world.requests["GET"] <= most_gets
        world.packets, world.forced = {}, {}
        await anyio.sleep(HOUR_S)
        assert [one.is_listed for one in ada.service.progress(topic()).values()] == [True]


async def test_changes_of_the_network_do_not_refill_the_budget(begin):
    async with begin() as world:
        ada = world.member()
        for number in range(30):
            ada.join(number).service.network_changed(NetworkChange.MOVED)
            await anyio.sleep(6)
        assert PUTS_BURST <= world.requests["PUT"] <= PUTS_BURST + 3


async def test_nothing_is_written_while_the_home_relay_is_being_chosen(begin):
    async with begin() as world:
        ada = world.member()
        ada.home.url, ada.home.is_choosing = None, True
        ada.join()
        await anyio.sleep(10)
        assert world.requests["PUT"] == 0
        ada.home.url, ada.home.is_choosing = "https://one.test/", False
        await anyio.sleep(10)
        assert entries_in(KEYS, world.packets[KEY]) == [Entry(ada.own_id, ada.home.url)]


@pytest.mark.parametrize("is_displaced", [False, True])
async def test_we_count_as_findable_across_an_epochs_end_but_not_once_displaced(begin, is_displaced):
    """A resting group goes back to the DHT as soon as it is not findable here."""
    async with begin(hour=2 if is_displaced else -0.01) as world:
        ada = world.member().join()
        await anyio.sleep(10)
        assert ada.service.leads_to_us(topic())
        ada.is_record_due = True  # This holds back the next write.
        if is_displaced:
            world.packets[KEY] = roster_packet(KEYS, GONE, 1 << 62, bytes(32))
        await anyio.sleep(HOUR_S / 3)
        assert [one.is_listed for one in ada.service.progress(topic()).values()] == [False]
        assert ada.service.leads_to_us(topic()) is not is_displaced
