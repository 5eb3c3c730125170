from __future__ import annotations

from collections.abc import AsyncIterator
from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.events import Event, TopicPublishedEvent
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.envelopes import Series
from kukuri_sidecar.node.topics.publish_queue import MAX_QUEUED_MESSAGES, Queue, QueuedMessage
from kukuri_sidecar.node.topics.receipts import (
    CONFIRM_NEIGHBORS,
    MAX_OPEN_RECEIPTS,
    RECEIPT_TIMEOUT_S,
    Receipt,
    Receipts,
)
from kukuri_sidecar.proto.delivery.clocks import MAX_AGE_MS, MAX_AHEAD_MS
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId

pytestmark = pytest.mark.anyio

TOPIC, OTHER_TOPIC = TopicId(b"\1" * 32), TopicId(b"\2" * 32)


def name(number: int) -> MessageId:
    return MessageId(number.to_bytes(32, "big"))


class Clocks(dict):
    """The time that each peer's clock shows."""

    clock_ms = dict.get

    def refresh(self, peer: EndpointId) -> None:
        """Do nothing: these clocks never change."""


class PlainNeighbors:
    """Neighbours that cannot give a verdict, as Rust nodes."""

    def rtt_s(self, peer: EndpointId) -> float:
        return 0.0

    def speaks(self, peer: EndpointId) -> bool:
        return False

    def neighbors(self, topic_id: TopicId) -> tuple[EndpointId, ...]:
        return ()


def take_all(queue: Queue, now: float) -> list[QueuedMessage]:
    return list(iter(lambda: queue.take(now), None))


def send(receipt: Receipt, count: int) -> None:
    for number in range(count):
        receipt.note_sent(name(number))


def ack(receipt: Receipt) -> None:
    """Let the next recipient acknowledge."""
    receipt.note_ack(name(len(receipt.verdicts)))


class Told:
    """The events for the host, with their times."""

    def __init__(self) -> None:
        self.events: list[tuple[float, Event]] = []

    def emit(self, event: Event) -> None:
        self.events.append((anyio.current_time(), event))

    def take(self) -> list[tuple[int, str, int]]:
        """Return (message number, state, acked by) of the events since the last call."""
        events, self.events = self.events, []
        taken = []
        for _, event in events:
            assert isinstance(event, TopicPublishedEvent)
            taken.append((int(event.message_id, 16), event.state, event.acked_by))
        return taken


@pytest.fixture
async def told() -> Told:
    return Told()


@pytest.fixture
async def timer_queue() -> TimerQueue:
    return TimerQueue()


@pytest.fixture(autouse=True)
async def running(timer_queue: TimerQueue) -> AsyncIterator[None]:
    async with anyio.create_task_group() as tasks:
        await tasks.start(timer_queue.run)
        yield
        tasks.cancel_scope.cancel()


@pytest.fixture
async def queue(timer_queue: TimerQueue, told: Told) -> Queue:
    return Queue(TOPIC, timer_queue, told.emit)


@pytest.fixture
async def receipts(timer_queue: TimerQueue, told: Told) -> Receipts:
    return Receipts(timer_queue, told.emit, Clocks(), PlainNeighbors(), lambda _: ())


def message(number: int, ttl_s: float = 30.0) -> QueuedMessage:
    return QueuedMessage(name(number), b"content", Series.KEPT, anyio.current_time() + ttl_s)


# --- queue --------------------------------------------------------------------------------------------------


async def test_waiting_messages_are_handed_out_once_and_in_order(queue: Queue, told: Told) -> None:
    for number in (3, 1, 2):
        queue.add(message(number))
    taken = take_all(queue, anyio.current_time())
    assert [item.message_id for item in taken] == [name(3), name(1), name(2)]
    assert len(queue) == 0
    assert take_all(queue, anyio.current_time()) == []
    await anyio.sleep(100)
    assert told.take() == []  # the receipts report the outcome


async def test_a_message_expires_at_its_moment_and_the_host_is_told(queue: Queue, told: Told) -> None:
    start = anyio.current_time()
    for number, ttl_s in ((1, 30.0), (2, 5.0), (3, 30.0)):
        queue.add(message(number, ttl_s))
    await anyio.sleep(6)
    assert [(round(at - start, 6), event) for at, event in told.events] == [
        (5.0, TopicPublishedEvent(TOPIC.hex(), name(2).hex(), "expired", 0))
    ]
    assert len(queue) == 2
    await anyio.sleep(60)
    assert told.take() == [(2, "expired", 0), (1, "expired", 0), (3, "expired", 0)]
    assert len(queue) == 0


async def test_what_expires_at_the_very_moment_of_the_first_neighbour_is_not_sent(
    queue: Queue, told: Told
) -> None:
    queue.add(message(1, 10.0))
    queue.add(message(2, 10.5))
    taken = take_all(queue, anyio.current_time() + 10.0)
    assert [item.message_id for item in taken] == [name(2)]
    assert told.take() == [(1, "expired", 0)]


async def test_a_message_without_time_expires_at_once(queue: Queue, told: Told) -> None:
    queue.add(message(1, 0.0))
    await anyio.sleep(0.001)
    assert told.take() == [(1, "expired", 0)]


async def test_leaving_fails_what_waits(queue: Queue, told: Told) -> None:
    queue.add(message(1))
    queue.add(message(2))
    queue.fail_all()
    queue.fail_all()
    await anyio.sleep(100)
    assert told.take() == [(1, "failed", 0), (2, "failed", 0)]
    assert len(queue) == 0


async def test_a_queue_has_a_most(queue: Queue, told: Told) -> None:
    for number in range(MAX_QUEUED_MESSAGES):
        queue.add(message(number, 1.0 if number == 0 else 30.0))
    for _ in range(2):
        with pytest.raises(LimitReached) as caught:
            queue.add(message(99))
        assert caught.value.details == {
            "limit": "queued_messages",
            "max": MAX_QUEUED_MESSAGES,
            "retry_at_ms": None,
        }
    assert len(queue) == MAX_QUEUED_MESSAGES
    await anyio.sleep(2)
    queue.add(message(99))  # one has expired
    assert told.take() == [(0, "expired", 0)]
    assert len(queue) == MAX_QUEUED_MESSAGES


async def test_queues_of_two_topics_do_not_disturb_each_other(timer_queue: TimerQueue, told: Told) -> None:
    first, second = Queue(TOPIC, timer_queue, told.emit), Queue(OTHER_TOPIC, timer_queue, told.emit)
    first.add(message(1, 5.0))
    second.add(message(2, 5.0))
    take_all(first, anyio.current_time())
    await anyio.sleep(10)
    assert [event for _, event in told.events] == [
        TopicPublishedEvent(OTHER_TOPIC.hex(), name(2).hex(), "expired", 0)
    ]


@pytest.mark.parametrize("run", range(10))
async def test_every_queued_message_has_exactly_one_fate(
    queue: Queue, told: Told, rng: Random, run: int
) -> None:
    rng.seed(f"{rng.random()} {run}")
    added, taken, refused = [], [], 0
    for number in range(300):
        action = rng.random()
        if action < 0.75:
            try:
                queue.add(message(number, rng.choice([0.0, 0.5, 5.0, 30.0])))
                added.append(number)
            except LimitReached:
                refused += 1
                assert len(queue) == MAX_QUEUED_MESSAGES
        elif action < 0.77:
            taken += [
                int.from_bytes(item.message_id, "big") for item in take_all(queue, anyio.current_time())
            ]
        elif action < 0.78:
            queue.fail_all()
        else:
            await anyio.sleep(rng.choice([0.1, 0.5, 3.0]))
        assert len(queue) <= MAX_QUEUED_MESSAGES
    await anyio.sleep(31)
    told_of = [number for number, _, _ in told.take()]
    assert sorted(taken + told_of) == added
    assert len(queue) == 0


# --- receipts -----------------------------------------------------------------------------------------------


async def test_two_acknowledgements_confirm_a_message(receipts: Receipts, told: Told) -> None:
    receipt = receipts.open(TOPIC, name(1))
    send(receipt, 5)
    ack(receipt)
    assert told.take() == []
    ack(receipt)
    assert told.take() == [(1, "acked", CONFIRM_NEIGHBORS)]
    for _ in range(3):
        ack(receipt)  # the other acknowledgements come later
    await anyio.sleep(RECEIPT_TIMEOUT_S + 1)
    assert told.take() == []
    assert len(receipts) == 0


async def test_an_only_neighbour_is_enough(receipts: Receipts, told: Told) -> None:
    receipt = receipts.open(TOPIC, name(1))
    send(receipt, 1)
    ack(receipt)
    assert told.take() == [(1, "acked", 1)]


@pytest.mark.parametrize("acks", [0, 1])
async def test_too_few_acknowledgements_expire_at_the_moment_with_their_number(
    receipts: Receipts, told: Told, acks: int
) -> None:
    start = anyio.current_time()
    receipt = receipts.open(TOPIC, name(1))
    send(receipt, 3)
    for _ in range(acks):
        ack(receipt)
    await anyio.sleep(RECEIPT_TIMEOUT_S - 0.001)
    assert told.events == []
    await anyio.sleep(0.002)
    assert [round(at - start, 6) for at, _ in told.events] == [RECEIPT_TIMEOUT_S]
    assert told.take() == [(1, "expired", acks)]
    ack(receipt)
    ack(receipt)
    assert told.take() == []


async def test_a_message_that_reached_nobody_expires(receipts: Receipts, told: Told) -> None:
    receipts.open(TOPIC, name(1))
    await anyio.sleep(RECEIPT_TIMEOUT_S + 1)
    assert told.take() == [(1, "expired", 0)]


async def test_a_message_published_twice_is_confirmed_twice(receipts: Receipts, told: Told) -> None:
    """Both have the same message id, because the payload is the same, but each publish gets its own event."""
    first = receipts.open(TOPIC, name(1))
    send(first, 2)
    await anyio.sleep(10)
    second = receipts.open(TOPIC, name(1))
    send(second, 2)
    ack(first)
    ack(second)
    ack(first)
    assert told.take() == [(1, "acked", 2)]
    await anyio.sleep(RECEIPT_TIMEOUT_S + 1)
    assert told.take() == [(1, "expired", 1)]


async def test_the_same_message_in_two_topics_is_two_messages(receipts: Receipts, told: Told) -> None:
    one, other = receipts.open(TOPIC, name(1)), receipts.open(OTHER_TOPIC, name(1))
    send(one, 1)
    send(other, 1)
    ack(other)
    assert [event for _, event in told.events] == [
        TopicPublishedEvent(OTHER_TOPIC.hex(), name(1).hex(), "acked", 1)
    ]


async def test_awaited_confirmations_have_a_most(receipts: Receipts, told: Told) -> None:
    opened = [receipts.open(TOPIC, name(number)) for number in range(MAX_OPEN_RECEIPTS)]
    with pytest.raises(LimitReached) as caught:
        receipts.open(TOPIC, name(9999))
    assert caught.value.details == {"limit": "open_receipts", "max": MAX_OPEN_RECEIPTS, "retry_at_ms": None}
    send(opened[5], 1)
    ack(opened[5])
    receipts.open(TOPIC, name(9999))
    assert len(receipts) == MAX_OPEN_RECEIPTS
    await anyio.sleep(RECEIPT_TIMEOUT_S + 1)
    assert len(receipts) == 0
    assert len(told.take()) == MAX_OPEN_RECEIPTS + 1


async def test_what_was_promised_in_a_queue_is_counted_beyond_the_most(
    receipts: Receipts, told: Told
) -> None:
    """No caller could receive a refusal here, and an error would end the node at its first neighbor."""
    for number in range(MAX_OPEN_RECEIPTS):
        receipts.open(TOPIC, name(number))
    receipt = receipts.open(TOPIC, name(9999), queued_as=name(9999))
    send(receipt, 1)
    ack(receipt)
    assert told.take() == [(9999, "acked", 1)]


@pytest.mark.parametrize(
    ("ages_ms", "state", "acked_by"),
    [
        ([-MAX_AHEAD_MS - 1], "refused", 0),
        ([-MAX_AHEAD_MS], "acked", 1),
        ([MAX_AGE_MS], "acked", 1),
        ([MAX_AGE_MS + 1], "refused", 0),
        ([None], "acked", 1),
        ([-100_000, 0], "acked", 1),
        ([-100_000, 0, -100_000], "refused", 1),
        ([-100_000, 0, 0], "acked", 2),
    ],
)
async def test_a_neighbour_whose_clock_rejects_a_message_does_not_confirm_it(
    timer_queue: TimerQueue, told: Told, ages_ms: list[int | None], state: str, acked_by: int
) -> None:
    clocks = Clocks({name(number): age_ms for number, age_ms in enumerate(ages_ms)})
    receipt = Receipts(timer_queue, told.emit, clocks, PlainNeighbors(), lambda _: ()).open(
        TOPIC, name(1), signed_ms=0
    )
    for step in (receipt.note_sent, receipt.note_ack):
        for peer in clocks:
            step(peer)
    assert told.take() == [(1, state, acked_by)]
