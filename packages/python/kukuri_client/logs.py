"""Passes the sidecar's stderr to the application's logger or function."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Union

from kukuri_client.session import json_object

Log = Union[logging.Logger, Callable[[str], object]]  # noqa: UP007 - Python 3.9 evaluates this line

_LEVELS = {"debug": logging.DEBUG, "info": logging.INFO, "warning": logging.WARNING, "error": logging.ERROR}


def warn_of_unsaved(storage_error: str | None) -> None:
    """Log that a node has closed without saving everything, if so."""
    if storage_error:
        logging.getLogger("kukuri").warning("not everything is saved: %s", storage_error)


def forward(log: Log, line: bytes) -> None:
    """Pass on one line. A function gets its text; a logger gets a record at the sidecar's own level."""
    text = line.decode(errors="replace").rstrip("\r\n")
    if callable(log):
        log(text)
        return
    level = text.partition(" ")[0]  # the sidecar's text format starts with the level
    fields = json_object(line)
    if fields.keys() >= {"level", "module", "message"}:
        level = fields["level"]
        text = f"{fields['module']}: {fields['message']}\n{fields.get('traceback', '')}".rstrip()
    log.log(_LEVELS.get(level, logging.WARNING), "%s", text)
