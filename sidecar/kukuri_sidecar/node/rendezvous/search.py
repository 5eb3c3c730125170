"""Description of a topic's search for members: the schemes to use and what the topic discloses."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from kukuri_sidecar.node.config.fields import Scheme
from kukuri_sidecar.node.rendezvous.candidate_dialer import CandidateListener
from kukuri_sidecar.wire.ids import EndpointId, TopicId


@dataclass(frozen=True, slots=True)
class Plan:
    """How members of a topic find each other: by which schemes, and with which shared secret."""

    schemes: tuple[Scheme, ...]
    secret: bytes | None = field(default=None, repr=False)  # only members that know it find each other


@dataclass(frozen=True, slots=True)
class TopicSearch:
    """A topic that searches for members, and the data that the schemes may disclose."""

    topic_id: TopicId
    plan: Plan
    topics: CandidateListener
    neighbors: Callable[[], Sequence[EndpointId]]
    message_hashes: Callable[[], Sequence[bytes]]  # of the latest messages; ``tracker`` publishes them
