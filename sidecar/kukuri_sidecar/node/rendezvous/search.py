"""Data types that describe how to search for a topic's members."""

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
    # If set, only topic members that know this secret find each other.
    secret: bytes | None = field(default=None, repr=False)


class TopicSearch(Struct, frozen=True):
    """A request to find a topic's members, with callbacks to report them and to read the topic's state."""

    topic_id: TopicId
    plan: Plan
    topics: CandidateListener
    neighbors: Callable[[], Sequence[EndpointId]]
    # Returns the hashes of the topic's latest messages, which the ``tracker`` scheme publishes.
    message_hashes: Callable[[], Sequence[bytes]]
