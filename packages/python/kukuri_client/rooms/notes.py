"""The sidecar's warnings as items that an app can word. docs/reference/notes.md lists the codes."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from kukuri_client.session import Json


@dataclass(frozen=True)
class Note:
    """One matter to tell the user. Show the English ``message`` if you do not know the ``code``."""

    code: str
    message: str
    values: Json


class Noted(str):
    """A warning in English, or an invitation that needs approval, with the call's ``notes``."""

    notes: list[Note]


class Preview(Noted):
    """What a call would say. With any ``reasons``, it fails with ``last_copy`` unless it has ``discard``."""

    reasons: list[str]


def notes_of(told: Mapping[str, Any]) -> list[Note]:
    """Return the notes of a result."""
    return [Note(one["code"], one["message"], one["values"]) for one in told.get("notes") or ()]


def noted(text: str, told: Mapping[str, Any]) -> Noted:
    """Return a text with the notes of a result."""
    made = Noted(text)
    made.notes = notes_of(told)
    return made


def warning_of(told: Mapping[str, Any]) -> Noted | None:
    """Return the ``note`` of a result."""
    return noted(told["note"], told) if told.get("note") else None


def preview_of(told: Mapping[str, Any]) -> Preview | None:
    """Return the result of a dry run, or None if there is nothing to ask the user."""
    reasons = list(told.get("reasons", ()))
    if not (reasons or told.get("note")):
        return None
    made = Preview(told.get("note") or f"this would lose a last copy: {', '.join(reasons)}")
    made.notes, made.reasons = notes_of(told), reasons
    return made


def without(warning: Noted | None, code: str) -> Noted | None:
    """Return a warning without a note that no longer holds."""
    if warning is None or all(one.code != code for one in warning.notes):
        return warning
    rest = [one for one in warning.notes if one.code != code]
    made = Noted("; ".join(one.message for one in rest))
    made.notes = rest
    return made or None


def log_warning(warning: Noted | None) -> None:
    """Log a warning, if there is one. Its record has the attribute ``notes``."""
    if warning:
        logging.getLogger("kukuri").warning("%s", str(warning), extra={"notes": warning.notes})
