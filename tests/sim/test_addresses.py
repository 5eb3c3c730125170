"""Which addresses the text of an invitation or a public link has."""

from asyncio import gather, sleep

from kits.account_kit import group, members, start, until
from kukuri_sidecar.node.topics.invitation import decode_invitation
from sim.town.host import NO_SERVERS
from sim.town.servers import RELAY_URL
from sim.town.town import in_town

NO_DISCOVERY = {"enable_dht": False, "enable_pkarr": False}


def silence_relay(town):
    """Return what brings it back."""
    town.relay.receive = lambda *_: None
    return lambda: delattr(town.relay, "receive")


async def link_of(laptop, topic):
    return (await laptop.call("topic.invite", topic_id=topic, approval=True))["invitation"]


def hosts_in(invitation):
    return {host.host for hint in decode_invitation(invitation).hints for host in hint.hosts}


async def is_heard(admin, topic, applicant):
    async def read():
        return [one["endpoint_id"] for one in await members(admin, topic, "join_requests")]

    await until(read, [applicant.id])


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
