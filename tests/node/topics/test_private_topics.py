"""Modified programs try to read or write in a private topic; all nodes run the production code."""

import anyio
import pytest

from kukuri_sidecar.events import TopicInvalidEvent
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.gossip.events import Broadcast
from kukuri_sidecar.wire.envelope import FLAG_SEALED, parse_envelope, seal
from kukuri_sidecar.wire.gossip_messages import Gossip, Join, encode
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import HistoryRequest, encode_history, position_at, position_of
from kukuri_sidecar.wire.private_topic import TopicKeys
from kukuri_sidecar.wire.topic_tags import LISTED_TOPICS, PADDED_TO, TAGS_STREAM, encode_tags, lists
from sim.keepers import simulated_village
from sim.nodes import until
from sim.quic_net import SimConnection

pytestmark = pytest.mark.anyio

KEYS = TopicKeys(b"k" * 32)
KEEPER = TopicKeys(KEYS.keeper_secret)
OTHER = TopicKeys(b"o" * 32)
ID = KEYS.topic_id
SAID = b"for members only"
NONCE = bytes(24)


@pytest.fixture
async def village(rng):
    async with simulated_village(rng) as village:
        yield village


@pytest.fixture
def wire(monkeypatch):
    """Record all stream data, by its (sender, receiver), each piece with the first piece of its stream."""
    sent, openings, send = {}, {}, SimConnection.send

    def recorded(connection, stream_id, data, *, end=False):
        opening = openings.setdefault((connection, stream_id), data)
        sent.setdefault((connection.owner.endpoint_id, connection.peer), []).append((opening, data))
        send(connection, stream_id, data, end=end)

    monkeypatch.setattr(SimConnection, "send", recorded)
    return sent


async def enter(member, keys, *others, topic_id=ID):
    hints = tuple(other.hint for other in others)
    await member.topics.join(JoinRequest(topic_id, None, hints, Mode.SIGNED, None, keys=keys, history={}))


def neighbours(member):
    return set(member.topics.swarm.neighbors(ID))


async def pair(village, keys=KEYS):
    a, b = await village.member(), await village.member()
    await enter(a, KEYS)
    await enter(b, keys, a)
    await until(lambda: neighbours(a) and neighbours(b))
    a.publish(SAID, topic_id=ID)
    await until(lambda: len(b.rows(ID)) == 1)
    return a, b


async def link(node, other):
    await node.peers.connect(other.hint, 1)
    await anyio.sleep(0.1)
    return node.peers.links.get(other.id)


def envelope(author, payload, *, topic_id=ID, flags=FLAG_SEALED):
    return seal(author.secret, topic_id, payload, ts_ms=author.wall_ms(), session=7, seq=1, flags=flags)


async def intrude(outsider, member, proof=b""):
    """Send a proof, a Join, a message with a stolen certificate and a request for all history."""
    ours = await link(outsider, member)
    content = envelope(outsider, KEYS.seal(outsider.id, b"planted", NONCE))
    for body in (proof, encode(Join(None)), encode(Gossip(message_id(content), content, 0))):
        ours.write(ID, body)
    everything = HistoryRequest(ID, 1, position_at(0), member.wall_ms(), 1000, 1 << 20, 4096, ())
    outsider.history.sender.send(member.id, encode_history(everything))
    await anyio.sleep(10)


def topic_frames(wire, sender, receiver):
    return [data for opening, data in wire.get((sender.id, receiver.id), ()) if TAGS_STREAM not in opening]


@pytest.mark.parametrize(
    "proof",
    ["none", "another key", "replayed", "passed through", "reflected", "of an earlier connection", "valid"],
)
async def test_an_outsider_that_knows_the_id_gets_no_byte_without_a_proof_of_this_connection(
    village, wire, proof
):
    a, b = await pair(village)
    outsider = await village.member()
    earlier = (await link(outsider, a)).connection.binding
    await outsider.peers.disconnect(a.id, forget=False)
    await anyio.sleep(1)
    to_a, to_b = [(await link(outsider, one)).connection.binding for one in (a, b)]
    proofs = {
        "none": (KEYS, b"", outsider.id),
        "another key": (OTHER, to_a, outsider.id),
        "replayed": (KEYS, a.peers.connection(b.id).binding, b.id),
        "passed through": (KEYS, to_b, b.id),
        "reflected": (KEYS, to_a, a.id),
        "of an earlier connection": (KEYS, earlier, outsider.id),
        "valid": (KEYS, to_a, outsider.id),
    }
    keys, binding, prover = proofs[proof]
    await intrude(outsider, a, keys.proof(binding, prover, is_answer=False) if binding else b"")
    is_in = proof == "valid"
    assert (outsider.id in neighbours(a), bool(topic_frames(wire, a, outsider))) == (is_in, is_in)
    assert a.received == [b"planted"] * is_in
    assert not any(isinstance(event, TopicInvalidEvent) for event in a.events)


async def test_a_lonely_member_does_not_show_itself_to_one_who_knows_the_id(village, wire):
    member, outsider = await village.member(), await village.member()
    await enter(member, KEYS)
    await intrude(outsider, member)
    await enter(outsider, None)
    await anyio.sleep(10)
    assert topic_frames(wire, member, outsider) == []


async def test_a_member_that_dials_an_outsider_sends_it_only_proofs(village, wire):
    member, outsider = await village.member(), await village.member()
    await enter(outsider, None)
    await enter(member, KEYS, outsider)
    member.publish(SAID, topic_id=ID, queue=True)
    await anyio.sleep(60)
    frames = topic_frames(wire, member, outsider)
    assert frames
    assert {len(data.removeprefix(b"\0\0\0\x20" + ID)) for data in frames} <= {0, 4 + 6 + 1 + 32}
    assert (neighbours(member), neighbours(outsider)) == (set(), set())


def forgeries(keeper, author):
    stored = keeper.rows(ID)[0].content
    stolen = parse_envelope(stored).payload
    return {
        "unsigned": b"planted",
        "plain": envelope(keeper, b"planted", flags=0),
        "a member's payload under its own name": envelope(keeper, stolen),
        "its own key": envelope(keeper, OTHER.seal(keeper.id, b"planted", NONCE)),
        "moved from another topic": envelope(
            author, OTHER.seal(author.id, b"moved", NONCE), topic_id=OTHER.topic_id
        ),
        "a member's message of a public topic with this id": envelope(author, b"moved" * 30, flags=0),
        "altered": stored[:-70] + b"x" + stored[-69:],
    }


@pytest.mark.parametrize("way", ["live", "history"])
@pytest.mark.parametrize("number", range(7))
async def test_a_keeper_plants_nothing(village, number, way):
    a, keeper = await pair(village, KEEPER)
    content = list(forgeries(keeper, a).values())[number]
    reader = await village.member()
    village.net.apart.add(frozenset((reader.id, a.id)))
    if way == "history":
        parsed = parse_envelope(content)
        position = position_of(parsed) if parsed else position_at(keeper.wall_ms())
        keeper.history.of(ID).store.add(0, position, content, 0)
    await enter(reader, KEYS, keeper)
    await until(lambda: neighbours(reader))
    if way == "live":
        keeper.topics.swarm.handle(Broadcast(ID, content, message_id(content)))
    await anyio.sleep(10)
    assert set(reader.received) <= {SAID}
    assert content not in [row.content for row in reader.rows(ID)]
    if way == "live":
        assert (reader.received, reader.topics.find(ID).traffic.invalid) == ([SAID], 1)


async def test_a_members_unreadable_message_holds_up_nothing_and_bans_nobody(village):
    a, b = await pair(village)
    a.topics.find(ID).access._keys = broken = TopicKeys(KEYS.secret)
    broken._read = bytes(32)
    a.publish(b"unreadable", topic_id=ID)
    a.topics.find(ID).access._keys = KEYS
    a.publish(b"next", topic_id=ID)
    await until(lambda: b.received == [SAID, b"next"], 1)
    late = await village.member()
    await enter(late, KEYS, b)
    await until(lambda: sorted(late.received) == [SAID, b"next"])
    assert [event.reason for event in b.events if isinstance(event, TopicInvalidEvent)] == ["malformed"]


@pytest.mark.parametrize("who", [0, 1])
async def test_a_member_that_leaves_and_comes_back_on_the_same_connection_is_let_in(village, who):
    members = a, b = await pair(village)
    await b.peers.connect(a.hint, 1)
    connection = a.peers.connection(b.id)
    await members[who].topics.leave(ID, forget=True)
    await anyio.sleep(1)
    await enter(members[who], KEYS)
    await until(lambda: neighbours(a) and neighbours(b), 1)
    assert not connection.is_closed


async def test_a_connected_stranger_is_told_no_topic_id(village, wire):
    member, stranger = await village.member(), await village.member()
    ids = [type(ID)(bytes([number]) * 32) for number in (1, 2)]
    await enter(member, None, topic_id=ids[0])
    await link(stranger, member)
    await enter(member, None, topic_id=ids[1])
    await enter(member, KEYS)
    await anyio.sleep(120)
    sent = [data for _, data in wire[member.id, stranger.id]]
    assert not any(topic_id in b"".join(sent) for topic_id in (*ids, ID))
    assert len(sent[0]) - 36 == len(sent[1]), "one topic looks like three"


@pytest.mark.parametrize(
    "count", [1, PADDED_TO, PADDED_TO + 1, LISTED_TOPICS - 1, LISTED_TOPICS, LISTED_TOPICS + 1]
)
def test_a_list_of_tags_names_the_newest_topics_to_one_receiver(rng, count):
    topics = [(type(ID)(number.to_bytes(32)), None) for number in range(count)]
    sender, receiver, third = (bytes([number]) * 32 for number in range(3))
    body = encode_tags(topics, sender, receiver, rng.randbytes)
    assert len(body) < 4096
    assert [one for one in topics if lists(body, one, sender, receiver)] == topics[-LISTED_TOPICS:]
    assert not lists(body, (topics[-1][0], b"secret"), sender, receiver)
    assert not lists(body, topics[-1], third, receiver)
    assert not lists(body, topics[-1], receiver, sender)
