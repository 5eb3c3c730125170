"""Filters, numbers and queues events for subscribers. Does no I/O and reads no clock.

Each subscription numbers its events with ``seq``. A full queue drops the oldest events of the busiest topic
and replaces them with one ``lagged`` event. That event takes the first dropped ``seq``, and its ``missed``
field counts the dropped events. Invariant: ordinary events delivered + sum of ``missed`` = last ``seq``.

State-change events are throttled before they are numbered. Each node, peer or topic reports only its latest
state, at most once per second.

Sent events are kept while there is room. An application can replay them from ``after_seq``, for instance
after a page reload. The invariant then counts from ``after_seq``.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterable

import msgspec

from kukuri_sidecar import events
from kukuri_sidecar.errors import InvalidParams, LimitReached, UnknownSubscription
from kukuri_sidecar.rpc.event_history import EventHistory, PastEvent

MAX_SUBSCRIPTIONS = 8
MAX_EVENTS = 4096  # maximum number of events per subscription, including sent events kept for replay
MAX_BYTES = 8 << 20  # maximum size of the events of all subscriptions, including those kept for replay
# A subscription keeps separate drop counts for up to this many topics (a node joins at most 64 by default).
# Any further topics share the count for events without a topic.
MAX_TOPICS = 256
MERGE_S = 1.0  # minimum interval between two state events about the same node, peer or topic
# State-change events are throttled per peer and per topic. This caps the size of the throttling table. Once
# the table is full, events about new peers and topics are sent unthrottled.
MAX_STATES = 4096
MAX_MISSED_TOPICS = 1024  # we keep drop counts (shown by `topic.list`) for at most this many topics

_HEADER = b'{"jsonrpc":"2.0","method":"event","params":{"subscription":%d,"seq":%d,%b'
_HEADER_BYTES = len(_HEADER) + 8  # approximate size that the header adds to a queued event

_STATE_KEYS: dict[type[events.Event], str] = {
    events.NodeChangedEvent: "",
    events.PeerStateEvent: "endpoint_id",
    events.TopicStateEvent: "topic_id",
}
_HAS_TOPIC = {kind: "topic_id" in kind.__struct_fields__ for kind in events.EVENTS}
_TYPE = {kind: str(kind.__struct_config__.tag) for kind in events.EVENTS}

_encoder = msgspec.json.Encoder()


class Feed:
    """Queues events for all subscriptions, and calls ``wake`` when an event is ready to be sent.

    Every ``now`` argument is in monotonic seconds.
    """

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._subscriptions: dict[int, _Subscription] = {}
        self._last_number = 0
        self._turn = 0
        # The throttling table, ordered by expiry time. Key: (event type, peer or topic id).
        self._states: dict[tuple[str, str], _State] = {}
        self._held = 0
        self._missed: dict[str, int] = {}
        self.taken = 0  # counts the events dequeued for sending, excluding notices of dropped events
        self.lost = 0

    @property
    def is_idle(self) -> bool:
        """Whether there are no subscriptions. If so, callers can skip creating events."""
        return not self._subscriptions

    @property
    def queued_bytes(self) -> int:
        """Total size of the unsent events of all subscriptions."""
        return sum(subscription.bytes for subscription in self._subscriptions.values())

    def subscribe(self, types: Iterable[str] | None, topic_ids: Iterable[str] | None) -> int:
        """Create a subscription and return its number. Delivery starts when ``release`` is called."""
        if len(self._subscriptions) >= MAX_SUBSCRIPTIONS:
            raise LimitReached(
                f"{MAX_SUBSCRIPTIONS} subscriptions at most",
                limit="subscriptions",
                max=MAX_SUBSCRIPTIONS,
                retry_at_ms=None,
            )
        self._last_number += 1
        self._subscriptions[self._last_number] = _Subscription(self._last_number, types, topic_ids)
        return self._last_number

    def resume(self, number: int, after_seq: int, ts_ms: int) -> None:
        """Rewind a subscription to replay the events after ``after_seq``. Call ``release`` to start.

        If some of those events are no longer stored, a ``lagged`` event reports how many. Raises
        UnknownSubscription, or InvalidParams if ``after_seq`` exceeds the latest sequence number.
        """
        subscription = self._require(number)
        if after_seq > subscription.last_seq:
            reason = f"the last event has seq {subscription.last_seq}"
            raise InvalidParams(f"after_seq: {reason}", path="after_seq", reason=reason)
        subscription.is_released = False
        subscription.resume(after_seq, ts_ms)

    def release(self, number: int) -> None:
        """Start delivering a subscription's events. Call it once the subscribe response is queued."""
        subscription = self._subscriptions.get(number)
        if subscription is not None:
            subscription.is_released = True
            self._wake()

    def unsubscribe(self, number: int) -> tuple[int, int]:
        """End a subscription and return (last sequence number, number of undelivered events).

        Dropped events that were already reported to the application do not count as undelivered.
        """
        subscription = self._require(number)
        del self._subscriptions[number]
        return subscription.last_seq, subscription.undelivered

    def hears(self, event: events.Event) -> bool:
        """Return whether any subscription matches the event."""
        topic_id: str | None = getattr(event, "topic_id", None)
        return any(one.wants(_TYPE[type(event)], topic_id) for one in self._subscriptions.values())

    def publish(self, event: events.Event, now: float, ts_ms: int) -> None:
        """Queue an event for every matching subscription. Throttling may delay a state-change event."""
        if not self._subscriptions:
            self._states.clear()
            self._held = 0
            return
        key_field = _STATE_KEYS.get(type(event))
        if key_field is None or not self._hold(event, key_field, now, ts_ms):
            self._push(event, ts_ms)

    def deadline(self) -> float:
        """Return the time at which to call ``on_deadline``, or inf if no throttled event is waiting."""
        return next(iter(self._states.values())).free_at if self._held else math.inf

    def on_deadline(self, now: float) -> None:
        """Queue the throttled events that are now due."""
        due = self._expire(now)
        for key, state in due:
            if state.event is not None:
                self._held -= 1
                self._push(state.event, state.ts_ms)
                self._states[key] = _State(now + MERGE_S)

    def take(self) -> bytes | None:
        """Dequeue the next event as JSON, or return None. Subscriptions are served round-robin."""
        numbers = tuple(self._subscriptions)
        for _ in numbers:
            self._turn = (self._turn + 1) % len(numbers)
            subscription = self._subscriptions[numbers[self._turn]]
            length = subscription.length
            event = subscription.take()
            if event is not None:
                self.taken += length - subscription.length
                return event
        return None

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (current usage, maximum) for each event limit, keyed by the limit's name."""
        rings = self._subscriptions.values()
        return {
            "subscriptions": (len(rings), MAX_SUBSCRIPTIONS),
            "events": (max((ring.length for ring in rings), default=0), MAX_EVENTS),
            "event_bytes": (self.queued_bytes, MAX_BYTES),
            "event_topics": (max((ring.topics for ring in rings), default=0), MAX_TOPICS),
            "merged_states": (len(self._states), MAX_STATES),
            "lagged_topics": (len(self._missed), MAX_MISSED_TOPICS),
        }

    def missed_of(self, topic_id: str) -> int:
        """Return how many events of a topic were lost because the application read too slowly."""
        return self._missed.get(topic_id, 0)

    def _require(self, number: int) -> _Subscription:
        subscription = self._subscriptions.get(number)
        if subscription is None:
            raise UnknownSubscription(f"no subscription {number}")
        return subscription

    def _hold(self, event: events.Event, key_field: str, now: float, ts_ms: int) -> bool:
        """Delay a state-change event if necessary, and return whether it was delayed.

        Each node, peer or topic gets at most one such event per second.
        """
        key = (_TYPE[type(event)], getattr(event, key_field) if key_field else "")
        state = self._states.get(key)
        if state is not None and now < state.free_at:
            self._held += state.event is None
            state.event, state.ts_ms = event, ts_ms
            return True
        # An older throttled event may be overdue but still unsent. The new event supersedes it.
        if state is not None and state.event is not None:
            self._held -= 1
        self._states.pop(key, None)
        if not self._held:
            self._expire(now)
        if len(self._states) < MAX_STATES:
            self._states[key] = _State(now + MERGE_S)
        return False

    def _expire(self, now: float) -> list[tuple[tuple[str, str], _State]]:
        out = []
        for key, state in self._states.items():
            if now < state.free_at:
                break
            out.append((key, state))
        for key, _ in out:
            del self._states[key]
        return out

    def _push(self, event: events.Event, ts_ms: int) -> None:
        kind = type(event)
        topic_id: str | None = getattr(event, "topic_id", None) if _HAS_TOPIC[kind] else None
        tail = b""
        for subscription in self._subscriptions.values():
            if subscription.wants(_TYPE[kind], topic_id):
                tail = tail or b'"ts_ms":%d,%b}' % (ts_ms, _encoder.encode(event)[1:])
                subscription.push(topic_id, tail)
                if subscription.length > MAX_EVENTS:
                    self._lose(subscription, ts_ms)
        if tail:
            self._shrink(ts_ms)
            self._wake()

    def _shrink(self, ts_ms: int) -> None:
        every = self._subscriptions.values()
        excess = -MAX_BYTES
        for subscription in every:
            excess += subscription.bytes + subscription.told.bytes
        while excess > 0:
            largest = max(every, key=lambda subscription: subscription.told.bytes)
            if largest.told.bytes:
                excess -= largest.told.forget()
                continue
            fullest = max(every, key=lambda subscription: subscription.bytes if subscription.can_lose else -1)
            before = fullest.bytes
            self._lose(fullest, ts_ms)
            excess -= before - fullest.bytes

    def _lose(self, subscription: _Subscription, ts_ms: int) -> None:
        topic_id = subscription.lose(ts_ms)
        self.lost += 1
        if topic_id is not None:
            count = self._missed.pop(topic_id, 0) + 1
            while len(self._missed) >= MAX_MISSED_TOPICS:
                del self._missed[next(iter(self._missed))]
            self._missed[topic_id] = count


class _State:
    """Throttles the events of one node, peer or topic. The latest ``event`` waits until time ``free_at``."""

    __slots__ = ("event", "free_at", "ts_ms")

    def __init__(self, free_at: float) -> None:
        self.free_at = free_at
        self.event: events.Event | None = None
        self.ts_ms = 0


class _Bucket:
    """Tracks the queued and dropped events of one topic within a subscription.

    Events without a topic share the bucket whose ``topic_id`` is None.
    """

    __slots__ = ("lagged_seq", "lagged_ts_ms", "missed", "seqs", "topic_id")

    def __init__(self, topic_id: str | None) -> None:
        self.topic_id = topic_id
        self.seqs: deque[int] = deque()
        self.lagged_seq: int | None = None
        self.lagged_ts_ms = 0
        self.missed = 0


class _Subscription:
    """The filter and the event queue of one subscription.

    ``length`` is the number of queued events and ``bytes`` their approximate encoded size. ``told`` keeps
    sent events for replay.
    """

    __slots__ = (
        "_buckets",
        "_entries",
        "_gap",
        "_replay",
        "_topic_ids",
        "_wanted",
        "bytes",
        "is_released",
        "last_seq",
        "length",
        "number",
        "told",
    )

    def __init__(self, number: int, types: Iterable[str] | None, topic_ids: Iterable[str] | None) -> None:
        patterns = None if types is None else list(types)
        self.number = number
        self.is_released = False
        self.last_seq = 0
        self.length = 0
        self.bytes = 0
        self._wanted = {kind: _matches(patterns, kind) for kind in _TYPE.values()}
        self._topic_ids = None if topic_ids is None else frozenset(topic_ids)
        # The event queue, oldest first. Key: sequence number. Value: (topic bucket, encoded event). An event
        # of None is a placeholder for a `lagged` event, which reports dropped events.
        self._entries: dict[int, tuple[_Bucket, bytes | None]] = {}
        self._buckets: dict[str | None, _Bucket] = {}
        self.told = EventHistory()
        self._replay: deque[PastEvent] = deque()  # events to replay after ``resume``, ahead of new events
        # A replay may ask for events that are no longer stored. This then holds a `lagged` event with the
        # number of missing events. It is sent first.
        self._gap: PastEvent | None = None

    @property
    def topics(self) -> int:
        """Number of topics with queued events. All events without a topic together count as one topic."""
        return len(self._buckets)

    @property
    def undelivered(self) -> int:
        """Number of queued events, plus dropped events that were not yet reported to the application."""
        replay = sum(told.counts for told in self._replay) + (self._gap.counts if self._gap else 0)
        return (
            replay + self.length - len(self._replay) + sum(bucket.missed for bucket in self._buckets.values())
        )

    @property
    def can_lose(self) -> bool:
        """Whether an event can be dropped to make room. Events queued for replay are never dropped."""
        return self.length > len(self._replay)

    def resume(self, after_seq: int, ts_ms: int) -> None:
        """Queue the stored events with a sequence number above ``after_seq`` to be sent again."""
        told = [*self.told, *self._replay]
        self.length -= len(self._replay)
        self.bytes -= sum(one.bytes for one in self._replay)
        self.told = EventHistory(one for one in told if one.seq <= after_seq)
        self._replay = deque(one for one in told if one.seq > after_seq)
        self.length += len(self._replay)
        self.bytes += sum(one.bytes for one in self._replay)
        self._gap = None
        gone = self.last_seq - after_seq - self.undelivered
        if gone > 0:
            lagged = _encoder.encode(events.LaggedEvent(topic_id=None, missed=gone))
            self._gap = PastEvent(after_seq + 1, gone, b'"ts_ms":%d,%b}' % (ts_ms, lagged[1:]), 0)

    def _keep(self, told: PastEvent) -> None:
        self.told.append(told)
        if self.length + len(self.told) > MAX_EVENTS:
            self.told.forget()

    def wants(self, kind: str, topic_id: str | None) -> bool:
        """Return whether an event passes the filter."""
        return self._wanted[kind] and (
            topic_id is None or self._topic_ids is None or topic_id in self._topic_ids
        )

    def push(self, topic_id: str | None, tail: bytes) -> None:
        """Give an event the next sequence number and queue it."""
        if topic_id not in self._buckets and len(self._buckets) >= MAX_TOPICS:
            topic_id = None
        bucket = self._buckets.get(topic_id)
        if bucket is None:
            bucket = self._buckets[topic_id] = _Bucket(topic_id)
        self.last_seq += 1
        bucket.seqs.append(self.last_seq)
        self._entries[self.last_seq] = (bucket, tail)
        self.length += 1
        self.bytes += len(tail) + _HEADER_BYTES
        if self.told and self.length + len(self.told) > MAX_EVENTS:
            self.told.forget()

    def lose(self, ts_ms: int) -> str | None:
        """Drop the oldest event of the topic with the most queued events; return that topic's id.

        An event without a topic is dropped only if no topic has queued events.
        """
        bucket = max(
            (bucket for bucket in self._buckets.values() if bucket.topic_id is not None and bucket.seqs),
            key=lambda bucket: len(bucket.seqs),
            default=None,
        )
        if bucket is None:
            bucket = self._buckets[None]
        seq = bucket.seqs.popleft()
        _, tail = self._entries[seq]
        self.length -= 1
        self.bytes -= len(tail or b"") + _HEADER_BYTES
        if bucket.lagged_seq is None:
            bucket.lagged_seq, bucket.lagged_ts_ms = seq, ts_ms
            # Leave a placeholder in the queue. It is sent as a `lagged` event, which reports the loss.
            self._entries[seq] = (bucket, None)
        else:
            del self._entries[seq]
        bucket.missed += 1
        return bucket.topic_id

    def take(self) -> bytes | None:
        """Dequeue the next event as JSON. Return None if the queue is empty or delivery has not started."""
        if not self.is_released:
            return None
        if self._gap:
            gone, self._gap = self._gap, None
            return _HEADER % (self.number, gone.seq, gone.tail)
        if self._replay:
            told = self._replay.popleft()
            self.length -= 1
            self.bytes -= told.bytes
            self._keep(told)
            return _HEADER % (self.number, told.seq, told.tail)
        if not self._entries:
            return None
        # Take the oldest event. next(iter()) has to skip the dict's deleted slots, but that averages 2 us and
        # is bounded by the dict's size. Probing consecutive sequence numbers instead would get slower with
        # every dropped event.
        seq = next(iter(self._entries))
        bucket, tail = self._entries.pop(seq)
        counts, size = 1, 0
        if tail is None:
            counts = bucket.missed
            tail = b'"ts_ms":%d,%b}' % (bucket.lagged_ts_ms, _encoder.encode(_lagged(bucket))[1:])
            bucket.lagged_seq, bucket.missed = None, 0
        else:
            # The oldest event of the whole queue is also the oldest event of its topic's bucket.
            bucket.seqs.popleft()
            size = len(tail) + _HEADER_BYTES
            self.length -= 1
            self.bytes -= size
        if not bucket.seqs and bucket.lagged_seq is None:
            del self._buckets[bucket.topic_id]
        self._keep(PastEvent(seq, counts, tail, size))
        return _HEADER % (self.number, seq, tail)


def _lagged(bucket: _Bucket) -> events.LaggedEvent:
    return events.LaggedEvent(topic_id=bucket.topic_id, missed=bucket.missed)


def _matches(patterns: list[str] | None, kind: str) -> bool:
    """Return whether event type ``kind`` matches ``patterns``. None matches every type except `log`."""
    if patterns is None:
        return kind != "log"
    return any(
        kind.startswith(pattern[:-1]) if pattern.endswith("*") else kind == pattern for pattern in patterns
    )
