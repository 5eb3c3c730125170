"""Requests and messages to one member between simulated nodes, on the virtual clock."""

from collections.abc import AsyncIterator
from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import LimitReached, MessageTooLarge, ModeMismatch, PeerBlocked, UnknownTopic
from kukuri_sidecar.events import Event, TopicRequestEndedEvent
from kukuri_sidecar.node.peers.link import CLOSE_GOODBYE
from kukuri_sidecar.node.peers.opinions import Opinion
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.rooms.requests import calls, limits, post, served
from kukuri_sidecar.rooms.requests.calls import MemberCall
from kukuri_sidecar.rooms.requests.desk import Handlers
from kukuri_sidecar.rooms.requests.requests import Requests
from kukuri_sidecar.rooms.signals.service import Signals
from kukuri_sidecar.wire.direct import DirectStatus
from kukuri_sidecar.wire.private_topic import TopicKeys
from kukuri_sidecar.wire.requests import MemberNote, NoteKind, encode_note, member_tag
from sim.nodes import TOPIC, Node, World, simulated_world, until
from sim.quic_net import SimConnection

pytestmark = pytest.mark.anyio

KEYS = TopicKeys(b"k" * 32)
KEEPER = TopicKeys(KEYS.keeper_secret)
ID = KEYS.topic_id
SECRET = b"for one member only"
TAKES = Handlers(frozenset({"echo", "wait"}), messages=True)


class Host:
    """A node's application. It answers `echo` and messages soon, and leaves `wait` to the test."""

    def __init__(self, node: Node) -> None:
        self.node, self.id = node, node.id
        self.got: list[Event] = []
        self.requests = Requests(node.context, node.peers, node.topics, Signals(node.context, node.peers))
        self.requests.context.host.ask = self._hear

    def _hear(self, event: Event) -> bool:
        self.got.append(event)
        if getattr(event, "name", "") != "wait":
            self.node.timer_queue.set(object(), anyio.current_time(), lambda _: self.respond(event))
        return True

    def respond(self, event: Event, payload: bytes | None = None, error=None, *, declined=False) -> bool:
        payload = event.payload_b64 if payload is None else payload
        return self.requests.exchange.served.respond(event.request_id, payload, error, is_declined=declined)

    async def join(self, *others: "Host", keys=KEYS, topic_id=ID, size=1 << 18, takes=TAKES) -> None:
        hints = tuple(other.node.hint for other in others)
        await self.node.topics.join(JoinRequest(topic_id, None, hints, Mode.SIGNED, size, keys=keys))
        if takes and keys is not KEEPER:
            self.requests.handle(topic_id, "", takes)

    def call(self, other: "Host", name="echo", payload=SECRET, timeout_s=60.0, topic_id=ID) -> MemberCall:
        desk = self.requests.desk(topic_id)
        return self.requests.exchange.calls.start(desk, other.id, name, payload, timeout_s)

    def cut(self, other: "Host") -> None:
        if connection := self.node.peers.connection(other.id):
            connection.close(0, CLOSE_GOODBYE)

    @property
    def ended(self) -> list[str]:
        return [event.reason for event in self.node.events if isinstance(event, TopicRequestEndedEvent)]

    @property
    def is_idle(self) -> bool:
        return not any(used for name, (used, _) in self.requests.fill().items() if name != "handler_owners")


class Hosts:
    def __init__(self, world: World, tasks: anyio.abc.TaskGroup) -> None:
        self.world, self._tasks = world, tasks

    async def new(self) -> Host:
        host = Host(await self.world.node())
        await self._tasks.start(host.requests.run)
        return host

    async def again(self, dead: Host) -> Host:
        host = Host(node := Node(self.world.net, dead.node.secret, Random(dead.node.rng.random())))
        for service in (node.timer_queue, node.peers, node.topics, host.requests):
            await self._tasks.start(service.run)
        return host

    async def room(self, count: int = 2, **options: object) -> list[Host]:
        members = [await self.new() for _ in range(count)]
        for member in members:
            await member.join(members[0], **options)
        await anyio.sleep(served.EARLY_S)
        return members


@pytest.fixture
async def hosts(rng: Random) -> AsyncIterator[Hosts]:
    async with simulated_world(rng) as world, anyio.create_task_group() as tasks:
        yield Hosts(world, tasks)
        tasks.cancel_scope.cancel()


@pytest.fixture
def wire(monkeypatch):
    """Record all stream data, by its receiver."""
    sent, send = {}, SimConnection.send

    def recorded(connection, stream_id, data, *, end=False):
        sent.setdefault(connection.peer, bytearray()).extend(data)
        send(connection, stream_id, data, end=end)

    monkeypatch.setattr(SimConnection, "send", recorded)
    return sent


async def outcome(call: MemberCall) -> bytes | str:
    await call.done.wait()
    if error := call.error:
        return f"{error.kind} {error.details.get('reason', '')}".strip()
    return call.answer


@pytest.mark.parametrize("room", [{}, {"keys": None}], ids=["private", "public"])
async def test_payloads_are_as_large_as_the_topics_both_ways_and_to_oneself(hosts, room) -> None:
    a, b = await hosts.room(**room)
    most = a.requests.desk(ID).topic.max_payload_bytes
    for asker, asked in ((a, b), (b, a), (a, a)):
        for size in (most, most - 1, 0):
            assert await outcome(asker.call(asked, payload=bytes(size))) == bytes(size)
        assert (await outcome(asker.call(asked, "")), asked.got[-1].endpoint_id) == (SECRET, asker.id.hex())
        with pytest.raises(MessageTooLarge):
            asker.call(asked, payload=bytes(most + 1))
    call = a.call(b, "wait")
    await until(lambda: getattr(b.got[-1], "name", "") == "wait")
    with pytest.raises(MessageTooLarge):
        b.respond(b.got[-1], bytes(most + 1))
    assert b.respond(b.got[-1], error="é" * 257)
    assert await outcome(call) == "handler_failed " + "é" * 256
    await until(lambda: a.is_idle and b.is_idle, 1)
    assert a.node.messages == b.node.messages == []


async def test_the_smaller_size_of_the_two_counts(hosts) -> None:
    a, b = await hosts.new(), await hosts.new()
    await a.join()
    await b.join(a, size=512)
    most = b.requests.desk(ID).topic.max_payload_bytes
    assert await outcome(b.call(a, payload=bytes(most))) == bytes(most)
    assert await outcome(call := a.call(b, payload=bytes(most + 1))) == "message_too_large"
    assert call.error.details == {"limit": most, "size": most + 1}
    call = b.call(a, "wait")
    await until(lambda: len(a.got) == 2)
    with pytest.raises(MessageTooLarge):
        a.respond(a.got[1], bytes(most + 1))
    a.respond(a.got[1], error="𝄞" * 256)
    assert await outcome(call) == "handler_failed " + "𝄞" * 256


@pytest.mark.long
async def test_a_member_that_is_no_neighbour_is_dialled_and_let_go(hosts, wire) -> None:
    members = await hosts.room(12)
    await anyio.sleep(70)
    a, b = next(
        (a, b)
        for a in members
        for b in members
        if b.id in a.node.topics.swarm.passive_view(ID) and not a.node.peers.connection(b.id)
    )
    call = a.call(b, "wait", timeout_s=200)
    await anyio.sleep(40)  # longer than an unused connection lives
    assert b.respond(*b.got)
    assert await outcome(call) == SECRET
    assert b.id not in a.node.topics.swarm.neighbors(ID)
    assert {member for member, data in wire.items() if SECRET in data} == {a.id, b.id}
    await until(lambda: not a.node.peers.connection(b.id))


@pytest.mark.parametrize("other", ["stranger", "keeper", "public twin", "paused"])
async def test_whoever_is_no_member_gets_no_payload_and_no_topic(hosts, wire, other) -> None:
    (a,), b = await hosts.room(1), await hosts.new()
    if other != "stranger":
        await b.join(keys={"keeper": KEEPER, "public twin": None, "paused": KEYS}[other])
    if other == "paused":
        await b.node.topics.leave(ID, forget=False)
    a.node.peers.learn(b.node.hint, "ticket")
    for name in ("echo", ""):
        assert await outcome(a.call(b, name)) == "member_absent not_in_topic"
    assert not any(word in wire[b.id] for word in (SECRET, b"echo"))
    assert other == "keeper" or ID not in wire[b.id]
    if other == "public twin":
        assert await outcome(b.call(a)) == "member_absent not_in_topic"
    else:
        with pytest.raises(ModeMismatch if other == "keeper" else UnknownTopic):
            b.call(a)
    assert a.got == b.got == []


async def test_a_false_or_borrowed_tag_is_refused_as_by_a_node_without_the_topic(hosts) -> None:
    (a, b), outside, keeper = await hosts.room(), await hosts.new(), await hosts.new()
    refusals = set()
    for target in (a, outside):
        keeper.node.peers.learn(target.node.hint, "ticket")
        for tag in (
            member_tag(ID, KEEPER, keeper.id, target.id),
            member_tag(ID, None, keeper.id, target.id),
            member_tag(ID, KEYS, b.id, target.id),
            member_tag(ID, KEYS, target.id, keeper.id),
        ):
            for size in (0, 600):
                note = MemberNote(NoteKind.REQUEST, tag, bytes(16), 4096, 1000, "echo", bytes(size))
                sent = keeper.requests.messenger.send(target.id, encode_note(note), 5)
                await sent.done.wait()
                refusals.add((size, sent.error.kind, sent.error.message))
        assert not target.requests.messenger.senders
    assert sorted(one[:2] for one in refusals) == [(0, "not_delivered"), (600, "message_too_large")]
    assert a.got == []


async def test_a_member_can_neither_answer_nor_cancel_the_call_of_another(hosts) -> None:
    a, b, c = await hosts.room(3)
    assert [await outcome(c.call(one)) for one in (a, b)] == [SECRET] * 2
    call = a.call(b, "wait")
    await until(lambda: len(b.got) == 2)
    for target, kind in ((a, NoteKind.ANSWER), (a, NoteKind.GONE), (b, NoteKind.CANCEL)):
        await c.requests.exchange.post.send(c.requests.desk(ID), target.id, kind, call.call_id).done.wait()
    assert b.respond(b.got[1], b"true")
    assert await outcome(call) == b"true"


async def test_only_its_receivers_welcome_in_its_room_releases_a_payload(hosts, wire) -> None:
    (a, b), c, other = await hosts.room(), await hosts.new(), TopicKeys(b"o" * 32)
    for one in (a, c):
        await one.join(a, keys=other, topic_id=other.topic_id)
    c.requests.deliver = lambda *_: DirectStatus.DELIVERED  # It takes knocks, although it is no member.
    await anyio.sleep(1)
    call = a.call(c, timeout_s=5)
    for one, topic_id in ((b, ID), (c, other.topic_id)):
        one.requests.exchange.post.send(one.requests.desk(topic_id), a.id, NoteKind.WELCOME, call.call_id)
    await call.done.wait()
    assert SECRET not in wire[c.id]


async def test_a_call_is_neither_answered_nor_ended_in_another_room(hosts) -> None:
    (a, b), other = await hosts.room(), TopicKeys(b"o" * 32)
    for one in (a, b):
        await one.join(a, keys=other, topic_id=other.topic_id, size=4_096)
    call, desk = a.call(b, "wait"), b.requests.desk(other.topic_id)
    await until(lambda: b.got)
    for call_id, size in ((call.call_id, 0), (bytes(16), 0), (call.call_id, 4_096)):
        sent = b.requests.exchange.post.send(desk, a.id, NoteKind.ANSWER, call_id, payload=bytes(size))
        await sent.done.wait()
        assert isinstance(sent.error, MessageTooLarge) == bool(size)
    await b.node.topics.leave(other.topic_id, forget=False)
    assert b.respond(*b.got)
    assert await outcome(call) == SECRET


async def test_a_call_that_has_waited_for_a_handler_is_dropped_if_its_peer_is_blocked(hosts) -> None:
    (a,), b = await hosts.room(1), await hosts.new()
    await b.join(a, takes=None)
    await until(lambda: a.node.peers.connection(b.id))
    a.call(b)
    await until(lambda: not b.is_idle)
    b.node.peers.judge(a.id, Opinion(blocked=True))
    b.requests.handle(ID, "", TAKES)
    assert b.got == []


async def test_a_blocked_peer_is_neither_asked_nor_answered(hosts) -> None:
    a, b = await hosts.room()
    call = a.call(b, "wait")
    await until(lambda: b.got)
    b.node.peers.judge(a.id, Opinion(blocked=True))
    assert not b.respond(*b.got)
    with pytest.raises(PeerBlocked):
        b.call(a)
    assert await outcome(call) == "member_absent gone"
    assert (await outcome(a.call(b)), len(b.got)) == ("member_absent unreachable", 1)


async def test_a_call_without_a_taker_is_refused(hosts) -> None:
    a, b = await hosts.room()
    assert await outcome(a.call(b, "other")) == await outcome(a.call(a, "other")) == "no_handler"
    b.requests.handle(ID, "window", Handlers(frozenset({"wait"}), messages=False))
    call = a.call(b, "wait")
    await until(lambda: b.got)
    assert b.got[0].owners == ["", "window"]
    assert [b.respond(*b.got, declined=True) for _ in range(3)] == [True, True, False]
    assert await outcome(call) == "no_handler"
    b.requests.handle(ID, "", Handlers(frozenset(), messages=False))
    assert await outcome(a.call(b, "")) == "not_delivered not_listening"
    b.requests.context.host.ask = lambda _event: False  # nobody has subscribed
    assert await outcome(a.call(b, "wait")) == "no_handler"


async def test_just_after_a_join_calls_wait_for_their_handlers(hosts) -> None:
    (a,), b = await hosts.room(1), await hosts.new()
    await b.join(a, takes=None)
    await until(lambda: a.node.topics.swarm.neighbors(ID))
    early = [a.call(b, "", b"1"), a.call(b, "", b"2"), a.call(b, "echo", b"3"), a.call(b, "other")]
    assert await outcome(a.call(b, "other", timeout_s=1)) == "no_handler"
    b.requests.handle(ID, "", TAKES)
    assert [await outcome(call) for call in early] == [b"1", b"2", b"3", "no_handler"]
    assert [event.payload_b64 for event in b.got] == [b"1", b"2", b"3"]


@pytest.mark.parametrize(
    ("cause", "of_request", "of_message", "told"),
    [
        ("timeout", "request_timeout", "outcome_unknown timeout", "timeout"),
        ("cancel", "cancelled", "outcome_unknown cancelled", "cancelled"),
        ("caller leaves", "cancelled", "outcome_unknown cancelled", "cancelled"),
        ("caller disconnects", "cancelled", "outcome_unknown cancelled", "timeout"),
        ("member leaves", "member_absent gone", "outcome_unknown gone", "left"),
        ("member dies", "member_absent gone", "outcome_unknown gone", "timeout"),
    ],
)
async def test_both_sides_learn_why_a_call_has_ended(hosts, cause, of_request, of_message, told) -> None:
    a, b = await hosts.room()
    b.requests.context.host.ask = lambda event: not b.got.append(event)
    made = [a.call(b, "wait"), a.call(b, "")]
    await anyio.sleep(1)
    if cause == "cancel":
        for call in made:
            a.requests.exchange.calls.cancel(call)
    elif cause.endswith("leaves"):
        await (a if cause == "caller leaves" else b).node.topics.leave(ID)
    elif cause == "caller disconnects":
        await a.node.peers.disconnect(b.id, forget=False)
    elif cause == "member dies":
        b.node.net.kill(b.node.endpoint)
    assert [await outcome(call) for call in made] == [of_request, of_message]
    await until(lambda: a.is_idle and b.is_idle, 60 if told == "timeout" else 1)
    assert b.ended == [told]
    assert [b.respond(event) for event in b.got] == [False, False]


async def test_what_ends_before_it_is_sent_never_arrives(hosts) -> None:
    a, b = await hosts.room()
    a.requests.exchange.calls.cancel(cancelled := a.call(b, ""))
    assert await outcome(cancelled) == "cancelled"
    assert await outcome(a.call(b, timeout_s=0.001)) == "member_absent unreachable"
    assert (await outcome(a.call(b, payload=b"x")), len(b.got)) == (b"x", 1)
    await b.node.topics.leave(ID)
    assert await outcome(a.call(b)) == "member_absent not_in_topic"
    b.node.net.kill(b.node.endpoint)
    assert await outcome(a.call(b)) == "member_absent unreachable"


@pytest.mark.parametrize("timeout_s", [3, 60])
async def test_a_program_without_requests_gets_nothing(hosts, wire, timeout_s) -> None:
    a, b = await hosts.room()
    del b.node.peers.links.handlers[b.requests.header]
    assert await outcome(a.call(b, timeout_s=timeout_s)) == "member_absent unsupported"
    assert SECRET not in wire[b.id]


async def test_a_member_that_has_restarted_in_a_pause_is_asked_on_its_new_connection(hosts) -> None:
    a, b = await hosts.room()
    assert await outcome(a.call(b)) == SECRET
    await anyio.sleep(1)
    b.node.net.kill(b.node.endpoint)
    call = a.call(b)
    again = await hosts.again(b)
    await again.join(a)
    assert (await outcome(call), len(b.got), len(again.got)) == (SECRET, 1, 1)


async def test_a_welcome_that_went_to_our_dead_process_is_asked_for_again(hosts) -> None:
    a, b = await hosts.room()
    send = b.requests.exchange.post.send
    b.requests.exchange.post.send = lambda *_: setattr(b.requests.exchange.post, "send", send)
    assert await outcome(a.call(b, timeout_s=5)) == SECRET


async def test_lost_connections_neither_lose_nor_repeat_nor_reorder(hosts, rng) -> None:
    a, b = await hosts.room()
    said = [b"%d" % number + bytes(1000) for number in range(200)]
    for start in range(0, len(said), 10):
        made = [
            one.call(other, payload=text) for text in said[start:][:10] for one, other in ((a, b), (b, a))
        ]
        await anyio.sleep(rng.uniform(0, 0.08))
        a.cut(b) if rng.random() < 0.5 else b.cut(a)
        assert [await outcome(call) for call in made] == [call.payload for call in made]
    assert [[event.payload_b64 for event in host.got] for host in (a, b)] == [said, said]
    await until(lambda: a.is_idle and b.is_idle, 5)


@pytest.mark.parametrize("over", [-1, 0, 1])
async def test_a_member_whose_proof_was_forgotten_proves_it_again(hosts, monkeypatch, over) -> None:
    monkeypatch.setattr(post, "MAX_KNOWN_MEMBERS", 2)
    a, *others = await hosts.room(3 + over)
    for other in others:
        assert await outcome(other.call(a)) == SECRET
    assert list(a.requests.exchange.post._frame_limits) == [other.id for other in others][-2:]
    a.node.peers.links.get(others[0].id).frame_limits.clear()
    assert await outcome(others[0].call(a, payload=bytes(2000))) == bytes(2000)
    assert len(a.got) == len(others) + 1


async def test_our_open_calls_are_bounded_and_one_member_takes_them_all(hosts, monkeypatch) -> None:
    a, b = await hosts.room()
    made = [a.call(b, payload=b"") for _ in range(limits.MAX_CALLS)]
    with pytest.raises(LimitReached):
        a.call(b, payload=b"")
    assert {await outcome(call) for call in made} == {b""}
    monkeypatch.setattr(calls, "MAX_CALL_BYTES", 10)
    made = [a.call(b, payload=bytes(9)), a.call(b, payload=bytes(1))]
    with pytest.raises(LimitReached):
        a.call(b, payload=bytes(1))
    assert [await outcome(call) for call in made] == [bytes(9), bytes(1)]


@pytest.mark.parametrize(
    "bound", ["MAX_SERVED", "MAX_SERVED_BYTES", "MAX_SERVED_PER_PEER", "MAX_SERVED_BYTES_PER_PEER"]
)
async def test_served_calls_are_bounded(hosts, monkeypatch, bound) -> None:
    monkeypatch.setattr(served, bound, 3)
    a, b, c = await hosts.room(3)
    made = [a.call(b, "wait", b"x") for _ in range(4)]
    assert (await outcome(made.pop()), len(b.got)) == ("not_delivered busy", 3)
    assert await outcome(c.call(b, payload=b"y")) == (b"y" if "PEER" in bound else "not_delivered busy")
    if "BYTES" in bound:
        with pytest.raises(LimitReached):
            b.respond(b.got[0], b"xx")
    assert all(b.respond(event) for event in b.got[:3])
    assert [await outcome(call) for call in made] == [b"x"] * 3
    assert await outcome(a.call(b, payload=b"xxx")) == b"xxx"


async def test_a_slow_host_and_a_peer_that_takes_no_replies_get_no_more(hosts, monkeypatch) -> None:
    a, b = await hosts.room()
    b.node.topics._context.host.takes_messages = lambda _topic: False
    assert await outcome(a.call(b)) == await outcome(b.call(b)) == "not_delivered busy"
    monkeypatch.setattr(post, "MAX_UNSENT_PER_PEER", 3)
    a.requests.messenger.receiver.receive = lambda _link, _message: None
    knocks = [
        a.requests.exchange.post.send(a.requests.desk(ID), b.id, NoteKind.KNOCK, bytes(16)) for _ in range(4)
    ]
    await knocks[-1].done.wait()
    assert [knock.error and knock.error.details["reason"] for knock in knocks] == [None, None, None, "busy"]


async def test_owners_are_bounded_and_end_with_the_topic(hosts) -> None:
    a = await hosts.new()
    await a.join(keys=None, topic_id=TOPIC, takes=None)
    for number in [*range(limits.MAX_OWNERS), 0]:
        a.requests.handle(TOPIC, str(number), TAKES)
    with pytest.raises(LimitReached):
        a.requests.handle(TOPIC, "more", TAKES)
    await a.node.topics.leave(TOPIC, forget=False)
    await a.join(keys=None, topic_id=TOPIC, takes=None)
    assert await outcome(a.call(a, topic_id=TOPIC)) == "no_handler"
