"""Converts node events to the events of the API. Imported with the node, not at the start."""

from __future__ import annotations

from typing import assert_never

from kukuri_sidecar.node import events as node
from kukuri_sidecar.rpc import events
from kukuri_sidecar.rpc.methods.values import MS_PER_S, literal, node_info_fields


def translate(event: node.NodeEvent) -> events.Event:
    """Convert a node event for the host application."""
    match event:
        case node.TopicMessage():
            return events.TopicMessageEvent(
                topic_id=event.topic_id.hex(),
                message_id=event.message_id.hex(),
                payload_b64=event.payload,
                delivered_from=event.delivered_from.hex(),
                scope="neighbors" if event.round is None else "swarm",
                round=event.round,
                author=None if event.author is None else event.author.hex(),
                verified=event.author is not None,
                author_session=event.author_session,
                author_seq=event.author_seq,
            )
        case node.CandidateFound():
            return events.PeerFoundEvent(
                endpoint_id=None if event.endpoint_id is None else event.endpoint_id.hex(),
                source="rendezvous",
                addresses=[] if event.address is None else [str(event.address)],
                relay_urls=[],
                topic_id=event.topic_id.hex(),
                request_id=None,
            )
        case node.EndpointFound():
            return events.PeerFoundEvent(
                endpoint_id=event.endpoint_id.hex(),
                source=literal(event.source),
                addresses=[str(address) for address in event.addresses],
                relay_urls=list(event.relay_urls),
                topic_id=None,
                request_id=event.request_id,
            )
        case node.RecordPublished():
            return events.PublishedEvent(
                sink=literal(event.sink), ok=event.ok, error=event.error, next_at_ms=event.next_at_ms
            )
        case node.ProviderAsked():
            return events.ProviderRequestEvent(
                request_id=event.request_id,
                provider=event.provider,
                kind=event.kind,
                endpoint_id=event.endpoint_id.hex(),
                topic_id=None if event.topic_id is None else event.topic_id.hex(),
                ticket=event.ticket,
                timeout_ms=round(MS_PER_S * event.timeout_s),
            )
        case node.NodeChanged():
            return events.NodeChangedEvent(**node_info_fields(event.info))
        case node.HealthChanged():
            return events.HealthChangedEvent(
                overall=event.overall, online=literal(event.online), changed=dict(event.changed)
            )
        case node.SourceChanged():
            return events.SourceChangedEvent(
                source=literal(event.source),
                state=event.state,
                detail=event.detail,
                last_error=event.last_error,
            )
        case node.Checked():
            return events.DiagnosticsResultEvent(
                request_id=event.request_id,
                id=literal(event.id),
                status=event.status,
                evidence=event.evidence,
                advice_id=event.advice_id,
                advice=event.advice,
            )
        case node.PeerChanged():
            return events.PeerStateEvent(
                endpoint_id=event.endpoint_id.hex(),
                state=literal(event.state),
                path=literal(event.path),
                rtt_ms=event.rtt_ms,
                reason=event.reason,
            )
        case node.TopicChanged():
            return events.TopicStateEvent(
                topic_id=event.topic_id.hex(),
                state=literal(event.state),
                neighbors=event.neighbors,
                next_attempt_at_ms=event.next_attempt_at_ms,
                reason=event.reason,
            )
        case node.NeighborUp():
            return events.NeighborUpEvent(topic_id=event.topic_id.hex(), endpoint_id=event.endpoint_id.hex())
        case node.NeighborDown():
            return events.NeighborDownEvent(
                topic_id=event.topic_id.hex(),
                endpoint_id=event.endpoint_id.hex(),
                reason=literal(event.reason),
            )
        case node.TopicInvalid():
            return events.TopicInvalidEvent(
                topic_id=event.topic_id.hex(),
                count=event.count,
                reason=event.reason,
                delivered_from=event.delivered_from.hex(),
            )
        case node.TopicPublished():
            return events.TopicPublishedEvent(
                topic_id=event.topic_id.hex(),
                message_id=event.message_id.hex(),
                state=literal(event.state),
                acked_by=event.acked_by,
            )
        case _:
            assert_never(event)
