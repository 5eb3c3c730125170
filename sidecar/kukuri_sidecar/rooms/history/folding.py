"""What edits and reactions look like as messages, and what an edit makes of its target."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

import msgspec

from kukuri_sidecar.rooms.history.content import Content

NUMBER = "edit_number"
FIXED_FIELDS = ("kind", "target", NUMBER)  # An edit needs them for itself.
LAST_NUMBER = 2**53 - 1
MAX_EMOJI_CHARS = 64  # Ours: the longest emoji has 10, and the rest is for names such as `:party_parrot:`.
MAX_EMOJIS = 32
EMOJI_STYLE = "\ufe0f"  # Keyboards differ in whether they add this variation selector.

Fields = dict[str, msgspec.Raw]
_ID = re.compile("[0-9a-f]{64}")


class Attachment(NamedTuple):
    """An edit, or with ``emoji`` a reaction. Without ``target`` it counts for no message."""

    target: bytes | None
    emoji: str | None = None
    number: int = 0


def attachment_of(content: Content) -> Attachment | None:
    """Return None for every other message."""
    if b"target" not in content.payload and b"\\u" not in content.payload:
        return None
    kind, target = content.field("kind"), content.field("target")
    if kind not in ("edit", "reaction") or not isinstance(target, str):
        return None
    name = bytes.fromhex(target) if _ID.fullmatch(target) else None
    if kind == "edit":
        number = content.field(NUMBER)
        return Attachment(name, None, number if type(number) is int and 0 < number <= LAST_NUMBER else 0)
    emoji = content.field("emoji")
    return Attachment(name, emoji) if isinstance(emoji, str) and is_emoji(emoji) else Attachment(None)


def is_emoji(text: str) -> bool:
    """Return whether a text can be a reaction. Half of a character could not be put into an answer."""
    return 0 < len(text) <= MAX_EMOJI_CHARS and not any("\ud800" <= one <= "\udfff" for one in text)


def fields_of(content: Content) -> Fields | None:
    """Return the fields of a JSON object, with their values as they were written."""
    if not isinstance(value := content.value, dict):
        return None
    try:
        return msgspec.json.decode(content.payload, type=Fields)
    except (msgspec.DecodeError, UnicodeError):  # JavaScript writes the half of an emoji that was cut.
        try:
            return {name: msgspec.Raw(json.dumps(one, allow_nan=False)) for name, one in value.items()}
        except ValueError:
            return None


def changes_of(edit: Content) -> Fields:
    """Return the fields that an edit changes or repeats."""
    return {name: value for name, value in (fields_of(edit) or {}).items() if name not in FIXED_FIELDS}


def merged(heads: Iterable[Content], edits: Iterable[Content]) -> Fields:
    """Return each field's latest change, given the last edit of each session and all edits, newest first.

    An edit repeats all that its device knew, so ``edits`` is read only while the heads disagree.
    """
    fields: Fields = {}
    disputed: set[str] = set()
    for head in heads:
        disputed.update(name for name, one in changes_of(head).items() if fields.setdefault(name, one) != one)
    for edit in edits if disputed else ():
        for name, value in reversed((fields_of(edit) or {}).items()):
            if name == NUMBER:
                break
            if name in disputed:
                disputed.remove(name)
                fields[name] = value
        if not disputed:
            break
    return fields


def edited(original: Content, changes: Fields) -> bytes | None:
    """Return a message's present payload, or None if it is no JSON object and so cannot be edited."""
    fields = fields_of(original)
    return None if fields is None else _encode(fields | changes)


def encode_edit(
    target: bytes, number: int, changes: Mapping[str, object], known: Mapping[str, object] | None = None
) -> bytes:
    """Return the payload of an edit. It repeats ``known`` before its number, for who lacks earlier edits."""
    repeated = {name: one for name, one in (known or {}).items() if name not in changes}
    return _encode({"kind": "edit", "target": target.hex(), **repeated, NUMBER: number, **changes})


def encode_reaction(target: bytes, emoji: str) -> bytes:
    """Return the payload of a reaction."""
    return _encode({"kind": "reaction", "target": target.hex(), "emoji": emoji})


def _encode(fields: Mapping[str, object]) -> bytes:
    pairs = (json.dumps(name).encode() + b":" + msgspec.json.encode(one) for name, one in fields.items())
    return b"{%b}" % b",".join(pairs)
