"""Without a relay, members meet through the DHT, and nobody else learns anything."""

import socket
from asyncio import gather, sleep
from collections import Counter
from contextlib import suppress
from hashlib import sha1

import msgspec
import pytest

from kits.account_kit import link, members, shows, start, until
from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.rendezvous.announce_scheme import RESTING_INTERVAL_S
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.knocks.box import CALM_PAUSE_S, EAGER_FOR_S
from kukuri_sidecar.wire import bencode
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.knock import Knock, box_item, box_key, group_tag, seal_knock
from kukuri_sidecar.wire.mutable_item import MAX_SEQ
from sim.town import knocks
from sim.town.knocks import CASES, LIMIT_S, Story
from sim.town.system import OURS, released_program
from sim.town.town import in_town

long = pytest.mark.long
QUICK_ROWS = {
    ("missed a removal", "blocked for Ben"),
    ("third latest invitation", "blocked for Ada"),
    ("recovery key", "dead for both"),
    ("applicant", "Ben has none"),
    ("keeper inside an app", "blocked for Ben"),
    ("peer.connect by both", "blocked for Ben"),
    ("member unknown to Ada", "blocked for Ben"),
}


class Wire:
    """Counts what passes between routers, and who asks for or writes whose box."""

    def __init__(self, town):
        self._town, self._packets, self._queries, carry = town, Counter(), Counter(), town.internet.carry

        def counting(data, sender, source, to):
            self._packets[source[0], to[0]] += 1
            if town.dht.has(to):
                query = bencode.decode(data)
                key = (
                    query[b"a"].get(b"target")
                    or sha1(query[b"a"].get(b"k", b""), usedforsecurity=False).digest()
                )
                self._queries[source[0], query[b"q"], key] += 1
            carry(data, sender, source, to)

        town.internet.carry = counting

    def packets(self, sender, receiver):
        return self._packets[sender.router.ip, receiver.router.ip]

    def puts(self, writer, owner):
        return self._queries[writer.router.ip, b"put", target_of(owner)]

    def polls(self, owner):
        return self._queries[owner.router.ip, b"get", target_of(owner)]


def target_of(owner):
    return sha1(box_key(EndpointId.from_hex(owner.id)).endpoint_id, usedforsecurity=False).digest()


def overwrite(town, owner, sealed, seq=None):
    """Store a box at all nodes near it, as anybody can who knows the id."""
    item = box_item(EndpointId.from_hex(owner.id), sealed, seq or int(1000 * town.unix_s))
    put = {b"k": item.public_key, b"seq": item.seq, b"sig": item.signature, b"v": bencode.decode(item.value)}
    wide, target = town.dht._wide, int.from_bytes(item.target)
    for node in sorted(wide.live.values(), key=lambda one: int.from_bytes(one) ^ target)[:40]:
        wide.answer(node, b"put", put, socket.inet_aton("13.0.0.1") + bytes(2))


def stored(town, owner):
    """Return the sealed knocks of a box."""
    boxes = [one[target_of(owner)][0] for one in town.dht._wide._items.values() if target_of(owner) in one]
    return max(boxes, key=lambda one: one[b"seq"])[b"v"] if boxes else []


async def health(laptop):
    return (await laptop.call("health.get"))["knocks"]


async def findings(laptop, topic):
    found = (await laptop.call("topic.diagnose", topic_id=topic, timeout_ms=1_000))["findings"]
    return {one["code"]: one["peers"] for one in found}


@pytest.mark.parametrize(
    ("case", "outage"),
    [
        pytest.param(
            *row, marks=() if row in QUICK_ROWS else pytest.mark.slow if row[0] in knocks.COSTLY else long
        )
        for row in knocks.rows(["dead for both", "blocked for Ben", "Ben has none", "blocked for Ada"])
        if row in QUICK_ROWS or row[1] in ("blocked for Ben", "blocked for Ada")
    ],
)
def test_two_meet_without_a_relay(case, outage, seed):
    assert knocks.tell(case, outage, "port-restricted", seed) < knocks.limit_s(case)


@long
@pytest.mark.parametrize("routers", ["Ben's symmetric", "Ada's symmetric"])
def test_a_knock_needs_no_address_if_the_other_router_is_open(routers, seed):
    assert knocks.tell("recovery key", "blocked for Ben", routers, seed) < LIMIT_S


@long
@pytest.mark.last_release
@pytest.mark.parametrize("outage", ["dead for both", "blocked for Ada"])
@pytest.mark.parametrize("released", ["Ada", "Ben"])
@in_town
async def test_a_guest_meets_a_moved_inviter_if_one_has_the_last_release(town, released, outage):
    programs = [released_program() if one == released else OURS for one in ("Ada", "Ben")]
    assert await CASES["inviter has moved"](Story(town, outage, programs=programs)) < LIMIT_S


@pytest.mark.parametrize("minutes", [3, pytest.param(60, marks=pytest.mark.slow)])
@in_town
async def test_outsiders_get_no_packet_and_no_address_however_long_the_relay_is_blocked(town, minutes):
    story, wire = Story(town, "dead for both"), Wire(town)
    ada, ben = story.ada, story.ben
    outsiders = stranger, applicant, withdrawn, removed = [town.laptop() for _ in range(4)]
    await story.found(ben, removed)
    await removed.quit()
    await ada.call("group.remove", topic_id=story.topic, endpoint_id=removed.id)
    door, made = await story.invitation(approval=True), await ada.call("topic.invite", topic_id=story.topic)
    await ada.call("group.withdraw", topic_id=story.topic, invitation_id=made["invitation_id"])
    await sleep(2)
    await gather(story.arrive(ada), story.arrive(ben), *(story.arrive(one, like=ben) for one in outsiders))
    await applicant.call("topic.join", invitation=door)
    await withdrawn.call("topic.join", invitation=made["invitation"])
    for one, member in ((one, member) for one in (stranger, removed) for member in (ada, ben)):
        with suppress(SidecarError):
            await one.call("peer.connect", peer=member.id, timeout_ms=1_000)
    await sleep(60 * minutes)

    assert all(wire.puts(one, ada) for one in outsiders)
    assert [one["endpoint_id"] for one in await members(ada, story.topic, "join_requests")] == [applicant.id]
    assert await town.talk([(story.topic, [ada, ben])]) < 5
    for one, member in ((one, member) for one in outsiders for member in (ada, ben)):
        assert (wire.packets(member, one), wire.puts(member, one), wire.packets(one, member)) == (0, 0, 0)
        assert member.router.ip not in str(msgspec.to_builtins(one.events))


@in_town
async def test_a_waiting_guest_does_not_answer_a_removed_member(town):
    story, wire = Story(town, "dead for both"), Wire(town)
    await story.found(eve := town.laptop())
    secret = eve.sidecar.node.groups.open[bytes.fromhex(story.topic)].group.keys.secret
    await eve.quit()
    await story.ada.call("group.remove", topic_id=story.topic, endpoint_id=eve.id)
    invitation = await story.invitation()
    await story.ada.quit()
    await story.arrive(story.ben)
    await story.ben.call("topic.join", invitation=invitation)
    other, ben_id = SecretKey(town.rng.randbytes(32)), EndpointId.from_hex(story.ben.id)
    place, tag = (SocketAddr("13.0.0.1", 4433),), group_tag(secret, other.endpoint_id)
    knock = Knock(other.endpoint_id, int(1000 * town.unix_s), False, place, tag)
    overwrite(town, story.ben, [seal_knock(knock, other, ben_id, town.rng.randbytes(32))])
    await sleep(30)
    assert wire._packets[story.ben.router.ip, "13.0.0.1"] == 0
    assert (await story.ben.call("metrics.get"))["limits"]["knocks_held"]["used"] == 1


@pytest.mark.parametrize("direct_with", ["known", "anybody"])
@in_town
async def test_a_flood_of_strangers_and_a_replay_cause_no_poll_and_no_write(town, direct_with):
    story, wire = Story(town, "blocked for Ben"), Wire(town)
    ada, ben = story.ada, story.ben
    assert await story.missed_removal() < LIMIT_S
    await ada.call("config.set", patch={"relay": {"direct_with": direct_with}})
    replayed, ada_id = stored(town, ada), EndpointId.from_hex(ada.id)
    await ben.quit()
    await sleep(EAGER_FOR_S + 20)
    before, answers, began = wire.polls(ada), wire.puts(ada, ben), town.now
    for _ in range(30):
        strangers = [SecretKey(town.rng.randbytes(32)) for _ in range(3)]
        place, at_ms = (SocketAddr("13.0.0.1", 4433),), int(1000 * town.unix_s)
        sealed = [
            seal_knock(Knock(one.endpoint_id, at_ms, False, place), one, ada_id, town.rng.randbytes(32))
            for one in strangers
        ]
        overwrite(town, ada, [*replayed, *sealed])
        await sleep(10)
    assert (await ada.call("metrics.get"))["limits"]["knocks_held"]["used"] > 10
    assert wire.polls(ada) - before <= (town.now - began) / CALM_PAUSE_S + 1
    assert (wire.puts(ada, ben), wire._packets[ada.router.ip, "13.0.0.1"]) == (answers, 0)


@in_town
async def test_a_member_with_a_relay_writes_nothing_and_a_node_without_a_group_reads_nothing(town):
    story, wire = Story(town, "blocked for Ben"), Wire(town)
    await story.found(story.ben)
    await story.ben.quit()
    await (eve := await start(town, {})).join(topic="square")
    await sleep(120)
    assert (wire.puts(story.ada, story.ben), wire.polls(eve)) == (0, 0)
    assert [await health(one) for one in (story.ada, eve)] == [
        {"box": "ok", "knocking_at": 0},
        {"box": "unused", "knocking_at": 0},
    ]
    assert "box of knocks" not in str(await eve.call("privacy.describe"))


@in_town
async def test_a_node_says_that_it_knocks(town):
    story = Story(town, "blocked for Ben")
    await story.miss_a_removal()
    await story.ada.quit()
    await story.arrive(story.ben)
    await sleep(20)
    assert await health(story.ben) == {"box": "ok", "knocking_at": 2}
    assert story.ada.id in (await findings(story.ben, story.topic))["knocking"]
    observable = str((await story.ben.call("privacy.describe"))["observable"])
    assert "box of knocks" in observable
    assert "boxes of 2 absent" in observable
    await story.arrive(story.ada)
    assert await story.met() < LIMIT_S
    assert (await health(story.ben))["knocking_at"] == 0
    [ben] = (await story.ada.call("peer.list", state="connected"))["peers"]
    assert "knock" in ben["found_by"]
    assert story.ben.id in [
        one.endpoint_id for one in story.ada.events if getattr(one, "found_by", "") == "knock"
    ]


@in_town
async def test_both_sides_say_that_a_box_is_frozen_and_meet_once_it_has_expired(town):
    story = Story(town, "blocked for Ben")
    ada, ben = story.ada, story.ben
    await story.miss_a_removal()
    overwrite(town, ada, [], MAX_SEQ)
    await gather(story.arrive(ada), story.arrive(ben))
    await sleep(30)
    assert (await health(ada))["box"] == "spoiled"
    assert [(await findings(one, story.topic))["box_spoiled"] for one in (ada, ben)] == [[], [ada.id]]
    town.dht._wide = town.dht._wide.copy(lambda: town.now)
    assert await story.met() < 2 * LIMIT_S
    assert (await health(ada))["box"] == "ok"


@long
@in_town
async def test_an_overwritten_knock_is_repeated(town):
    story = Story(town, "blocked for Ben")
    await story.miss_a_removal()
    await story.ada.quit()
    await story.arrive(story.ben)
    await until(lambda: health(story.ben), {"box": "ok", "knocking_at": 2})
    await sleep(2)
    overwrite(town, story.ada, [b"nonsense"])
    await story.arrive(story.ada)
    await sleep(4)
    assert (await health(story.ada))["box"] == "spoiled"
    assert await story.met() < LIMIT_S


@in_town
async def test_a_guest_who_has_given_up_does_not_use_up_the_invitation(town):
    story = Story(town, "blocked for Ben")
    await story.found()
    invitation = await story.invitation()
    await story.ada.quit()
    await story.arrive(story.ben)
    await story.ben.call("topic.join", invitation=invitation)
    await sleep(20)
    assert stored(town, story.ada)
    await story.ben.call("topic.leave", topic_id=story.topic)
    await sleep(10)
    await story.arrive(story.ada)
    await sleep(30)
    assert len(await members(story.ada, story.topic, "people")) == 1


@in_town
async def test_a_late_approval_answers_the_applicants_old_knock(town):
    story = Story(town, "blocked for Ben")
    await story.found()
    invitation = await story.invitation(approval=True)
    await gather(story.arrive(story.ada), story.arrive(story.ben))
    await story.ben.call("topic.join", invitation=invitation)
    await sleep(700)
    await story.ada.call("group.approve", topic_id=story.topic, endpoint_id=story.ben.id)
    assert await story.met() < 20


@long
@pytest.mark.parametrize("way", ["running", "restarted"])
@in_town
async def test_whoever_moves_after_a_knock_or_an_answer_writes_again(town, way):
    """They are cut off at first, so that Ben's pauses grow."""
    story = Story(town, "blocked for Ben")
    ada, ben = story.ada, story.ben
    await story.miss_a_removal()
    await gather(story.arrive(ada), story.arrive(ben))
    town.internet.cut_off = {ada.router}
    await sleep(1_400)
    ada.move() if way == "running" else await story.arrive(ada)
    assert await story.met() < LIMIT_S


@long
@in_town
async def test_a_resting_group_pays_nothing_for_an_accounts_link_whose_device_still_gets_in(town):
    story = Story(town, "blocked for Ben")
    ada, laptop, friend = story.ada, story.ben, await start(town, {})
    await story.found()
    await friend.call("account.create")
    await link(friend, await laptop.start())
    await laptop.quit()
    await friend.call("topic.join", **await ada.invite(story.topic))
    await shows(friend, club="in")
    await sleep(10)
    await ada.quit()
    with pytest.MonkeyPatch.context() as patch:  # The laptop hears of its link, and goes before it is let in.
        patch.setattr(Group, "admit", lambda *_: None)
        await laptop.start()
        await shows(laptop, club="waiting")
        await sleep(5)
        await gather(laptop.quit(), friend.quit())
    await ada.start()
    await story.rest()
    counters = ada.sidecar.node.rendezvous.tried(bytes.fromhex(story.topic))["announce"]
    before = counters.lookups
    await sleep(10 * RESTING_INTERVAL_S)
    with ada._running():
        assert len(ada.sidecar.node.groups.open[bytes.fromhex(story.topic)].group.address_secrets()) == 2
    assert counters.lookups - before <= 11
    await story.arrive(laptop)
    assert await story.met() < knocks.limit_s("resting member")
