"""Who can find a member's IP address: the remedy, the note of a removal, and the text of a public link."""

from asyncio import gather, sleep
from collections import Counter

import pytest

from kits.account_kit import family, group, members, start, until
from kukuri_sidecar.node.topics.invitation import decode_invitation
from sim.town.host import NO_SERVERS
from sim.town.servers import RELAY_URL
from sim.town.town import in_town

NOTE = "address_stays_visible"
ONLY = {"relay": {"mode": "only"}, "rendezvous": {"pkarr": True}}
NO_DISCOVERY = {"enable_dht": False, "enable_pkarr": False}


def count_datagrams(town):
    """Return a counter by pairs of public addresses, which includes what a router then drops."""
    counts, carry = Counter(), town.internet.carry

    def counting(data, sender, source, to):
        counts[frozenset((source[0], to[0]))] += 1
        carry(data, sender, source, to)

    town.internet.carry = counting
    return counts


def silence_relay(town):
    """Return what brings it back."""
    town.relay.receive = lambda *_: None
    return lambda: delattr(town.relay, "receive")


async def warns(laptop, method, **params):
    return NOTE in [one["code"] for one in (await laptop.call(method, **params)).get("notes", [])]


async def link_of(laptop, topic):
    return (await laptop.call("topic.invite", topic_id=topic, approval=True))["invitation"]


def hosts_in(invitation):
    return {host.host for hint in decode_invitation(invitation).hints for host in hint.hosts}


async def is_heard(admin, topic, applicant):
    async def read():
        return [one["endpoint_id"] for one in await members(admin, topic, "join_requests")]

    await until(read, [applicant.id])


@pytest.mark.parametrize("remedy", ["nothing", "a new group", "only"])
@in_town
async def test_only_the_relay_mode_hides_a_move_from_the_removed(town, remedy):
    counts = count_datagrams(town)
    ada, ben, eve = await gather(*(start(town, {}) for _ in range(3)))
    topic = await group(ada, "club", ben, eve)
    await sleep(20)
    assert counts[frozenset((ada.router.ip, eve.router.ip))] > 0
    await ada.call("group.remove", topic_id=topic, endpoint_id=eve.id)
    await sleep(5)
    if remedy == "only":
        await ada.call("config.set", patch=ONLY, persist=True)
    elif remedy == "a new group":
        for one in ada, ben:
            await one.call("topic.leave", topic_id=topic, discard=True)
        topic = await group(ada, "new club", ben)
    await ada.quit()
    ada.move()
    await ada.start()
    for _ in range(3):
        await sleep(60)
        await eve.call("peer.connect", peer=ada.id)
    await sleep(60)
    assert await town.talk([(topic, [ada, ben])]) < 30
    between_homes = counts[frozenset((ada.router.ip, eve.router.ip))]
    assert (between_homes == 0) == (remedy == "only"), between_homes
    assert any(ada.router.ip in pair for pair in counts) == (remedy != "only")


@in_town
async def test_removing_another_member_says_that_addresses_stay_visible(town):
    ada, ben, cem, dan, keeper = await gather(*(start(town) for _ in range(5)))
    topic = await group(ada, "club", ben, cem, dan)
    await keeper.call(
        "topic.join", invitation=(await ada.call("topic.invite", topic_id=topic, role="keeper"))["invitation"]
    )
    await until(lambda: members(ada, topic, "keepers"), [keeper.id])
    for remover, whom, device_only, wanted in (
        (ben, ben, False, False),
        (ada, ben, False, True),  # He has left, but knows the ids.
        (ada, cem, False, True),
        (ada, dan, True, True),
        (ada, keeper, False, False),
        (ada, ada, True, False),
    ):
        params = {"topic_id": topic, "endpoint_id": whom.id, "device_only": device_only}
        for dry_run in True, False:
            assert await warns(remover, "group.remove", **params, dry_run=dry_run) == wanted
        await sleep(2)


@in_town
async def test_the_note_comes_only_where_the_remedy_is_open(town):
    ada, laptop, _, topic, _ = await family(town)
    for relay, wanted in (
        ({"mode": "only"}, False),
        ({"mode": "disabled"}, False),
        ({"mode": "fallback", "urls": []}, False),
        ({"urls": [RELAY_URL]}, True),
    ):
        await ada.call("config.set", patch={"relay": relay})
        params = {"endpoint_id": laptop.id, "dry_run": True}
        assert await warns(ada, "account.remove", **params) == wanted
        assert await warns(ada, "group.remove", topic_id=topic, device_only=True, **params) == wanted
    assert await warns(ada, "account.remove", endpoint_id=laptop.id)
    assert not await warns(ada, "account.remove", endpoint_id=laptop.id, dry_run=True)
    assert not await warns(ada, "account.remove", endpoint_id=laptop.id)


@in_town
async def test_a_link_has_only_private_and_advertised_addresses_of_its_maker(town):
    ada = await start(town, {})
    topic = await group(ada, "club")
    await sleep(30)
    assert hosts_in((await ada.invite(topic))["invitation"]) == {ada.ip, ada.router.ip}
    link = await link_of(ada, topic)
    assert (hosts_in(link), decode_invitation(link).hints[0].relay_urls) == ({ada.ip}, (RELAY_URL,))
    await ada.call("config.set", patch={"net": {"advertise": ["12.9.9.9:7", "[2A01:0::9]:7"]}})
    assert hosts_in(await link_of(ada, topic)) == {ada.ip, "12.9.9.9", "2a01::9"}
    await ada.call("config.set", patch={"net": {"advertise": []}, "relay": {"urls": []}})
    assert hosts_in(await link_of(ada, topic)) == {ada.ip, ada.router.ip}


@in_town
async def test_a_link_keeps_the_address_of_a_keeper(town):
    ada, keeper = await gather(start(town, router="none"), start(town, NO_SERVERS, router="none"))
    topic = await group(ada, "club")
    made = await ada.call("topic.invite", topic_id=topic, role="keeper")
    await keeper.call("topic.join", invitation=made["invitation"])
    await until(lambda: members(ada, topic, "keepers"), [keeper.id])
    await sleep(5)
    assert hosts_in(await link_of(ada, topic)) == {keeper.ip}


@in_town
async def test_a_link_from_an_outage_has_no_address_and_works_after_it(town):
    ada = await start(town, NO_DISCOVERY, router="none")
    topic, bring_back = await group(ada, "club"), silence_relay(town)
    await sleep(120)
    (own,) = decode_invitation((await ada.invite(topic))["invitation"]).hints
    assert ([one.host for one in own.hosts], own.relay_urls) == ([ada.ip], ())
    link = await link_of(ada, topic)
    assert (hosts_in(link), decode_invitation(link).hints[0].relay_urls) == (set(), (RELAY_URL,))
    bring_back()
    cem = await start(town, NO_DISCOVERY)
    await cem.call("topic.join", invitation=link)
    await is_heard(ada, topic, cem)


@in_town
async def test_a_house_without_internet_and_multicast_joins_by_link_and_by_invitation(town):
    silence_relay(town)
    ada, ben, cem = (town.laptop(NO_DISCOVERY) for _ in range(3))
    ben.move_in_with(ada)
    cem.move_in_with(ben)
    await gather(ada.start(), ben.start(), cem.start())
    await sleep(10)
    topic = await group(ada, "club")
    await ben.call("topic.join", invitation=await link_of(ada, topic))
    await is_heard(ada, topic, ben)
    await ada.call("group.approve", topic_id=topic, endpoint_id=ben.id)
    await until(lambda: members(ben, topic, "standing"), "active")
    await sleep(5)
    invitation = await ada.invite(topic)
    await sleep(5)
    await ada.quit()
    await cem.call("topic.join", **invitation)
    await until(lambda: members(cem, topic, "standing"), "active")
