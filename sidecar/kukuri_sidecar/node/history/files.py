"""The names of history files, and the traces of files whose limits nobody has noted."""

from __future__ import annotations

import re
from contextlib import suppress

from kukuri_sidecar.node.storage.profile import Profile, backup_names
from kukuri_sidecar.node.topics.traces import Traces
from kukuri_sidecar.wire.ids import TopicId

_NAME = r"history-([0-9a-f]{64})(\.private)?\.sqlite"


def file_name(topic_id: TopicId, is_private: bool) -> str:
    """Return the name of a topic's history file."""
    # A public topic with the same id must neither serve nor add to a private topic's messages.
    return f"history-{topic_id.hex()}{'.private' if is_private else ''}.sqlite"


def all_names(name: str) -> list[str]:
    """Return the names of a history file, its spare file, and the journals and backups of both."""
    files = (name, f"{name}.spare")
    return [one for file in files for one in (file, f"{file}-journal", *backup_names(file))]


def trace_files(profile: Profile, traces: Traces, wall_ms: int) -> None:
    """Add the traces of files that a released sidecar has left. Blocks: call it in a thread."""
    with suppress(OSError):
        for path in sorted(profile.path.glob("history-*.sqlite")):
            if match := re.fullmatch(_NAME, path.name):
                topic_id, is_private = TopicId.from_hex(match[1]), bool(match[2])
                trace = traces.of(topic_id)
                if trace is None or trace.history is None or trace.is_private < is_private:
                    from kukuri_sidecar.node.history.database import limits_to_hold

                    traces.note(topic_id, None, limits_to_hold(path, wall_ms), is_private=is_private)
