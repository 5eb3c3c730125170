"""State of one joined or paused topic: the application's settings, known peers, message counters."""

from __future__ import annotations

from collections import deque
from functools import cached_property

from msgspec import Struct, field

from kukuri_sidecar.common_types import Access
from kukuri_sidecar.node.rendezvous.search import Plan
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.node.topics.envelopes import Mode, overhead_bytes
from kukuri_sidecar.node.topics.join import JoinSupervisor
from kukuri_sidecar.node.topics.publish_queue import Queue
from kukuri_sidecar.node.topics.recorder import Recorder
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.wire.gossip_messages import max_content_bytes
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId
from kukuri_sidecar.wire.private_topic import SEALED_BYTES, TopicKeys

# In base64, a payload of this size leaves 512 bytes of a 1 MiB JSON-RPC frame for the rest of the request.
MAX_PAYLOAD_BYTES = 786_048


class TopicTotals(Struct):
    """Counters of all topics for ``metrics.get``; they only grow."""

    joins: int = 0
    delivered: int = 0  # Messages delivered to the application.
    limited: int = 0  # Publish calls that were refused with ``RateLimited``.
    last_received_ms: int | None = None  # Unix time at which the last message was received.


class JoinedTopic(Struct, dict=True):
    """A topic's settings, peers and counters. Use it only from the event loop."""

    topic_id: TopicId
    name: str | None
    mode: Mode
    max_message_bytes: int
    join: JoinSupervisor
    queue: Queue
    remember: bool = False  # If True, the topic is joined again after a restart.
    # How to find the topic's members; None means that the node's configuration decides.
    plan: Plan | None = None
    bootstrap: dict[EndpointId, None] = field(default_factory=dict)
    # The (state, neighbour count) last reported to the application, kept to avoid duplicate events.
    shown: tuple[TopicState, int] | None = None
    last_error: str | None = None
    last_received_ms: int | None = None
    messages_in: int = 0
    messages_out: int = 0
    invalid: int = 0
    # True once we have told the application about an oversize message in this topic.
    has_reported_size: bool = False
    # Key: the id of a queued broadcast. Value: its expiry time. Used to detect duplicates in the queue.
    queued_until: dict[MessageId, float] = field(default_factory=dict)
    # Hashes of the latest delivered messages. The rendezvous scheme ``tracker`` publishes these hashes in the
    # DHT. None until the topic uses that scheme.
    latest: deque[bytes] | None = None
    recorder: Recorder | None = None  # None if the topic keeps no history.
    allow_unsigned: bool = False  # If True, a signed topic also delivers unsigned messages.
    author_per_s: int | None = None  # The application's limit on each author's signed messages.
    own_rate: TokenBucket | None = None  # Holds our own messages to ``author_per_s``.
    keys: TopicKeys | None = None  # None if the topic is public.
    presence: bytes | None = None  # Our state as JSON; None if the members are not to see us.

    @property
    def access(self) -> Access:
        """Whether the topic is public, or we are a private topic's member or its keeper."""
        return "public" if self.keys is None else "keeper" if self.keys.is_keeper else "private"

    @property
    def rendezvous_secret(self) -> bytes | None:
        """The secret that hides the topic's members from those who only know its id."""
        return self.keys.rendezvous_secret if self.keys else self.plan.secret if self.plan else None

    @cached_property
    def overhead_bytes(self) -> int:
        """How many bytes publishing adds to a payload."""
        return overhead_bytes(self.mode) + (SEALED_BYTES if self.keys else 0)

    def limit_authors(self, per_s: int | None) -> None:
        """Set ``author_per_s``, unless ``per_s`` is None. 0 removes the limit."""
        if per_s is not None and (per_s or None) != self.author_per_s:
            self.author_per_s = per_s or None
            self.own_rate = TokenBucket(per_s, 2.0 * per_s) if per_s else None

    @cached_property
    def max_payload_bytes(self) -> int:
        """The largest payload we may publish; cached, as a topic's mode and size limit never change."""
        return min(max_content_bytes(self.max_message_bytes) - self.overhead_bytes, MAX_PAYLOAD_BYTES)

    @cached_property
    def max_signed_bytes(self) -> int:
        """The largest payload that fits into a message together with a signed envelope."""
        return max_content_bytes(self.max_message_bytes) - overhead_bytes(Mode.SIGNED)
