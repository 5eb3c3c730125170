"""Opens stored messages for their readers."""

from __future__ import annotations

from typing import NamedTuple

from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history.content import Content
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.reconcile import Kind


def content_of(
    access: TopicAccess, envelope: Envelope, *, with_private: bool = True, with_hidden: bool = False
) -> Content | None:
    """Return what an envelope says, or None if we cannot read it or an admin has hidden it."""
    if not with_hidden and access.hides(envelope):
        return None
    if (payload := access.open(envelope)) is not None:
        return Content(payload, envelope)
    private = access.open_private(envelope) if with_private else None
    return Content(private.payload, envelope, private.to_person, private.other_person) if private else None


def id_of(access: TopicAccess, row: Row) -> bytes | None:
    """Return the id of a message, or the one that a retraction names."""
    if row.kind == Kind.MESSAGE:
        return message_id(row.content)
    envelope = parse_envelope(row.content)
    content = content_of(access, envelope, with_hidden=True) if envelope else None
    return content.payload if content else None


def writer_of(envelope: Envelope) -> bytes:
    """Return who may edit a message, and who counts once for a reaction: the person, or else the device."""
    return envelope.person or envelope.author


class Found(NamedTuple):
    """A stored message that we can read."""

    row: Row
    envelope: Envelope
    content: Content

    @classmethod
    def of(cls, access: TopicAccess, row: Row, *, with_hidden: bool = False) -> Found | None:
        """Open a row; None for a retraction too."""
        envelope = parse_envelope(row.content) if row.kind == Kind.MESSAGE else None
        content = content_of(access, envelope, with_hidden=with_hidden) if envelope else None
        return cls(row, envelope, content) if envelope and content else None


class Ours(NamedTuple):
    """Whose messages are the user's own: of this device, those it was restored from, and its persons."""

    devices: tuple[bytes, ...]
    persons: tuple[bytes, ...] = ()

    def wrote(self, envelope: Envelope) -> bool:
        """Return whether one of them is the author."""
        return envelope.author in self.devices or envelope.person in self.persons
