"""The names that the files of one database can have."""

from __future__ import annotations

from kukuri_sidecar.node.storage.profile import backup_names

DAMAGED_SUFFIX = ".damaged"  # A damaged file has this name until its intact rows are copied.
RESCUED_SUFFIX = ".rescued"  # Our content of a file that was replaced, until it has taken its place again.
REPAIRED_SUFFIX = ".repaired"  # An empty file, which tells a backup of a repair that has left no copy.
LOG_SUFFIXES = ("-wal", "-shm", "-journal")


def all_names(name: str) -> list[str]:
    """Return the names of a database, its logs and its copies."""
    files = (name, name + DAMAGED_SUFFIX, name + RESCUED_SUFFIX)
    return [
        one for file in files for one in (*(file + log for log in LOG_SUFFIXES), file, *backup_names(file))
    ] + [name + REPAIRED_SUFFIX]
