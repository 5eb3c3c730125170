"""What invitations and the diagnosis say about a group's keepers."""

from asyncio import sleep

import pytest

from e2e.groups import bring, create, invite, say, texts
from kukuri_sidecar.node.topics.invitation import decode_account_link, decode_invitation
from kukuri_sidecar.wire.enrolment import rank
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.town import in_town


async def open_keeper(town):
    config = NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}
    return await serve(town.laptop(config, router="none"), enrol=True)


async def app(town, *keepers):
    host = Host(town.laptop(NO_SERVERS | {"keepers": [one.address for one in keepers]}, router="none"))
    await host.laptop.start()
    host.info = await host.call("node.info")
    return host


def others_in(invitation):
    return [one.endpoint_id.hex() for one in invitation.hints[1:]]


async def named(host, topic):
    return others_in(decode_invitation(await invite(host, topic)))


def ranked(topic, keepers):
    return sorted(keepers, key=lambda one: rank(bytes.fromhex(topic), bytes.fromhex(one.endpoint_id)))


async def diagnosis(host, topic):
    told = await host.call("topic.diagnose", topic_id=topic, timeout_ms=2_000)
    return [[one["code"] for one in told[part]] for part in ("findings", "notes")]


@pytest.mark.parametrize("away", [0, 1])
@in_town
async def test_a_guest_reaches_the_keeper_by_an_invitation_that_is_older_than_its_admission(town, away):
    both = [await open_keeper(town) for _ in range(2)]
    ada, ben = await app(town, *both), await app(town)
    topic = (await ada.call("group.create", name="family"))["topic_id"]
    invitation = await invite(ada, topic)
    assert (await ada.call("group.members", topic_id=topic))["keepers"] == []
    for one in ranked(topic, both)[:away]:
        await one.laptop.kill()
    await sleep(45 if away else 5)
    await ada.wait("group.heard")
    await say(ada, topic, b"welcome")
    await sleep(2)
    await ada.laptop.quit()
    await ben.call("topic.join", invitation=invitation)
    await sleep(20)
    await ben.laptop.quit()
    await ada.laptop.start()  # A keeper lets nobody in, but passes on his request and her answer.
    await sleep(20)
    await ada.laptop.quit()
    await ben.laptop.start()
    await sleep(20)
    told = await ben.call("group.members", topic_id=topic)
    assert (told["standing"], told["keepers"]) == ("active", [ranked(topic, both)[away].endpoint_id])
    assert await texts(ben, topic) == [b"welcome"]


@in_town
async def test_an_invitation_names_only_keepers_that_have_the_group_or_will_be_asked(town):
    four = [await open_keeper(town) for _ in range(4)]
    ada = await app(town, *four)
    apart = (await ada.call("group.create", name="apart", keeper=False))["topic_id"]
    topic = (await ada.call("group.create", name="family"))["topic_id"]
    order = ranked(topic, four)
    assert await named(ada, topic) == [one.endpoint_id for one in order[:3]]
    await sleep(5)
    assert await named(ada, apart) == []
    await order[0].laptop.quit()
    await ada.laptop.quit()
    await ada.laptop.start()
    [_, hint] = decode_invitation(await invite(ada, topic)).hints
    assert (hint.endpoint_id.hex(), bool(hint.hosts)) == (order[0].endpoint_id, True)
    await ada.call("group.remove", topic_id=topic, endpoint_id=order[0].endpoint_id)
    assert await named(ada, topic) == []


@in_town
async def test_the_link_of_a_new_account_names_the_keeper(town):
    ada = await app(town, served := await open_keeper(town))
    await served.laptop.kill()
    await ada.call("account.create")
    link = (await ada.call("account.link"))["link"]
    assert others_in(decode_account_link(link)) == [served.endpoint_id]


@in_town
async def test_the_diagnosis_notes_a_group_whose_creator_went_before_it_had_a_keeper(town):
    served = await open_keeper(town)
    ada, ben, cy = await app(town, served), await app(town, served), await app(town)
    await served.laptop.quit()
    topic = await create(ada)
    for guest in (ben, cy):
        await bring(ada, topic, guest)
    await ada.laptop.kill()
    await serve(served.laptop, enrol=True)
    kept = await create(ben)
    await sleep(90)
    assert await diagnosis(ben, topic) == [[], ["no_keeper"]]
    assert await diagnosis(cy, topic) == [[], []]
    assert await diagnosis(ben, kept) == [[], []]
