"""The names of history files, and the bounds on their use."""

from __future__ import annotations

from kukuri_sidecar.wire.ids import TopicId

SPARE_SUFFIX = ".spare"
MAX_UNSAVED_BYTES = 16 << 20  # While the disk fails, a topic keeps this much in memory.
MAX_READ_MARKS = 10_000  # in one topic
MAX_IN_FLIGHT = 16_384  # Sent messages that await a verdict; a neighbour may be 10 s behind at full rate.

# The keys of the table ``notes``, or how they begin.
HAS_EDITED = b"edited"  # This device has written a numbered edit.
DUE = b"due/"  # The id of a message whose retraction may have left edits of ours behind.
COVERED = b"covered/"  # The arrival number up to which a read mark covers every entry.
DATES = b"dates/"  # The supplement of a read mark, with a date for each device.
HIDDEN = b"hidden/"  # A person whom an admin has hidden or shown, and whether the rows have followed that.
DECLINED = b"declined/"  # A refused author of whom a public history lacks entries, or is erasing them.
EXPIRY = b"expiry"  # A group's periods, and when each has reached this node.
REFUSED = b"refused"  # When an entry was last dropped. Writing this shows whether the disk still fails.
SENT = b"sent"  # The arrival number up to which other devices hold all entries of ours.
HOLDERS = b"holders"  # The members that have shown the latest of those.
ORPHANS = b"orphans"  # The same two for the entries of devices that have left.
MARK, UNSENT = b"mark/", b"unsent/"  # A read mark, and the note that our other devices lack it.


def file_name(topic_id: TopicId, is_private: bool) -> str:
    """Return the name of a topic's history file."""
    # A public topic with the same id must neither serve nor add to a private topic's messages.
    return f"history-{topic_id.hex()}{'.private' if is_private else ''}.sqlite2"


def old_name(name: str) -> str:
    """Return the name of the same history's file of version 1."""
    return name.removesuffix("2")


def other_names(name: str) -> list[str]:
    """Return the files of version 1 that can hold messages of the same history."""
    return [old_name(name), old_name(name) + SPARE_SUFFIX, name + SPARE_SUFFIX]
