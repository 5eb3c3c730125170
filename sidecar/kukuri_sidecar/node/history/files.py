"""The names of history files, and the traces of files whose limits nobody has noted."""

from __future__ import annotations

import re
from contextlib import suppress

from kukuri_sidecar.node.storage.profile import Profile, backup_names
from kukuri_sidecar.node.topics.traces import Traces
from kukuri_sidecar.wire.ids import TopicId

_NAME = r"history-([0-9a-f]{64})(\.private)?\.sqlite2?"
SPARE_SUFFIX = ".spare"
DAMAGED_SUFFIX = ".damaged"  # A damaged file has this name until its intact rows are copied.
MAX_OPEN_FILES = 32  # Each takes three descriptors.
MAX_UNSAVED_BYTES = 16 << 20  # While the disk fails, a topic keeps this much in memory.


def file_name(topic_id: TopicId, is_private: bool) -> str:
    """Return the name of a topic's history file."""
    # A public topic with the same id must neither serve nor add to a private topic's messages.
    return f"history-{topic_id.hex()}{'.private' if is_private else ''}.sqlite2"


def old_name(name: str) -> str:
    """Return the name that released sidecars give the same history. They leave ours alone."""
    return name.removesuffix("2")


def all_names(name: str) -> list[str]:
    """Return every name that the files of one history can have."""
    files = (name, name + SPARE_SUFFIX, name + DAMAGED_SUFFIX, old_name(name), old_name(name) + SPARE_SUFFIX)
    logs = ("-wal", "-shm", "-journal")
    return [one for file in files for one in (*(file + log for log in logs), file, *backup_names(file))]


def trace_files(profile: Profile, traces: Traces, wall_ms: int) -> None:
    """Add the traces of files that a released sidecar has left. Blocks: call it in a thread."""
    with suppress(OSError):
        for path in sorted(profile.path.glob("history-*.sqlite*")):
            if match := re.fullmatch(_NAME, path.name):
                topic_id, is_private = TopicId.from_hex(match[1]), bool(match[2])
                trace = traces.of(topic_id)
                if trace is None or trace.history is None or trace.is_private < is_private:
                    from kukuri_sidecar.node.history.old_files import limits_to_hold

                    traces.note(topic_id, None, limits_to_hold(path, wall_ms), is_private=is_private)
