"""Direct messages between simulated nodes, on the virtual clock."""

from collections.abc import AsyncIterator, Callable
from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import MessageTooLarge
from kukuri_sidecar.events import PeerMessageEvent
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.direct.direct import DirectMessages
from kukuri_sidecar.node.direct.pending import PendingMessage
from kukuri_sidecar.node.peers.link import CLOSE_GOODBYE
from kukuri_sidecar.node.peers.opinions import Opinion
from sim.nodes import TOPIC, Node, simulated_world, until

pytestmark = pytest.mark.anyio


class Application:
    """The host of one of two nodes. Writing an event to it takes ``write_s``."""

    def __init__(self, node: Node, other: Node) -> None:
        self.node, self.other = node, other.id
        self.read: list[bytes] = []
        self.write_s, self.is_listening = 0.001, True
        node.peers.learn(other.hint, "ticket")
        self.start()

    def start(self) -> None:
        self.direct = DirectMessages(self.node.context, self.node.peers, lambda _: {})
        self.node.context.host.hand_over = self.hand_over

    def hand_over(self, event: PeerMessageEvent, done: Callable[[bool], None]) -> bool:
        if self.is_listening:
            self.read.append(event.payload_b64)
            self.node.timer_queue.set(done, anyio.current_time() + self.write_s, lambda _: done(True))
        return self.is_listening

    def configure(self, **values: object) -> None:
        for part in (self.node.context, self.node.peers, self.node.topics, self.direct):
            part.configure(resolve({"host": values}).config)

    def send(self, payload: bytes = b"x", timeout_s: float = 60, **ids: str) -> PendingMessage:
        return self.direct.messenger.send(self.other, payload, timeout_s, **ids)

    def cut(self) -> None:
        if connection := self.node.peers.connection(self.other):
            connection.close(0, CLOSE_GOODBYE)


Pair = tuple[Application, Application]


@pytest.fixture
async def pair(rng: Random) -> AsyncIterator[Pair]:
    async with simulated_world(rng) as world, anyio.create_task_group() as tasks:
        one, two = await world.node(), await world.node()
        hosts = Application(one, two), Application(two, one)
        for host in hosts:
            await tasks.start(host.direct.run)
        yield hosts
        tasks.cancel_scope.cancel()


async def outcome(message: PendingMessage) -> str:
    await message.done.wait()
    if error := message.error:
        return f"{error.kind} {error.details.get('reason', '')}".strip()
    return "duplicate" if message.is_duplicate else "ok"


async def test_crossing_dials_and_lost_connections_neither_repeat_nor_reorder(
    pair: Pair, rng: Random
) -> None:
    said, outcomes = [b"%d" % number for number in range(600)], set()
    for start in range(0, len(said), 20):
        messages = [host.send(payload) for payload in said[start : start + 20] for host in pair]
        await anyio.sleep(rng.uniform(0, 0.05))
        rng.choice(pair).cut()
        outcomes |= {await outcome(message) for message in messages}
    assert outcomes == {"ok", "duplicate"}
    assert [host.read for host in pair] == [said, said]


async def test_leaving_the_last_shared_topic_keeps_the_connection(pair: Pair) -> None:
    a, b = pair
    await b.node.join()
    await a.node.join(b.node.hint)
    await until(lambda: a.node.neighbors() == 1)
    b.write_s = 1
    first = a.send(b"1")
    await until(lambda: b.read)
    await a.node.topics.leave(TOPIC, forget=True)
    assert await outcome(a.send(b"2")) == "ok"
    assert (await outcome(first), b.read) == ("ok", [b"1", b"2"])


@pytest.mark.parametrize("cause", ["timeout", "peer_forgot", "dial_timeout", "cancelled"])
async def test_a_sent_message_without_a_receipt_has_an_unknown_outcome(pair: Pair, cause: str) -> None:
    a, b = pair
    b.write_s = 100
    message = a.send()
    await until(lambda: b.read)
    if cause == "peer_forgot":
        b.start()
        b.cut()
    elif cause == "dial_timeout":
        b.node.net.kill(b.node.endpoint)
    elif cause == "cancelled":
        await a.node.peers.disconnect(a.other, forget=False)
    assert (await outcome(message), b.read) == (f"outcome_unknown {cause}", [b"x"])


async def test_a_message_that_expires_unsent_never_arrives(pair: Pair) -> None:
    a, b = pair
    assert await outcome(a.send(b"late", 0.001)) == "not_delivered timeout"
    assert (await outcome(a.send()), b.read) == ("ok", [b"x"])
    a.cut()
    await until(lambda: not a.direct.messenger.senders and b.direct.fill()["direct_past_senders"][0] == 1)


async def test_ids_keep_order_and_reveal_repeats(pair: Pair) -> None:
    a, b = pair
    b.is_listening = False
    assert await outcome(a.send(b"1", message_id="1")) == "not_delivered not_listening"
    b.is_listening = True
    assert await outcome(a.send(b"2", after="1")) == "not_delivered out_of_order"
    messages = [a.send(b"1", message_id="1"), a.send(b"1", message_id="1"), a.send(b"2", after="1")]
    assert [await outcome(message) for message in messages] == ["ok", "duplicate", "ok"]
    assert (await outcome(a.send(b"3", message_id="1"))).startswith("invalid_params")
    assert b.read == [b"1", b"2"]


async def test_blocking_discards_the_waiting_messages(pair: Pair) -> None:
    a, b = pair
    b.write_s = 1
    a.send(b"1")
    a.send(b"2")
    await until(lambda: b.direct.fill()["direct_messages"][0] == 2)
    b.node.peers.judge(b.other, Opinion(blocked=True))
    await until(lambda: b.direct.fill()["direct_messages"][0] == 0)
    assert b.read == [b"1"]


async def test_the_size_limits_of_both_sides_apply(pair: Pair) -> None:
    a, b = pair
    assert [await outcome(a.send(bytes(size))) for size in (0, 4056, 4057)] == ["ok"] * 3
    with pytest.raises(MessageTooLarge):
        a.send(bytes(4058))
    a.configure(gossip={"max_message_bytes": 8192})
    assert await outcome(message := a.send(bytes(4058))) == "message_too_large"
    assert message.error.details == {"size": 4058, "limit": 4057}
    b.configure(gossip={"max_message_bytes": 8192})
    assert await outcome(a.send(bytes(4058))) == "ok"


@pytest.mark.parametrize(
    ("side", "config", "expected_s"),
    [
        (0, {"limits": {"publish_per_s": 2}}, 13),
        (0, {"bandwidth": {"up_bytes_per_s": 10_000}}, 12),
        (1, {"limits": {"messages_per_s_per_peer": 2}}, 10),
    ],
)
async def test_rate_limits_delay_and_lose_nothing(
    pair: Pair, side: int, config: dict, expected_s: int
) -> None:
    pair[side].configure(**config)
    said, start = [bytes([number]) * 4000 for number in range(30)], anyio.current_time()
    messages = [pair[0].send(payload) for payload in said]
    assert {await outcome(message) for message in messages} == {"ok"}
    assert anyio.current_time() - start == pytest.approx(expected_s, abs=1)
    assert pair[1].read == said
