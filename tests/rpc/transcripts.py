"""Reads a golden transcript and compares what a process says with it.

    # a comment
    --> what the host writes, as it is
    <-- what the sidecar writes next, as JSON
    exit 0      (after the host has closed stdin; its last line)

A step with a number before it (`2-->`, `2<--`, `2exit 0`) belongs to another sidecar and its host.

A string `"<...>"` in an expectation is a placeholder: `<any>`, a JSON type (`<int>`, `<str>`, `<bool>`,
`<object>`, `<array>`), or a name with a capital (`<Topic>`), which binds at its first use, must be the same
later and may stand inside what the host writes.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any  # any JSON value

EXAMPLES = Path(__file__).parents[2] / "rpc-schema" / "examples"

TYPES: dict[str, tuple[type, ...]] = {
    "<any>": (object,),
    "<int>": (int,),
    "<str>": (str,),
    "<bool>": (bool,),
    "<object>": (dict,),
    "<array>": (list,),
}
# Members that events have gained since release 0.1.0, whose transcripts must pass unchanged.
ADDED = {"topic.message": ["late", "author_time_ms"], "topic.published": ["reason"]}
# Members that came after release e5cf3de5, with the member that they follow. A transcript may leave them out.
LATER = {
    "access": ["remembered", "history", "presence", "shared_state", "follow", "roles"],
    "neighbors": ["author_session", "author_seq", "author_time_ms"],
    "payload_b64": ["roles"],
    "reason": ["role"],
    "before": ["after"],
    "cursor_name": ["to_person", "delivery", "other_person"],
    "keepers": ["in_doubt", "doubt", "is_last_admin", "pending_handovers", "away"],
}
OF_GROUPS = ("person", "standing")  # It may leave these out where null.
# The members that some results had in that release, and what each has gained.
GAINED = {
    ("invitation_id", "role", "person", "uses", "used_by", "expires_at_ms", "state"): {"heard": "<bool>"},
    ("topic_id", "state", "mode", "max_payload_bytes", "created"): {
        "note": None,
        "name": "<any>",
        "access": "public",
    },
    ("graceful", "left_topics", "closed_connections", "unsent_messages"): {"storage_error": None},
    (
        "topic_id",
        "name",
        "state",
        "mode",
        "path",
        "neighbors",
        "known_peers",
        "missing_bootstrap",
        "remember",
        "max_payload_bytes",
        "join_attempts",
        "next_attempt_at_ms",
        "last_received_ms",
        "messages_in",
        "messages_out",
        "invalid",
        "lagged",
        "last_error",
    ): {"access": "public"},
    ("endpoint_id", "greeting", "invitation_id"): {"claimed_at_ms": "<int>"},
    ("subscription",): {"warnings": []},
    ("changed", "persisted"): {"warnings": "<array>"},
}
# What results gained after release 0.2.0, by a member that only they have.
OPTIONAL = {
    "created": ["fingerprint"],
    "udp_blocked": ["working_offline"],
    "note": ["notes"],
    "warnings": ["notes"],
    "excess": ["read_only"],
    "used_by": ["approval", "made_at_ms", "seen_at_ms", "withdrawal_unheard", "used_late_by"],
    "is_last_admin": [
        "admins_only",
        "expiry_hours",
        "hidden",
        "join_requests",
        "join_requests_full",
        "awaits_approval",
        "request",
        "other_device_asks",
    ],
    "join_attempts": [
        "joined_at_ms",
        "mirror",
        "free_files",
        "index",
        "max_message_bytes",
        "allow_unsigned",
        "author_per_s",
        "rendezvous_schemes",
        "history",
        "presence",
    ],
}
NAME = re.compile(r"<[A-Z]\w*>")
STEP = re.compile(r"(\d?)(-->|<--|exit) (.*)")


class Transcript:
    """One file; ``names`` contains the values bound to its placeholders."""

    def __init__(self, path: Path) -> None:
        self.names: dict[str, Json] = {}
        self.lines = [line for line in path.read_text().splitlines() if line and not line.startswith("#")]

    def steps(self) -> Iterator[tuple[str, str, str]]:
        """Yield (process number, `-->`, `<--` or `exit`, the rest of the line)."""
        for line in self.lines:
            step = STEP.fullmatch(line)
            if step is None:
                raise ValueError(f"neither comment nor step: {line}")
            yield step[1], step[2], step[3]

    def written(self, text: str) -> bytes:
        """Return the line that the host writes, with its placeholders replaced."""
        return NAME.sub(lambda found: str(self.names[found[0]]), text).encode() + b"\n"

    def difference(self, wanted: Json, got: Json, path: str = "$") -> str | None:
        """Return the first difference between ``got`` and ``wanted``, or None."""
        if isinstance(wanted, str) and wanted in TYPES:
            is_bool_for_int = wanted == "<int>" and isinstance(got, bool)
            return (
                None
                if isinstance(got, TYPES[wanted]) and not is_bool_for_int
                else f"{path}: {got!r} is no {wanted}"
            )
        if isinstance(wanted, str) and NAME.fullmatch(wanted):
            bound = self.names.setdefault(wanted, got)
            return None if bound == got else f"{path}: {wanted} was {bound!r}, is {got!r}"
        if isinstance(wanted, dict) and isinstance(got, dict):
            if gained := GAINED.get(tuple(wanted)):
                wanted = wanted | gained
            later = LATER.get(next(reversed(wanted), ""), [])
            later = [*later, *(key for key in OF_GROUPS if got.get(key) is None)]
            later += [key for mark, keys in OPTIONAL.items() if mark in got for key in keys]
            got = {key: value for key, value in got.items() if key in wanted or key not in later}
            if list(got) not in (list(wanted), [*wanted, *ADDED.get(str(wanted.get("type")), [])]):
                return f"{path}: members {list(got)} instead of {list(wanted)}"
            pairs = ((wanted[key], got[key], f"{path}.{key}") for key in wanted)
        elif isinstance(wanted, list) and isinstance(got, list):
            if len(wanted) != len(got):
                return f"{path}: {len(got)} entries instead of {len(wanted)}"
            pairs = (
                (one, other, f"{path}[{i}]") for i, (one, other) in enumerate(zip(wanted, got, strict=True))
            )
        else:
            return (
                None
                if type(wanted) is type(got) and wanted == got
                else f"{path}: {got!r} instead of {wanted!r}"
            )
        return next(filter(None, (self.difference(*pair) for pair in pairs)), None)


def parse(text: str) -> Json:
    """Parse an expectation."""
    return json.loads(text)
