"""Takes a message back, together with its numbered edits."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from itertools import chain

import anyio

from kukuri_sidecar.errors import SidecarError, UnknownMessage
from kukuri_sidecar.rooms.history.files import DUE, HAS_EDITED
from kukuri_sidecar.rooms.history.folding import attachment_of
from kukuri_sidecar.rooms.history.opening import Found, writer_of
from kukuri_sidecar.rooms.history.queries.matching import Filter
from kukuri_sidecar.rooms.history.queries.query import STEP_ROWS, Query
from kukuri_sidecar.rooms.history.steps import Background, Steps, run
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import TIME_BYTES, position_of, retraction_scope
from kukuri_sidecar.wire.ids import MessageId
from kukuri_sidecar.wire.reconcile import Kind

POLL_S, RETRY_S = 0.005, 10.0

RetractOther = Callable[[Envelope, MessageId], Awaitable[None]]


async def retract(history: TopicHistory, name: MessageId, of_other: RetractOther | None) -> None:
    """Replace a stored message and its edits by retractions, and offer those. Raises UnknownMessage."""
    found = run(_doomed(history, name, may_be_other=of_other is not None), history.turn)
    for message, its_name in found if isinstance(found, list) else await found:
        await retract_one(history, message, its_name, of_other)


async def retract_one(
    history: TopicHistory, message: Envelope, name: MessageId, of_other: RetractOther | None
) -> None:
    """Retract just this message. Without a neighbour, raises StorageError if that cannot be saved."""
    is_own = message.author == history.topic.context.secret.endpoint_id
    store, position = history.store, position_of(message)
    while is_own and (history.topic.access.awaits_disk() or position[TIME_BYTES:] in store.staged):
        await store.settle()
        await store.database.writer.drained()
        await anyio.lowlevel.checkpoint()
    history.topic.require_writable()
    if is_own:
        if history.topic.join.neighbors:
            _retract_own(history, message, name)
        elif store.is_new(Kind.RETRACTION, position):
            content = _seal(history, message, name)
            if envelope := parse_envelope(content):
                await history.retract_alone(envelope, content).wait()
    elif of_other:
        await of_other(message, name)


def sweep(history: TopicHistory) -> None:
    """Begin to retract this device's edits that a retraction has missed, as it was made elsewhere."""
    history.part(Background).start(_sweep(history))


def _sweep(history: TopicHistory) -> Steps[None]:
    notes, access = history.store.notes, history.topic.access
    while due := notes.below(DUE, 1):
        try:
            with suppress(UnknownMessage):
                row = yield from Query(history, Filter()).find(due[0], likely=Kind.RETRACTION)
                # A retraction can name anybody's id. Only one in a place of our own is about our message.
                if row.kind == Kind.RETRACTION and (envelope := parse_envelope(row.content)):
                    devices = history.own_devices[:1] if history.ours.wrote(envelope) else ()
                    for edit in (yield from _numbered_edits(history, due[0], envelope, devices)):
                        while access.awaits_disk():
                            yield POLL_S
                        _retract_own(history, edit.envelope, message_id(edit.row.content))
        except SidecarError:  # The disk fails, or this device is out of its group.
            yield RETRY_S
            continue
        notes.unsaved[DUE + due[0]] = None
        history.save()
        yield 0


def _doomed(
    history: TopicHistory, name: MessageId, *, may_be_other: bool
) -> Steps[list[tuple[Envelope, MessageId]]]:
    """Return what to retract. The message comes first, so that it never lives on without its edits."""
    access, own_id = history.topic.access, history.topic.context.secret.endpoint_id
    row = yield from Query(history, Filter()).find(name)
    if (message := parse_envelope(row.content)) is None:
        raise UnknownMessage("the history of this node has no message with this id")
    if row.kind == Kind.RETRACTION and (message.author == own_id or access.has_persons):
        return []
    if message.author != own_id and not may_be_other:
        raise UnknownMessage("this message has another author, and only its author can take it back")
    if access.is_private(message) and not history.ours.wrote(message):
        return [(message, name)]  # To know its edits would reveal the receiver.
    devices = access.devices_of(message.person) if message.person else [own_id]
    has_edited = history.store.notes.get(HAS_EDITED) is not None
    editors = [one for one in devices if one != own_id or has_edited]
    edits = yield from _numbered_edits(history, name, message, editors)
    # Another device's edit costs a record in the group's log for ever, so ``sweep`` there erases the others.
    due = [one for one in edits[:-1] if one.envelope.author == own_id or access.has_gone(one.envelope.author)]
    return [(message, name), *((one.envelope, message_id(one.row.content)) for one in edits[-1:] + due)]


def _numbered_edits(
    history: TopicHistory, name: bytes, target: Envelope, devices: Sequence[bytes]
) -> Steps[list[Found]]:
    """Read only these devices' messages rather than build an index that the room may have no use for."""
    if not devices:
        return []
    if history.topic.access.hides(target):
        return (yield from _hidden_edits(history, name, writer_of(target), devices))
    from kukuri_sidecar.rooms.history.queries.folds import scan

    if history.index and history.index.is_timeline:
        folds = yield from Query(history, Filter(folded=True)).folds()
    else:
        folds = yield from scan(history, chain(*(history.store.by_author(one, STEP_ROWS) for one in devices)))
    return [one for one in folds.numbered_edits(name, writer_of(target)) if one.envelope.author in devices]


def _hidden_edits(
    history: TopicHistory, name: bytes, writer: bytes, devices: Sequence[bytes]
) -> Steps[list[Found]]:
    """Folds lack these."""
    edits: dict[tuple[int, bytes], Found] = {}
    for rows in chain(*(history.store.by_author(one, STEP_ROWS) for one in devices)):
        for one in filter(None, (Found.of(history.topic.access, row, with_hidden=True) for row in rows)):
            edit = attachment_of(one.content) if writer_of(one.envelope) == writer else None
            if edit and edit.target == name and edit.emoji is None and edit.number:
                edits[edit.number, one.row.position] = one
        yield 0
    return [edits[key] for key in sorted(edits)]


def _retract_own(history: TopicHistory, message: Envelope, name: MessageId) -> None:
    history.replace(_seal(history, message, name), tells_host=False)
    history.offer()


def _seal(history: TopicHistory, message: Envelope, name: MessageId) -> bytes:
    topic = history.topic
    topic.access.require_writer()
    return topic.access.seal(
        *(topic.context.secret, bytes(name), topic.context.rng.getrandbits),
        ts_ms=message.ts_ms,
        session=message.session,
        seq=message.seq,
        scope=retraction_scope(topic.topic_id),
    )
