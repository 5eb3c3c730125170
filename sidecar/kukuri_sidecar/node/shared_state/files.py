"""The names of state files and of the state's stream, and the bound on what waits for a file."""

from __future__ import annotations

from kukuri_sidecar.common_types import Access
from kukuri_sidecar.wire.ids import TopicId

# The header of the state stream has this value in place of a topic id.
STATE_STREAM = TopicId(b"kukuri-sidecar/state/1".ljust(32, b"\0"))
MAX_WAITING_BYTES = 8 << 20  # of one topic's writes, while a checkpoint has the file


def file_name(topic_id: TopicId, access: Access) -> str:
    """Return the name of a topic's state file. A keeper's is another one, as it has no index of keys."""
    return f"state-{topic_id.hex()}.{access}.sqlite"
