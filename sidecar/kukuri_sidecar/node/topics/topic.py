"""State of one joined or paused topic: the host's settings, known peers, message counters."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from functools import cached_property

from kukuri_sidecar.node.rendezvous.search import Plan
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.node.topics.envelopes import Mode, overhead_bytes
from kukuri_sidecar.node.topics.join import JoinSupervisor
from kukuri_sidecar.node.topics.publish_queue import Queue
from kukuri_sidecar.wire.gossip_messages import max_content_bytes
from kukuri_sidecar.wire.ids import EndpointId, TopicId


@dataclass
class TopicTotals:
    """Counters of all topics for ``metrics.get``; they only grow."""

    joins: int = 0
    delivered: int = 0  # messages reported to the host
    limited: int = 0  # messages of the host refused by a rate limit
    last_received_ms: int | None = None  # Unix time


@dataclass
class JoinedTopic:
    """One topic, shared by the services of this package. Use it on the event loop only."""

    topic_id: TopicId
    name: str | None
    mode: Mode
    max_message_bytes: int
    join: JoinSupervisor
    queue: Queue
    remember: bool = False  # joined again after a restart
    plan: Plan | None = None  # chosen by the host; None: the configured schemes
    bootstrap: dict[EndpointId, None] = field(default_factory=dict)
    shown: tuple[TopicState, int] | None = None  # state and neighbours in the last event
    last_error: str | None = None
    last_received_ms: int | None = None
    messages_in: int = 0
    messages_out: int = 0
    invalid: int = 0
    latest: deque[bytes] | None = None  # hashes of the last deliveries, for the scheme ``tracker``

    @cached_property
    def max_payload_bytes(self) -> int:
        """The largest payload that the host may publish; mode and frame size are fixed."""
        return max_content_bytes(self.max_message_bytes) - overhead_bytes(self.mode)
