"""What the parts of one topic's delivery share, and what they ask of their driver."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from typing import Protocol

from msgspec import Struct, field

from kukuri_sidecar.proto.buckets import BucketPerKey, TokenBucket
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.delivery.log import Log, Logged, Session
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.delivery import DeliveryMessage, Flaw, Request
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey

TICK_S = 0.05
# We answer a neighbour at up to this rate, which is what a receiver reads by default.
ANSWER_BYTES_PER_S = 4 << 20
MAX_VIEWS = 1_024  # We follow a neighbour's progress in this many sessions, and in those that we wait for.
# After its first status, a neighbour may name this many unknown sessions a second. The limit keeps invented
# ones from evicting each other so fast that their echoes look new.
NEWS_PER_S = 50.0


class Store(Protocol):
    """A topic's history. ``source`` is the key of a session."""

    def record(self, content: bytes, envelope: Envelope) -> bool:
        """Store a message; return False if it is stored already or was evicted."""

    def holds(self, source: bytes, seq: int) -> bool:
        """Return whether a message is stored."""

    def numbered(self, source: bytes, first: int, last: int) -> Iterator[tuple[int, bytes]]:
        """Yield (number, envelope) of the stored messages in a range, ascending; empty if retracted."""

    def offer(self) -> None:
        """Invite the neighbours to fetch what they lack."""


class Driver(Protocol):
    """The surroundings of one topic's delivery. No method calls back into the delivery."""

    @property
    def store(self) -> Store | None:
        """The topic's history, if it keeps one."""

    def wall_ms(self) -> int:
        """Return our Unix time."""

    def clock_ms(self, peer: EndpointId, *, refresh: bool = False) -> int | None:
        """Return the time that a connected peer has reported; ``refresh`` asks it again."""

    def rtt_s(self, peer: EndpointId) -> float:
        """Return the round trip to a connected peer."""

    def speaks(self, peer: EndpointId) -> bool:
        """Return whether a peer understands the messages of ``wire.delivery``."""

    def send(self, peer: EndpointId, message: DeliveryMessage) -> None:
        """Send a message to a connected peer."""

    def may_answer(self, peer: EndpointId, *, overtakes: bool, is_overdue: bool) -> bool:
        """Return whether the connection has room for an answer, which may overtake live messages."""

    def seek(self, author: EndpointId) -> None:
        """Ask an author to become our neighbour."""

    def has_room(self) -> bool:
        """Return whether the application can take another message."""

    def deliver(self, envelope: Envelope, message: Logged) -> None:
        """Pass a message to the application."""

    def gap(self, session: Session, first: int, last: int) -> None:
        """Tell the application that these numbers are missing."""

    def judged(self, message: Logged, flaw: Flaw | None) -> None:
        """Note the verdict on a message that gossip has not forwarded: it was fetched, or was in doubt."""


class View(Struct):
    """What a neighbour has told us about one session."""

    top: int = 0
    done: int = 0
    progress_at: float = -inf
    gone_below: int = 0  # The neighbour will never have the lower numbers that we lack.
    retry_at: float = -inf  # In ticks' time (``TopicState.running_s``).


class Asked(Struct):
    """Our open request to a neighbour."""

    at: float  # In ticks' time.
    count: int  # The neighbour may send this many more messages.
    has_helped: bool = False


class Neighbor(Struct):
    """A neighbour in the topic. ``is_ordered`` is True once it has said that it delivers in order too."""

    peer: EndpointId
    greeted_at: float
    is_ordered: bool = False
    since: float = inf  # The neighbour became a member no earlier than this.
    max_message_bytes: int = 0
    news: TokenBucket = field(default_factory=lambda: TokenBucket(NEWS_PER_S, MAX_VIEWS))
    views: dict[bytes, View] = field(default_factory=dict)
    # The keys of the sessions that did not fit into our first status, the most recent last.
    unreported: list[bytes] = field(default_factory=list)
    asked: dict[bytes, Asked] = field(default_factory=dict)
    answered_at: float = -inf  # When an answer last got us further, in ticks' time.
    requests: dict[bytes, tuple[Request, float]] = field(default_factory=dict)
    allowance: TokenBucket = field(
        default_factory=lambda: TokenBucket(ANSWER_BYTES_PER_S, ANSWER_BYTES_PER_S // 4)
    )


class Wait(Struct):
    """A session whose cursor cannot move. Times are in ticks' time."""

    began_at: float
    stalled_at: float  # When the wait began, or a missing message last came at the cursor.
    hole: int = 0  # The number at the cursor when we last looked.
    goal: int = 0  # The highest number known at ``goal_at``: all holes below it are at least that old.
    goal_at: float = 0.0


class Doubt(Struct):
    """Messages of a session that wait for the author's clock. Times are in ticks' time."""

    session: Session
    since: float
    sender: EndpointId
    asked_at: float = -inf
    nonces: list[bytes] = field(default_factory=list)
    messages: dict[int, Logged] = field(default_factory=dict)


class TopicState(Struct):
    """The state that the parts of one topic's delivery share."""

    topic_id: TopicId
    secret: SecretKey
    rng: Rng
    log: Log
    driver: Driver
    is_ordered: bool
    max_message_bytes: int
    access: TopicAccess
    rates: BucketPerKey | None = None  # One bucket per author, if the application limits their rate.
    per_s: int = 0
    neighbors: dict[EndpointId, Neighbor] = field(default_factory=dict)
    since: float = inf  # When we got our first neighbour.
    # This clock advances only while ticks run, so that a stall of our own process expires no timeout.
    running_s: float = 0.0
    rtt_s: float = 0.0  # to the farthest neighbour, at the last tick
    waiting: dict[Session, Wait] = field(default_factory=dict)
    has_requests: bool = False  # Whether a neighbour's request waits for our answer.
    doubts: dict[bytes, Doubt] = field(default_factory=dict)
    # The sessions to report to neighbours, each with its ``top`` before the change.
    changed: dict[Session, int] = field(default_factory=dict)

    def member_s(self, now: float) -> float:
        """Return how long we have been a member."""
        return max(0.0, now - self.since)

    def age_ms(self, session: Session, envelope: Envelope) -> int:
        """Return a message's age by its author's clock."""
        return self.driver.wall_ms() + (session.offset_ms or 0) - envelope.ts_ms

    def is_of_our_time(self, session: Session, envelope: Envelope, now: float) -> bool:
        """Return whether a message was signed while we were a member and would have remembered it."""
        return self.age_ms(session, envelope) <= 1000 * min(self.member_s(now), now - session.known_from)

    def wait_for(self, session: Session) -> None:
        """Have the ticks look after a session until its cursor has caught up."""
        if session not in self.waiting:
            self.waiting[session] = Wait(self.running_s, self.running_s)
