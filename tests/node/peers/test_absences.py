"""Whoever comes back calls, and whoever waits is quiet. All times are virtual."""

from itertools import pairwise

import anyio
import pytest

from kukuri_sidecar.errors import DialTimeout, Refused
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.peers.absences import MAX_SILENT_ADDRESSES, NUDGE_FOR_S
from kukuri_sidecar.node.peers.dial_backoff import MAX_TRIED, QUICK_DIALS, REFUSED_PAUSE_S, DialBackoff
from kukuri_sidecar.node.peers.nudges import ANSWERS_PER_S, MAX_NUDGED, NEWS_BURST, PAUSE_MAX_S, Nudges
from kukuri_sidecar.node.service import NetworkChange
from kukuri_sidecar.proto.demux import NUDGE_ANSWER_BYTES, NUDGE_BYTES, Kind, classify
from kukuri_sidecar.wire.addr import HostPort, PeerHint, SocketAddr
from kukuri_sidecar.wire.ids import TopicId
from node.peers.test_search import Finder
from sim.nodes import TOPIC, simulated_world, until

pytestmark = pytest.mark.anyio

QUIET_S = 120.0  # By now the quick dials are over.
NUDGE, ANSWER = b"@" * NUDGE_BYTES, b"@" * NUDGE_ANSWER_BYTES
STRANGER = SocketAddr("192.0.2.1", 9)
at_the_bound = pytest.mark.parametrize("over", [-1, 0, 1])


@pytest.fixture
async def world(rng):
    async with simulated_world(rng) as world:
        yield world


async def parted(world, rooms=1, **config):
    """Return two friends whose path was cut a while ago."""
    a, b = await world.node(**config), await world.node(**config)
    for topic_id in [TOPIC, *(TopicId(number.to_bytes(32)) for number in range(1, rooms))]:
        await b.join(topic_id=topic_id)
        await a.join(b.hint, topic_id=topic_id)
    await until(lambda: len(a.topics.topics_of(b.id)) == rooms)
    world.net.partition([a.endpoint], [b.endpoint])
    a.endpoint.dials.clear()
    await anyio.sleep(QUIET_S)
    return a, b


def gaps(entries):
    return [later[-1] - one[-1] for one, later in pairwise(entries)]


@pytest.mark.long
@pytest.mark.parametrize("rooms", [1, 10])
async def test_an_absent_friend_gets_four_dials_and_then_rare_ones_however_many_rooms_miss_him(world, rooms):
    a, b = await parted(world, rooms)
    assert len(a.endpoint.dials) == QUICK_DIALS
    a.finder = finder = Finder()
    for _ in range(32):
        a.topics.met(TOPIC, b.id)  # as after reading an old roster
        await anyio.sleep(60)
    later = gaps(a.endpoint.dials)[QUICK_DIALS - 1 :]
    assert later
    assert all(900 <= gap <= 1_820 for gap in later)
    assert len(finder.asked) == len(later)


async def test_the_longest_pause_that_the_host_has_set_holds(world):
    a, _ = await parted(world, connect={"backoff_max_ms": 4_000, "timeout_ms": 1_000})
    assert len(a.endpoint.dials) > 2 * QUICK_DIALS


@pytest.mark.long
async def test_a_healed_path_is_noticed_by_the_next_nudge(world):
    a, b = await parted(world, rooms=3)
    sent = a.endpoint.datagrams
    assert {(classify(data, ()), to) for data, to, _ in sent} == {(Kind.NUDGE, b.endpoint.address)}
    assert len({data for data, _, _ in sent}) == len(sent), "nothing links two nudges"
    assert all(20 <= gap <= 25 for gap in gaps(sent))
    world.net.heal()
    await until(lambda: len(a.topics.topics_of(b.id)) == 3, PAUSE_MAX_S + 2)
    assert len(a.peers.absences.nudges) == len(b.peers.absences.nudges) == 0


@pytest.mark.parametrize("news", ["MOVED", "RELAY_RETURNED", "UDP_RETURNED", "address", "nudge", "host"])
async def test_news_ends_the_wait(world, news):
    a, b = await parted(world)
    a.endpoint.dials.clear()
    if news == "address":
        a.peers.learn(PeerHint(b.id, (HostPort(*STRANGER),)), "dht")
    elif news == "nudge":
        a.endpoint.nudged([(NUDGE, b.endpoint.address)])
    elif news == "host":
        await a.join(b.hint)
    else:
        a.peers.network_changed(NetworkChange[news])
        a.topics.network_changed(NetworkChange[news])
    await until(lambda: a.endpoint.dials, 5.1 if news == "host" else 0.1)


@pytest.mark.parametrize("has_said_goodbye", [False, True])
async def test_only_a_friend_who_fell_silent_is_nudged_at_his_relay(world, has_said_goodbye):
    a, b, url = await world.node(), await world.node(), "https://relay.example.org/"
    await b.join()
    await a.join(PeerHint(b.id, b.hint.hosts, (url,)))
    await until(a.neighbors)
    a.endpoint.relays[url] = STRANGER
    if has_said_goodbye:
        a.peers.connection(b.id).close()
    world.net.kill(b.endpoint)
    await anyio.sleep(QUIET_S)
    assert (STRANGER in [to for _, to, _ in a.endpoint.datagrams]) != has_said_goodbye


@pytest.mark.long
async def test_old_addresses_that_take_turns_are_no_news(world):
    a, b = await parted(world)
    for turn in range(4):
        a.endpoint.dials.clear()
        a.peers.learn(PeerHint(b.id, (HostPort("192.0.2.1", 1 + turn % 2),)), "gossip")
        await anyio.sleep(QUIET_S)
        assert bool(a.endpoint.dials) == (turn < 2)


async def test_a_nudge_during_a_dial_is_not_lost(world):
    a, b = await parted(world)
    a.endpoint.dials.clear()
    for _ in range(2):
        a.endpoint.nudged([(ANSWER, b.endpoint.address)])
        await anyio.sleep(6)
    assert len(a.endpoint.dials) == 2


@at_the_bound
async def test_forged_nudges_cause_few_dials(world, over):
    a, b = await parted(world)
    a.endpoint.dials.clear()
    for _ in range(NEWS_BURST + over):
        a.endpoint.nudged([(ANSWER, b.endpoint.address), (ANSWER, STRANGER)])
        await anyio.sleep(15)
    assert len(a.endpoint.dials) == NEWS_BURST + min(over, 0)


async def test_a_peer_that_answers_but_is_too_busy_for_a_handshake_is_dialled_with_growing_pauses(world):
    a, b = await world.node(), await world.node()
    heard = []
    nudges = Nudges(a.context, lambda _: None, lambda *_: heard.append(anyio.current_time()))
    nudges.start(b.endpoint.address, b.id, NUDGE_FOR_S)
    for _ in range(300):
        nudges.received([(ANSWER, b.endpoint.address)])
        await anyio.sleep(10.001)
    assert [round(later - at, -1) for at, later in pairwise(heard)] == [
        10,
        10,
        30,
        60,
        120,
        240,
        480,
        900,
        900,
    ]
    await anyio.sleep(3_600)
    heard.clear()
    nudges.received([(ANSWER, b.endpoint.address)] * (NEWS_BURST + 1))
    assert len(heard) == NEWS_BURST


@at_the_bound
async def test_answers_are_shorter_and_few_and_get_no_answer(world, over):
    a = await world.node()
    a.endpoint.nudged([(ANSWER, STRANGER), (NUDGE, STRANGER)] * (ANSWERS_PER_S + over))
    assert [len(data) for data, _, _ in a.endpoint.datagrams] == [21] * (ANSWERS_PER_S + min(over, 0))


@pytest.mark.parametrize("config", [{"offline": True}, {"relay": {"mode": "only"}}])
async def test_nothing_is_sent_offline_or_in_relay_mode_only(world, config):
    a, b = await parted(world)
    a.context.config = resolve({"host": config}).config
    a.endpoint.datagrams.clear()
    a.endpoint.nudged([(NUDGE, b.endpoint.address)])
    await anyio.sleep(2 * PAUSE_MAX_S)
    assert a.endpoint.datagrams == []


@pytest.mark.parametrize("reason", ["left", "forgotten", "too long ago"])
async def test_nudging_ends(world, reason):
    a, b = await parted(world)
    if reason == "left":
        await a.topics.leave(TOPIC)
    elif reason == "forgotten":
        await a.peers.disconnect(b.id, forget=True)
    else:
        a.clock_skew_ms = round(1000 * NUDGE_FOR_S)
        a.peers.absences.wait_for(b.id, DialTimeout("silent", tried=[]))
    a.endpoint.datagrams.clear()
    await anyio.sleep(2 * PAUSE_MAX_S)
    assert a.endpoint.datagrams == []


@at_the_bound
async def test_announced_addresses_never_displace_a_friend(world, over):
    a, b = await parted(world)
    for port in range(1, MAX_NUDGED + over):
        a.peers.absences.unanswered(SocketAddr("192.0.2.1", port))
    a.endpoint.datagrams.clear()
    await anyio.sleep(PAUSE_MAX_S)
    nudged = {to for _, to, _ in a.endpoint.datagrams}
    assert len(nudged) == MAX_NUDGED + min(over, 0)
    assert b.endpoint.address in nudged


async def test_a_friends_announced_address_shares_his_backoff_until_the_next_join(world):
    joined_at = anyio.current_time()
    a, b = await parted(world)
    assert not a.peers.absences.claim_dial(b.endpoint.address, joined_at)
    assert a.peers.absences.claim_dial(b.endpoint.address, anyio.current_time())


@pytest.mark.long
async def test_a_named_peer_who_never_heard_of_us_is_found_when_it_starts(world):
    a, b = await world.node(), await world.node()
    b.endpoint.is_up = False
    await b.join()
    await a.join(b.hint)
    await anyio.sleep(600)
    b.endpoint.is_up = True
    await until(a.neighbors, PAUSE_MAX_S + 2)


async def test_a_peer_that_refuses_us_is_not_away(world):
    a, b = await world.node(), await world.node()
    b.endpoint.accept = lambda _: None
    await a.join(b.hint)
    await anyio.sleep(300)
    assert isinstance(a.peers.last_error(b.id), Refused)
    assert a.peers.retry_at(b.id) <= anyio.current_time() + REFUSED_PAUSE_S
    assert a.endpoint.datagrams == []


@at_the_bound
async def test_so_many_silent_places_are_remembered(world, over):
    a, backoff = await world.node(), DialBackoff()
    for port in range(MAX_SILENT_ADDRESSES + over):
        a.peers.absences.unanswered(SocketAddr("192.0.2.1", 1 + port))
    assert a.peers.fill()["silent_addresses"][0] == MAX_SILENT_ADDRESSES + min(over, 0)
    backoff.note_tried(range(MAX_TRIED + over))
    assert backoff.has_tried([0]) == (over <= 0)


async def test_the_answer_of_each_nudged_host_name_is_heard(world, monkeypatch):
    async def resolve_host(name):
        return [SocketAddr(STRANGER.host, name.port)]

    monkeypatch.setattr("kukuri_sidecar.node.peers.nudges.resolve_host", resolve_host)
    node, sent, heard = await world.node(), [], []
    nudges = Nudges(node.context, sent.extend, lambda _, peer: heard.append(peer))
    async with anyio.create_task_group() as nudges.tasks:
        nudges.start(HostPort("ada.example", 1), b"ada", QUIET_S)
        nudges.start(HostPort("ben.example", 2), b"ben", QUIET_S)
        await anyio.sleep(PAUSE_MAX_S + 1)
    nudges.received([(ANSWER, address) for _, address in sent])
    assert sorted(heard) == [b"ada", b"ben"]


@pytest.mark.parametrize("is_silent", [False, True])
async def test_only_a_silent_announced_address_is_paused_and_nudged(world, monkeypatch, is_silent):
    async def refuse(*_, **__):
        raise Refused("full", code=2, reason="")

    a, began = await world.node(), anyio.current_time()
    if not is_silent:
        monkeypatch.setattr(a.endpoint, "dial", refuse)
    with pytest.raises(DialTimeout if is_silent else Refused):
        await a.peers.meet(STRANGER)
    assert a.peers.absences.claim_dial(STRANGER, began) != is_silent
    await anyio.sleep(QUIET_S)
    assert bool(a.endpoint.datagrams) == is_silent
