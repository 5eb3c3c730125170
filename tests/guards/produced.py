"""Records the event types and error kinds that sidecars sent during a run; ``test_produced`` checks them."""

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

is_whole_run = False  # set during collection
EVENTS: set[str] = set()
KINDS: set[str] = set()

# Fields that contain an error kind as a plain string.
_PLACES = ("last_error", "source_errors", "error", "reason", "failures")


def note(message: Any) -> None:  # any JSON value
    """Examine one line of a sidecar: a response, a batch of them or an event."""
    if isinstance(message, list):
        for part in message:
            note(part)
    elif message.get("method") == "event":
        EVENTS.add(message["params"]["type"])
        KINDS.update(_strings(message["params"]))
    elif "error" in message:
        if message["error"]["message"] == "as asked":  # by ``toy.fail`` or the fake node
            return
        KINDS.add(message["error"]["data"]["kind"])
        KINDS.update(_strings(message["error"]["data"]["details"]))
    elif "result" in message:  # otherwise a log line: some hosts have both on one pipe
        KINDS.update(_strings(message["result"]))


def save(folder: Path) -> None:
    """Leave what this process has seen for a later one."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / f"{os.getpid()}.json").write_text(json.dumps([sorted(EVENTS), sorted(KINDS)]))


def load(folder: Path) -> None:
    """Add what earlier processes have seen."""
    for file in folder.glob("*.json"):
        events, kinds = json.loads(file.read_text())
        EVENTS.update(events)
        KINDS.update(kinds)


def _strings(value: Any) -> Iterator[str]:
    """Yield the strings in fields that may contain an error kind."""
    if isinstance(value, list):
        for entry in value:
            yield from _strings(entry)
    elif isinstance(value, dict):
        for key, inner in value.items():
            if key in _PLACES:
                found = inner.values() if isinstance(inner, dict) else (inner,)
                yield from (kind for kind in found if isinstance(kind, str))
            else:
                yield from _strings(inner)
