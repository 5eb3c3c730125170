"""The names of a group's files, which are needed without the code that reads them."""

from __future__ import annotations

from kukuri_sidecar.wire.ids import TopicId


def log_name(topic_id: TopicId) -> str:
    """Return the name of a group's log in the profile."""
    return f"group-{topic_id.hex()}.log"


def requests_name(topic_id: TopicId) -> str:
    """Return the name of the file with a group's requests to join."""
    return f"group-{topic_id.hex()}.requests"
