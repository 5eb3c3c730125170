"""The names of state files and of the state's stream, and the bound on what waits for a file."""

from __future__ import annotations

from kukuri_sidecar.common_types import Access
from kukuri_sidecar.wire.ids import TopicId

# The header of the state stream has this value in place of a topic id.
STATE_STREAM = TopicId(b"kukuri-sidecar/state/1".ljust(32, b"\0"))
MAX_WAITING_BYTES = 8 << 20  # of one topic's writes, that wait for the disk
# The host's requests are not read while its writes that wait have this size or number.
BACKLOG_BYTES, BACKLOG_CALLS = 2 << 20, 1_024


def file_name(topic_id: TopicId, access: Access) -> str:
    """Return the name of a topic's state file. A keeper's is another one, as it has no index of keys."""
    return f"state-{topic_id.hex()}.{access}.sqlite"
