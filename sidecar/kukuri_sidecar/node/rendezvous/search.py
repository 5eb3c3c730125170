"""Description of a topic's search for members: the schemes to use and what the topic discloses."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from msgspec import Struct

from kukuri_sidecar.node.config.fields import Scheme
from kukuri_sidecar.node.rendezvous.candidate_dialer import CandidateListener
from kukuri_sidecar.wire.ids import EndpointId, TopicId


@dataclass(frozen=True, slots=True)
class Plan:
    """How members of a topic find each other: by which schemes, and with which shared secret."""

    schemes: tuple[Scheme, ...]
    # If set, only members that know this secret find each other.
    secret: bytes | None = field(default=None, repr=False)


class TopicSearch(Struct, frozen=True):
    """A topic that searches for members, and the data that the schemes may disclose."""

    topic_id: TopicId
    plan: Plan
    topics: CandidateListener
    neighbors: Callable[[], Sequence[EndpointId]]
    # Returns the hashes of the topic's latest messages, which the ``tracker`` scheme publishes.
    message_hashes: Callable[[], Sequence[bytes]]
