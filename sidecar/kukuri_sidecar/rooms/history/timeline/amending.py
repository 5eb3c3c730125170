"""Prepares our edits and reactions. Hold ``turn_of`` until the result is published."""

from __future__ import annotations

import json
from collections.abc import Mapping

import anyio

from kukuri_sidecar.errors import InvalidParams, NotPermitted, UnknownMessage
from kukuri_sidecar.rooms.history import folding
from kukuri_sidecar.rooms.history.files import HAS_EDITED
from kukuri_sidecar.rooms.history.opening import Found, writer_of
from kukuri_sidecar.rooms.history.queries.folds import Folds
from kukuri_sidecar.rooms.history.queries.matching import Filter
from kukuri_sidecar.rooms.history.queries.query import Query
from kukuri_sidecar.rooms.history.steps import Steps
from kukuri_sidecar.rooms.history.topic_history import TopicHistory


def turn_of(history: TopicHistory) -> anyio.Lock:
    """Return the lock by which edits and reactions take turns, as each depends on those before it."""
    return history.part(_new_lock)


def _new_lock(_: TopicHistory) -> anyio.Lock:
    return anyio.Lock()


def edit(history: TopicHistory, name: bytes, fields: Mapping[str, object]) -> Steps[tuple[Found, bytes]]:
    """Return a message and its next edit. Raises UnknownMessage, NotPermitted or InvalidParams."""
    target, folds = yield from _target(history, name)
    own_id = history.topic.context.secret.endpoint_id
    if writer_of(target.envelope) != (history.topic.access.person_of(own_id) or own_id):
        raise NotPermitted("only its author can edit a message", needs="nobody")
    if folding.fields_of(target.content) is None:
        raise _invalid("message_id", "only a message that is a JSON object has fields to edit")
    changes: dict[str, object] = dict(fields)
    for field in folding.FIXED_FIELDS:  # A host may pass all that the message has.
        if changes.pop(field, was := target.content.field(field)) != was:
            raise _invalid(f"fields.{field}", "an edit cannot change this field: send a new message")
    last = folds.edit_of(target)
    # The time ranks edits that know nothing of each other, and the count overrules a wrong clock.
    number = min(max(last.number + 1 if last else 1, history.topic.context.wall_ms()), folding.LAST_NUMBER)
    known = {**changes, **last.fields} if last else changes
    present = folds.contents([target])[0].value
    changes = {field: one for field, one in changes.items() if not _has(present, field, one)}
    history.store.notes.unsaved[HAS_EDITED] = b""
    return target, folding.encode_edit(name, number, changes, known)


def _has(message: object, field: str, value: object) -> bool:
    """Compare as JSON, in which 1 is not true."""
    if not isinstance(message, dict) or field not in message:
        return False
    return json.dumps(message[field], sort_keys=True) == json.dumps(value, sort_keys=True)


def reactions(history: TopicHistory, name: bytes, emoji: str) -> Steps[tuple[Found, list[Found]]]:
    """Return a message, and our reactions to it with an emoji. Raises UnknownMessage or InvalidParams."""
    target, folds = yield from _target(history, name)
    return target, folds.own_reactions(target, emoji)


def _target(history: TopicHistory, name: bytes) -> Steps[tuple[Found, Folds]]:
    history.topic.access.require_writer()
    query = Query(history, Filter(folded=True))
    yield from query.indexed()
    if (target := Found.of(history.topic.access, (yield from query.find(name)))) is None:
        raise UnknownMessage("the message with this id was retracted, or this device cannot read it")
    if folding.attachment_of(target.content):
        raise _invalid("message_id", "this is itself an edit or a reaction: pass the id of its target")
    return target, (yield from query.folds())


def _invalid(path: str, reason: str) -> InvalidParams:
    return InvalidParams(f"{path}: {reason}", path=path, reason=reason)
