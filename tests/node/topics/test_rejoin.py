"""Members who come back are in the topic at once. All times are virtual."""

from __future__ import annotations

from collections.abc import AsyncIterator
from random import Random

import anyio
import pytest

from kukuri_sidecar.node.peers.pool import DOUBT_S
from kukuri_sidecar.node.service import NetworkChange
from kukuri_sidecar.node.topics.join import ANSWER_S
from kukuri_sidecar.node.topics.remembered import MAX_MEMBERS_PER_TOPIC
from kukuri_sidecar.node.topics.topics import JoinRequest
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_topic import TopicKeys
from sim.keepers import Member, Village, simulated_village
from sim.nodes import TOPIC, until

pytestmark = pytest.mark.anyio

KEYS = TopicKeys(b"k" * 32)
AT_ONCE_S = 0.5  # a handshake and a few round trips
LONG_ALONE_S = 300.0  # The pauses between attempts and between dials have grown to half a minute and more.

both_kinds = pytest.mark.parametrize("keys", [None, KEYS], ids=["public", "private"])


@pytest.fixture
async def village(rng: Random) -> AsyncIterator[Village]:
    async with simulated_village(rng) as village:
        yield village


def id_of(keys: TopicKeys | None) -> TopicId:
    return keys.topic_id if keys else TOPIC


async def enter(member: Member, *others: Member, keys: TopicKeys | None = None) -> None:
    hints = tuple(other.hint for other in others)
    await member.topics.join(JoinRequest(id_of(keys), None, hints, None, None, remember=True, keys=keys))


async def meeting_s(a: Member, b: Member, keys: TopicKeys | None = None) -> float:
    return await until(lambda: a.topics.knows(id_of(keys), b.id) and b.topics.knows(id_of(keys), a.id))


def had_guests(member: Member, count: int, keys: TopicKeys | None = None) -> list[EndpointId]:
    """Leave the traces of guests who came and went, which saves running them."""
    guests = [SecretKey((1000 + number).to_bytes(32)).endpoint_id for number in range(count)]
    supervisor = member.topics.find(id_of(keys)).join
    for number, guest in enumerate(guests):
        member.peers.book.prove(guest, SocketAddr("127.0.0.2", 1 + number), member.wall_ms())
        supervisor.neighbor_up(guest)
        supervisor.neighbor_down(guest, anyio.current_time())
    return guests


async def restarted(village: Village, member: Member) -> Member:
    """Kill a member, and start it at another port with what it would have saved."""
    (saved,) = member.topics.remembered()
    village.net.kill(member.endpoint)
    again = await village.member([one.id for one in village.started].index(member.id))
    for peer, place, seen_ms in member.peers.book.proven():
        again.peers.book.prove(peer, place, seen_ms)
    await member.topics.leave(saved.id)
    await again.topics.restore(saved)
    return again


async def pair(village: Village, keys: TopicKeys | None = None) -> tuple[Member, Member]:
    """Return two members of whom neither has named the other."""
    a, b = await village.member(), await village.member()
    await enter(a, keys=keys)
    await enter(b, keys=keys)
    b.peers.learn(a.hint, "dht")
    b.topics.met(id_of(keys), a.id)
    await meeting_s(a, b, keys)
    return a, b


async def apart(village: Village, keys: TopicKeys | None) -> tuple[Member, Member]:
    """Return two members who have had 40 guests since they met, and have both moved to other ports."""
    a, b = await pair(village, keys)
    village.net.kill(a.endpoint)
    await until(lambda: not a.peers.connected and not b.peers.connected)
    had_guests(a, 40, keys)
    had_guests(b, 40, keys)
    village.net.kill(b.endpoint)
    return await restarted(village, a), await restarted(village, b)


@pytest.mark.repeated
@both_kinds
@pytest.mark.parametrize("alone_s", [0.5, LONG_ALONE_S])
async def test_after_forty_guests_a_connection_to_a_member_is_enough(
    village: Village, keys: TopicKeys | None, alone_s: float
) -> None:
    a, b = await apart(village, keys)
    await anyio.sleep(alone_s)
    await a.peers.connect(b.hint, 1)
    assert await meeting_s(a, b, keys) < ANSWER_S + AT_ONCE_S


@both_kinds
async def test_a_member_who_shows_up_is_dialled_in_spite_of_the_backoff(
    village: Village, keys: TopicKeys | None
) -> None:
    a, b = await pair(village, keys)
    village.net.partition([a.endpoint], [b.endpoint])
    await anyio.sleep(LONG_ALONE_S)
    await until(lambda: a.peers.retry_at(b.id) > anyio.current_time() + 10, 600)
    village.net.heal()
    a.peers.absences.has_news(b.id)
    assert await meeting_s(a, b, keys) < ANSWER_S + AT_ONCE_S


async def test_a_member_whom_the_host_names_is_dialled_in_spite_of_the_backoff(village: Village) -> None:
    a, b = await village.member(), await village.member()
    village.net.partition([a.endpoint], [b.endpoint])
    await enter(b)
    await enter(a, b)
    await anyio.sleep(LONG_ALONE_S)
    await until(lambda: a.peers.retry_at(b.id) > anyio.current_time() + 10, 600)
    village.net.heal()
    await a.topics.leave(TOPIC)
    await enter(a, b)
    assert await meeting_s(a, b) < AT_ONCE_S


@pytest.mark.parametrize("occasion", ["restart", "resume", "new network"])
async def test_without_rendezvous_the_oldest_of_all_saved_members_is_found(
    village: Village, occasion: str
) -> None:
    a, b = await pair(village)
    village.net.partition([a.endpoint], [b.endpoint])
    await until(lambda: not a.peers.connected and not b.peers.connected)
    await b.topics.leave(TOPIC)
    await enter(b)  # It has forgotten a, and does not look for it.
    had_guests(a, MAX_MEMBERS_PER_TOPIC - 1)
    await anyio.sleep(30)
    village.net.heal()
    if occasion == "restart":
        a = await restarted(village, a)
    elif occasion == "resume":
        await a.topics.leave(TOPIC, forget=False)
        await enter(a)
    else:
        a.topics.network_changed(NetworkChange.MOVED)
    assert await meeting_s(a, b) < 5


async def test_a_keeper_is_asked_first_after_any_number_of_guests_and_restarts(village: Village) -> None:
    a, keeper = await village.member(), await village.member()
    village.net.partition([a.endpoint], [keeper.endpoint])
    await enter(keeper)
    await enter(a, keeper)
    a.peers.book.prove(keeper.id, keeper.endpoint.address, a.wall_ms())
    for _ in range(2):
        guests = had_guests(a, 200)
        (saved,) = a.topics.remembered()
        assert saved.member_ids == (*guests[1 - MAX_MEMBERS_PER_TOPIC :], keeper.id)
        a = await restarted(village, a)
    village.net.heal()
    assert await meeting_s(a, keeper) < AT_ONCE_S


@both_kinds
@pytest.mark.parametrize("forget", [True, False])
@pytest.mark.parametrize("away_s", [0.0, 0.03, 0.75])
@pytest.mark.long
async def test_leaving_and_joining_again_and_again_never_waits(
    village: Village, keys: TopicKeys | None, forget: bool, away_s: float
) -> None:
    a, b = await village.member(), await village.member()
    await enter(a, keys=keys)
    for turn in range(12):
        await enter(b, *([a] if forget or not turn else []), keys=keys)
        assert await meeting_s(a, b, keys) < AT_ONCE_S, turn
        await anyio.sleep(0.75)
        b.publish(b"%d" % turn, topic_id=id_of(keys))
        await until(lambda turn=turn: b"%d" % turn in a.received, AT_ONCE_S)
        await b.topics.leave(id_of(keys), forget=forget)
        await anyio.sleep(away_s)


@pytest.mark.long
async def test_a_member_who_rejoins_often_finds_a_place_in_a_full_swarm(village: Village) -> None:
    members = [await village.member() for _ in range(10)]
    for member in members:
        await enter(member, members[0])
        await anyio.sleep(0.5)
    await anyio.sleep(10)
    b = members[-1]
    for turn in range(10):
        await b.topics.leave(TOPIC)
        await anyio.sleep(0.75)
        await enter(b, members[0])
        assert await until(b.neighbors) < 2 * AT_ONCE_S, turn
        await anyio.sleep(0.75)


@both_kinds
@pytest.mark.parametrize("dialler", [0, 1])
async def test_a_member_that_restarts_just_after_we_dialled_it_is_not_taken_for_a_crossing_dial(
    village: Village, keys: TopicKeys | None, dialler: int
) -> None:
    members = [await village.member() for _ in range(2)]
    a, b = members[dialler], members[1 - dialler]
    await enter(b, keys=keys)
    await enter(a, b, keys=keys)
    await meeting_s(a, b, keys)
    a.peers.connection(b.id).heard_at = anyio.current_time()  # A simulated connection does not track this.
    b = await restarted(village, b)
    assert await meeting_s(a, b, keys) < DOUBT_S + AT_ONCE_S
    a.publish(b"welcome back", topic_id=id_of(keys))
    await until(lambda: b.received == [b"welcome back"], AT_ONCE_S)
