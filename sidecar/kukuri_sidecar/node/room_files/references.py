"""Finds the references to files in a topic's stored messages and state, a step at a time."""

from __future__ import annotations

from kukuri_sidecar.node.history.topic_history import TopicHistory
from kukuri_sidecar.node.room_files.index import Noted
from kukuri_sidecar.node.shared_state.replica import Replica
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.reconcile import Kind
from kukuri_sidecar.wire.room_files import ENTRY, MESSAGE, Reference, tickets_in
from kukuri_sidecar.wire.state import open_item

STEP_ROWS = 128


def in_history(history: TopicHistory, after: int) -> tuple[list[Noted], int]:
    """Return the references of the next rows, and where they end. A retraction has none left."""
    store, news = history.store, []
    rows = store.arrived(after, store.last, STEP_ROWS)
    for row in rows:
        envelope = parse_envelope(row.content)
        payload = history.topic.access.open(envelope) if envelope and row.kind == Kind.MESSAGE else None
        tickets = tickets_in(payload or b"")
        if envelope and (tickets or row.kind == Kind.RETRACTION):
            news.append(Noted(MESSAGE + row.position[TIME_BYTES:], row.position, envelope.author, tickets))
    return news, rows[-1].arrival if rows else store.last if history.is_whole else after


def in_state(replica: Replica, after: int) -> tuple[list[Noted], int]:
    """Return the references of the next writes, and where they end.

    A keeper notes only writes that just delete: any value may refer to the same files, as members will tell.
    """
    store, access, news = replica.store, replica.topic.access, []
    rows = store.arrived(after, STEP_ROWS)
    for _, write in rows:
        author = write.envelope.author
        if access.name == "keeper" and any(item.has_value for item in write.items):
            continue
        for item in write.items:
            if item.body or not item.has_value:
                _, value = open_item(access, write.envelope, item) or (b"", b"")
                news.append(Noted(ENTRY + item.slot, write.position, author, tickets_in(value)))
    return news, rows[-1][0] if rows else store.last if replica.is_whole else after


def is_outdated(reference: Reference, history: TopicHistory | None, replica: Replica | None) -> bool:
    """Return whether a member, who may have been away, tells of what we know to be gone."""
    kind, name = reference.anchor[:1], reference.anchor[1:]
    if not reference.names:
        return False
    if kind == ENTRY:
        return replica is None or replica.store.position_of(name) > reference.position
    if history is None or name != reference.position[TIME_BYTES:]:
        return True
    return history.store.kind_of(name) == Kind.RETRACTION or reference.position < history.store.start()
