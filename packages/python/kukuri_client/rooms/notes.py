"""The sidecar's warnings as items that an app can word. docs/reference/notes.md lists the codes."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeVar

from kukuri_client.session import Json

if TYPE_CHECKING:
    from kukuri_client.schema import ProfileBackupResult, ProfileRestoreResult

_Result = TypeVar("_Result", "ProfileBackupResult", "ProfileRestoreResult")


@dataclass(frozen=True)
class Note:
    """One matter to tell the user. Show the English ``message`` if you do not know the ``code``."""

    code: str
    message: str
    values: Json


class Noted(str):
    """A warning in English, or an invitation that needs approval, with the call's ``notes``."""

    notes: list[Note]


def notes_of(told: Mapping[str, Any]) -> list[Note]:
    """Return the notes of a result. The ``note`` of a sidecar up to 0.8.0 gets the code ``unknown``."""
    if "notes" not in told and told.get("note"):
        return [Note("unknown", told["note"], {})]
    return [Note(one["code"], one["message"], one["values"]) for one in told.get("notes") or ()]


def with_notes(told: _Result) -> _Result:
    """Return the result of a backup or a restore, with ``notes`` even from a sidecar up to 0.8.0."""
    told.setdefault("notes", [{"code": "unknown", "message": one, "values": {}} for one in told["warnings"]])
    return told


def noted(text: str, told: Mapping[str, Any]) -> Noted:
    """Return a text with the notes of a result."""
    made = Noted(text)
    made.notes = notes_of(told)
    return made


def warning_of(told: Mapping[str, Any]) -> Noted | None:
    """Return the ``note`` of a result."""
    return noted(told["note"], told) if told.get("note") else None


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
