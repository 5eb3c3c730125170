"""Builds the topic descriptions that the RPC method ``topic.list`` returns."""

from __future__ import annotations

from collections.abc import Container, Iterable

from msgspec import Struct

from kukuri_sidecar.common_types import Access, Role
from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.wire.ids import EndpointId, TopicId


class TopicStatus(Struct, frozen=True):
    """One row of ``topic.list``; times are Unix milliseconds."""

    topic_id: TopicId
    name: str | None
    state: TopicState
    mode: Mode
    path: str | None
    neighbors: tuple[EndpointId, ...]
    known_peers: int
    missing_bootstrap: tuple[EndpointId, ...]
    remember: bool
    max_payload_bytes: int
    join_attempts: int
    next_attempt_at_ms: int | None
    last_received_ms: int | None
    messages_in: int
    messages_out: int
    invalid: int
    last_error: str | None
    access: Access
    roles: tuple[Role, ...]  # of the neighbours
    state_bytes: int | None = None


def describe(
    topic: Topic,
    *,
    paths: set[str],
    bootstrap: Iterable[EndpointId],
    connected: Container[EndpointId],
    instants: Instants,
    now: float,
) -> TopicStatus:
    """Return the topic's entry for ``topic.list``.

    ``paths`` says how we reach the topic's neighbours, for example directly or by relay. ``bootstrap`` lists
    the bootstrap peers that the application supplied.
    """
    supervisor, settings, is_paused = topic.join, topic.settings, not topic.is_open
    return TopicStatus(
        topic_id=topic.topic_id,
        name=settings.name,
        state=TopicState.PAUSED if is_paused else supervisor.state,
        mode=settings.mode,
        path="mixed" if len(paths) > 1 else next(iter(paths), None),
        neighbors=tuple(supervisor.neighbors),
        known_peers=len(supervisor.candidates),
        missing_bootstrap=tuple(peer for peer in bootstrap if peer not in connected),
        remember=settings.remember,
        max_payload_bytes=topic.max_payload_bytes,
        join_attempts=supervisor.attempts,
        next_attempt_at_ms=None if is_paused else instants.date_ms(supervisor.next_attempt, now),
        last_received_ms=topic.traffic.last_received_ms,
        messages_in=topic.traffic.messages_in,
        messages_out=topic.traffic.messages_out,
        invalid=topic.traffic.invalid,
        last_error=topic.join.last_error,
        access=settings.access,
        roles=tuple(map(topic.role_of, supervisor.neighbors)),
        state_bytes=settings.state_bytes,
    )
