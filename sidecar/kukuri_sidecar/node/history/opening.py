"""Opens stored messages for their readers."""

from __future__ import annotations

from kukuri_sidecar.node.history.matching import Content
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.reconcile import Kind


def content_of(access: TopicAccess, envelope: Envelope, *, with_private: bool = True) -> Content | None:
    """Return what an envelope says, or None if we cannot read it."""
    if (payload := access.open(envelope)) is not None:
        return Content(payload)
    private = access.open_private(envelope) if with_private else None
    return Content(private.payload, private.to_person, private.other_person) if private else None


def id_of(access: TopicAccess, row: Row) -> bytes | None:
    """Return the id of a message, or the one that a retraction names."""
    if row.kind == Kind.MESSAGE:
        return message_id(row.content)
    envelope = parse_envelope(row.content)
    content = content_of(access, envelope) if envelope else None
    return content.payload if content else None


def is_ours(envelope: Envelope, device: bytes, person: bytes | None) -> bool:
    """Return whether this device, or in a group its person, is the author."""
    return envelope.author == device or (person is not None and envelope.person == person)
