"""Takes a message back."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import anyio

from kukuri_sidecar.errors import UnknownMessage
from kukuri_sidecar.node.history.matching import Filter
from kukuri_sidecar.node.history.query import Query, run
from kukuri_sidecar.node.history.topic_history import TopicHistory
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.history import retraction_scope
from kukuri_sidecar.wire.ids import MessageId
from kukuri_sidecar.wire.reconcile import Kind

RetractOther = Callable[[Envelope, MessageId], Awaitable[None]]


async def retract(history: TopicHistory, name: MessageId, of_other: RetractOther | None) -> None:
    """Replace a stored message by a retraction, and offer that. Raises UnknownMessage."""
    topic, secret = history.topic, history.topic.context.secret
    found = run(Query(history, Filter()).find(name), anyio.Lock())
    row = found if isinstance(found, Row) else await found
    if (message := parse_envelope(row.content)) is None:
        raise UnknownMessage("the history of this node has no message with this id")
    if row.kind == Kind.RETRACTION and (message.author == secret.endpoint_id or topic.access.has_persons):
        return
    if message.author != secret.endpoint_id:
        if of_other is None:
            raise UnknownMessage("this message has another author, and only its author can take it back")
        await of_other(message, name)
        return
    while topic.access.awaits_disk():
        await history.store.database.writer.drained()
    topic.access.require_writer()
    content = topic.access.seal(
        *(secret, bytes(name), topic.context.rng.getrandbits),
        ts_ms=message.ts_ms,
        session=message.session,
        seq=message.seq,
        scope=retraction_scope(topic.topic_id),
    )
    history.replace(content, tells_host=False)
    history.offer()
