"""The names of history files, and the bounds on their use."""

from __future__ import annotations

from kukuri_sidecar.node.storage.profile import backup_names
from kukuri_sidecar.wire.ids import TopicId

SPARE_SUFFIX = ".spare"
DAMAGED_SUFFIX = ".damaged"  # A damaged file has this name until its intact rows are copied.
MAX_OPEN_FILES = 32  # Each takes up to four descriptors.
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
