"""Only peers with whom a node shares something get packets from it, and members still meet."""

from asyncio import gather, sleep
from base64 import b64encode
from collections import Counter
from contextlib import suppress
from functools import partial

import pytest

from kits.account_kit import family, group, members, start, until
from kits.named_rows import table
from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.topics.invitation import decode_invitation
from kukuri_sidecar.wire.blob_request import decode_blob_ticket
from sim.town.servers import RELAY_URL
from sim.town.system import released_program
from sim.town.town import in_town

FOREIGN = "http://11.0.0.2/"
NO_RELAY = {"relay": {"urls": []}}
RUNS = pytest.mark.parametrize("run", [0, *(pytest.param(n, marks=pytest.mark.long) for n in range(1, 20))])


def watch(town, run=0):
    """Return what counts the datagrams from one laptop's present router to another's, dropped or not."""
    counts, carry = Counter(), town.internet.carry
    town.rng.randbytes(run)  # Each run has other keys and other timing.

    def counting(data, sender, source, to):
        counts[source[0], to[0]] += 1
        carry(data, sender, source, to)

    town.internet.carry = counting
    return lambda sender, receiver: counts[sender.router.ip, receiver.router.ip]


def silence_relay(town):
    """Return what brings it back."""
    town.relay.receive = lambda *_: None
    return lambda: delattr(town.relay, "receive")


async def laptops(town, count, config=None):
    return await gather(*(start(town, config or {}) for _ in range(count)))


async def row(laptop, other):
    return next(one for one in (await laptop.call("peer.list"))["peers"] if one["endpoint_id"] == other.id)


async def is_direct(one, other):
    return (await row(one, other))["path"] == "direct"


async def pester(eve, ada, minutes=3):
    for _ in range(minutes):
        with suppress(SidecarError):
            await eve.call("peer.connect", peer=ada.id)
        await sleep(60)


async def relocate(*devices):
    for one in devices:
        await one.quit()
        one.move()
    await gather(*(one.start() for one in devices))


async def remove(ada, topic, eve):
    await ada.call("group.remove", topic_id=topic, endpoint_id=eve.id)


@RUNS
@in_town
async def test_a_stranger_who_calls_by_id_gets_no_packet(town, run):
    sent = watch(town, run)
    ada, eve = await laptops(town, 2)
    await group(ada, "club")
    await sleep(10)
    await pester(eve, ada)
    assert ((await row(eve, ada))["path"], sent(ada, eve)) == ("relay", 0)


@pytest.mark.parametrize("remedy", ["connect", "anybody", "topic"])
@in_town
async def test_a_one_sided_connection_says_why_it_is_relayed_and_goes_direct_with_each_remedy(town, remedy):
    ada, eve = await laptops(town, 2)
    await sleep(10)
    await pester(eve, ada, 1)
    assert [(await row(*pair))["relay_reason"] for pair in ((ada, eve), (eve, ada))] == [
        "stranger",
        "peer_declines",
    ]
    results = (await eve.call("diagnostics.run"))["results"]
    assert "peer_declines" in [one["advice_id"] for one in results]
    if remedy == "connect":
        await ada.call("peer.connect", peer=eve.id)
    elif remedy == "anybody":
        await ada.call("config.set", patch={"relay": {"direct_with": "anybody"}})
    else:
        await gather(ada.join(topic="square"), eve.join(topic="square"))
    await sleep(5)
    assert await is_direct(ada, eve)
    assert (await row(eve, ada))["relay_reason"] is None


@in_town
async def test_a_block_cancels_an_earlier_call(town):
    sent = watch(town)
    ada, eve = await laptops(town, 2)
    await sleep(10)
    await ada.call("peer.connect", peer=eve.id, persist=True)
    for blocked in True, False:
        await ada.call("peer.set", endpoint_id=eve.id, blocked=blocked)
    ada.move()
    await pester(eve, ada)
    assert sent(ada, eve) == 0
    await relocate(ada)
    await pester(eve, ada)
    assert sent(ada, eve) == 0


@RUNS
@in_town
async def test_an_applicant_gets_no_packet_until_the_approval(town, run):
    sent = watch(town, run)
    ada, ben, eve = await laptops(town, 3)
    topic = await group(ada, "club", ben)
    link = (await ada.call("topic.invite", topic_id=topic, approval=True))["invitation"]
    await eve.call("topic.join", invitation=link)
    await gather(pester(eve, ada, 5), pester(eve, ben, 5))
    assert [one["endpoint_id"] for one in await members(ada, topic, "join_requests")] == [eve.id]
    assert sent(ada, eve) + sent(ben, eve) == 0
    await ada.call("group.approve", topic_id=topic, endpoint_id=eve.id)
    await sleep(5)
    assert await is_direct(ada, eve)


@in_town
async def test_an_applicant_cannot_read_the_members_addresses_in_the_dht(town):
    ada, eve = await gather(start(town, {}), start(town, {"relay": {"direct_with": "anybody"}}))
    topic = await group(ada, "club")
    link = (await ada.call("topic.invite", topic_id=topic, approval=True))["invitation"]
    await sleep(30)
    await ada.quit()  # So that the applicant searches.
    await eve.call("topic.join", invitation=link)
    await sleep(60)
    found = [one for one in eve.events if getattr(one, "source", None) == "rendezvous"]
    assert ada.id in [one.endpoint_id for one in found]
    assert ada.router.ip not in str([one.addresses for one in found])


@RUNS
@in_town
async def test_the_holder_of_a_withdrawn_invitation_gets_no_packet_after_a_move(town, run):
    sent = watch(town, run)
    ada, ben, eve = await laptops(town, 3)
    topic = await group(ada, "club", ben)
    made = await ada.call("topic.invite", topic_id=topic)
    await sleep(60)
    await ada.call("group.withdraw", topic_id=topic, invitation_id=made["invitation_id"])
    await eve.call("topic.join", invitation=made["invitation"])
    await sleep(20)
    ada.move()
    await pester(eve, ada, 5)
    assert sent(ada, eve) == 0


@RUNS
@pytest.mark.parametrize("way", ["running", "restarted"])
@in_town
async def test_a_removed_member_gets_no_packet_after_the_others_have_moved(town, way, run):
    sent = watch(town, run)
    ada, ben, eve = await laptops(town, 3)
    topic = await group(ada, "club", ben, eve)
    await ada.call("peer.connect", peer=eve.id, persist=True)
    await sleep(20)
    assert sent(ada, eve) > 0
    await remove(ada, topic, eve)
    await pester(eve, ada, 1) if run % 2 else await sleep(6)
    if way == "running":
        ada.move(), ben.move()
    else:
        await relocate(ada, ben)
    await gather(pester(eve, ada, 12), pester(eve, ben, 12))
    assert await town.talk([(topic, [ada, ben])]) < 30
    assert await is_direct(ada, ben)
    assert (sent(ada, eve), sent(ben, eve)) == (0, 0)


@RUNS
@in_town
async def test_a_device_that_is_removed_from_an_account_gets_no_packet_after_a_move(town, run):
    sent = watch(town, run)
    ada, stolen, ben, _, _ = await family(town)
    await sleep(20)
    await ada.call("account.remove", endpoint_id=stolen.id)
    await sleep(20)
    ada.move(), ben.move()
    await gather(pester(stolen, ada), pester(stolen, ben))
    assert (sent(ada, stolen), sent(ben, stolen)) == (0, 0)


@in_town
async def test_each_direct_call_of_a_removed_device_is_ended_so_that_a_new_address_stays_unknown(town):
    sent = watch(town)
    ada, eve = await gather(start(town, {}, router="open"), start(town, {}))
    topic = await group(ada, "club", eve)
    await sleep(10)
    await remove(ada, topic, eve)
    await sleep(10)
    ticket = (await ada.call("node.ticket", include="direct"))["ticket"]
    await eve.call("peer.disconnect", endpoint_id=ada.id)
    assert (await eve.call("peer.connect", peer=ticket))["path"] == "direct"
    await sleep(6)
    ada.router.restart()  # Nothing tells the laptop of this.
    await sleep(60)
    assert sent(ada, eve) == 0


@in_town
async def test_a_direct_connection_of_a_stranger_does_not_follow_into_the_next_network(town):
    sent = watch(town)
    ada, eve = await gather(start(town, {}, router="open"), start(town, {}))
    await sleep(20)
    await eve.call("peer.connect", peer=(await ada.call("node.ticket", include="direct"))["ticket"])
    await sleep(1)
    connection = ada.sidecar.node.peers.connection(eve.sidecar.node.endpoint_id)
    await sleep(60)
    assert await is_direct(ada, eve)
    assert not connection.is_closed
    ada.move()
    await pester(eve, ada)
    assert sent(ada, eve) == 0


async def called_directly(town):
    """Return Ada, and a stranger who has called her address and keeps that connection."""
    ada, eve = await gather(start(town, router="open"), start(town))
    await sleep(5)
    port = ada.sidecar.node.local.addresses()[0].port
    await eve.call("peer.connect", peer=f"{ada.id}@{ada.router.ip}:{port}")
    assert await is_direct(eve, ada)
    return ada, eve


@in_town
async def test_a_direct_connection_of_a_stranger_does_not_show_an_unnoticed_new_address(town):
    sent = watch(town)
    ada, eve = await called_directly(town)
    await sleep(1)
    ada.router.restart()
    await sleep(40)
    assert sent(ada, eve) == 0


@in_town
async def test_a_strangers_packet_from_before_a_sleep_is_not_answered_in_the_next_network(town):
    sent = watch(town)
    ada, eve = await called_directly(town)
    await sleep(0.1)
    ada.sleep()
    await sleep(5)
    ada.move()
    ada.wake()
    await ada.call("peer.disconnect", endpoint_id=eve.id)
    await sleep(10)
    assert sent(ada, eve) == 0


@table("way", {"her file was fetched": "file", "she was found at the pkarr relay": "pkarr"})
@in_town
async def test_a_public_rooms_member_is_a_stranger_after_our_leave(town, way):
    sent, config = watch(town), {"enable_dht": False, "rendezvous": {"pkarr": way == "pkarr"}}
    eve = await start(town, config, router="none")
    square = await eve.join(topic="square")
    await sleep(10)
    ada = await start(town, config)
    await ada.join(**(await eve.invite(square) if way == "file" else {"topic": "square"}))
    assert await town.talk([(square, [ada, eve])]) < 30
    await eve.call("peer.connect", peer=ada.id)
    if way == "file":
        picture = await eve.call("blob.add", topic_id=square, data_b64="AAAA")
        await ada.call("blob.get", topic_id=square, ticket=picture["ticket"])
    await ada.call("topic.leave", topic_id=square, discard=True)
    await sleep(6)
    ada.move()
    await pester(eve, ada, 1)
    assert sent(ada, eve) == 0


@in_town
async def test_whoever_has_fetched_a_public_file_is_a_stranger_again_once_disconnected(town):
    ada, eve = await laptops(town, 2)
    await sleep(10)
    await eve.call("blob.get", ticket=(await ada.call("blob.add", data_b64="AAAA"))["ticket"])
    may_see = partial(ada.sidecar.node.peers.exposure.may_see, eve.sidecar.node.endpoint_id)
    assert may_see()
    await eve.quit()
    await sleep(300)
    assert not may_see()


@in_town
async def test_the_relay_of_a_removed_member_is_not_called(town):
    ada, eve = await gather(start(town, {}), start(town, {"relay": {"urls": [FOREIGN]}}))
    await sleep(10)
    topic = await group(ada, "club", eve)
    await sleep(20)
    await eve.quit()
    await remove(ada, topic, eve)
    await relocate(ada)
    for _ in range(60):  # Her search finds his id in the rosters.
        await sleep(5)
        assert set(ada.sidecar.node._transport.relays.urls) == {RELAY_URL}


@in_town
async def test_the_relay_of_a_removed_member_is_left_although_she_goes_on_calling_there(town):
    ada, eve = await gather(start(town), start(town, {"enable_dht": False, "relay": {"urls": [FOREIGN]}}))
    relays = ada.sidecar.node._transport.relays
    await ada.call("peer.connect", peer=(await eve.call("node.ticket", include="relay"))["ticket"])
    topic = await group(ada, "club", eve)
    await eve.call("peer.connect", peer=ada.id)
    await sleep(20)
    assert FOREIGN in relays.urls
    await remove(ada, topic, eve)
    await sleep(6)
    assert relays.urls == [RELAY_URL]
    ada.move()
    for _ in range(30):
        await sleep(1)
        assert relays.urls == [RELAY_URL]


@in_town
async def test_whoever_fetches_by_a_ticket_for_everybody_goes_direct(town):
    sent = watch(town)
    ada, eve = await laptops(town, 2)
    await sleep(20)
    (path := town.new_folder() / "film").write_bytes(town.rng.randbytes(2_000_000))
    ticket = (await ada.call("blob.add", path=str(path)))["ticket"]
    await eve.call("blob.get", ticket=ticket)
    assert sent(ada, eve) > 500


@pytest.mark.parametrize("way", ["fetched in a room", "added in a room", "fetched without a room"])
@in_town
async def test_a_stranger_gets_any_other_public_file_only_through_the_relay(town, way):
    sent = watch(town)
    ada, ben, eve = await laptops(town, 3)
    await sleep(20)
    room = {}
    if way != "fetched without a room":
        await gather(ada.join(topic="square"), ben.join(topic="square"))
        room = {"topic_id": (await ada.call("topic.list"))["topics"][0]["topic_id"]}
    picture = b64encode(town.rng.randbytes(200_000)).decode()
    added = await (ada if way == "added in a room" else ben).call("blob.add", data_b64=picture, **room)
    await ada.call("blob.get", ticket=added["ticket"], **room)
    if room:
        await ada.call("topic.leave", discard=True, **room)
    await ben.quit()
    await relocate(ada)
    await sleep(20)
    got = await eve.call("blob.get", hash=added["hash"], peers=[ada.id])
    await sleep(20)
    assert (got["data_b64"], sent(ada, eve)) == (picture, 0)


@pytest.mark.parametrize("way", ["in a room", "in a folder"])
@in_town
async def test_a_public_rooms_member_and_the_fetcher_of_a_folders_file_go_direct(town, way):
    sent = watch(town)
    ada, ben = await laptops(town, 2)
    await sleep(20)
    (path := town.new_folder() / "film").write_bytes(town.rng.randbytes(2_000_000))
    room = {}
    if way == "in a room":
        await gather(ada.join(topic="square"), ben.join(topic="square"))
        room = {"topic_id": (await ada.call("topic.list"))["topics"][0]["topic_id"]}
        await sleep(20)
    film = (await ada.call("blob.add", path=str(path), **room))["hash"]
    if way == "in a folder":
        await ada.call("blob.remove", hash=film)
        await ada.call("blob.add", path=str(path.parent))
    await ben.call("blob.get", hash=film, peers=[ada.id], **room)
    assert sent(ada, ben) > 500


@pytest.mark.parametrize(
    "case", ["removal", "no relay", "no relay and a removal", "dead relay and a removal"]
)
@in_town
async def test_members_meet_after_both_have_moved(town, case):
    ada, ben, eve = await laptops(town, 3, NO_RELAY if "no relay" in case else {})
    topic = await group(ada, "club", ben, eve)
    await sleep(20)
    await ben.quit()
    if "removal" in case:  # Ben misses it, and so lacks the new key.
        await remove(ada, topic, eve)
    await eve.quit()
    if "dead" in case:
        silence_relay(town)
    await ben.start() if case == "no relay" else None
    await relocate(ada)
    if case == "no relay":
        await relocate(ben)
    else:
        ben.move()
        await ben.start()
    assert await town.talk([(topic, [ada, ben])]) < 60


@pytest.mark.long
@pytest.mark.last_release
@in_town
async def test_a_member_of_the_last_release_is_met_after_both_have_moved(town):
    ada, ben, eve = await gather(
        start(town, {}), start(town, {}, program=released_program()), start(town, {})
    )
    topic = await group(ada, "club", ben, eve)
    await sleep(20)
    await remove(ada, topic, eve)
    await sleep(10)
    await eve.quit()
    await relocate(ada, ben)
    assert await town.talk([(topic, [ada, ben])]) < 30
    await sleep(10)
    assert await is_direct(ada, ben)


@in_town
async def test_a_guest_gets_in_while_the_relay_is_down_and_the_inviter_has_moved(town):
    ada, ben = await laptops(town, 2)
    topic = await group(ada, "club")
    invitation = await ada.invite(topic)
    silence_relay(town)
    await relocate(ada)
    await sleep(30)
    await ben.call("topic.join", **invitation)
    await until(lambda: members(ben, topic, "standing"), "active")


async def is_reached(eve, ada):
    with suppress(SidecarError):
        await eve.call("peer.disconnect", endpoint_id=ada.id, forget=True)
    with suppress(SidecarError):
        return bool(await eve.call("peer.connect", peer=ada.id))
    return False


@in_town
async def test_an_outage_publishes_the_address_only_without_a_private_room(town):
    silence_relay(town)
    ada, eve, fay = await gather(start(town, {}, router="open"), start(town, NO_RELAY), start(town, NO_RELAY))
    await sleep(60)
    assert await is_reached(eve, ada)
    await group(ada, "club")
    await sleep(60)
    assert not await is_reached(fay, ada)


@in_town
async def test_a_change_of_the_rule_during_an_outage_publishes_or_withdraws_the_address(town):
    silence_relay(town)
    ada, eve, fay = await gather(start(town, {}, router="open"), start(town, NO_RELAY), start(town, NO_RELAY))
    await group(ada, "club")
    await sleep(30)
    for direct_with, stranger in (("anybody", eve), ("known", fay)):
        await ada.call("config.set", patch={"relay": {"direct_with": direct_with}})
        await sleep(60)
        assert await is_reached(stranger, ada) == (direct_with == "anybody")


@in_town
async def test_tickets_of_a_room_and_invitations_name_no_public_address_of_members(town):
    def hosts(blob):
        return {one.host for one in decode_blob_ticket(blob["ticket"])[0].direct}

    ada, ben = await laptops(town, 2)
    topic = await group(ada, "club", ben)
    await sleep(30)
    assert hosts(await ada.call("blob.add", topic_id=topic, data_b64="AQ==")) == {ada.ip}
    assert [hosts(one) for one in (await ada.call("blob.list"))["blobs"]] == [{ada.ip}]
    assert hosts(await ada.call("blob.add", data_b64="Ag==")) == {ada.ip, ada.router.ip}
    own, other = decode_invitation((await ada.invite(topic))["invitation"]).hints
    assert ada.router.ip in {one.host for one in own.hosts}
    assert (other.endpoint_id.hex(), other.relay_urls) == (ben.id, (RELAY_URL,))
    assert ben.router.ip not in {one.host for one in other.hosts}
