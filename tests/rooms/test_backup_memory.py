"""A backup and its restore pass the data through, and hold little of it."""

import sqlite3
import tracemalloc
from contextlib import closing

from kits.backup_kit import night, quiet
from kukuri_sidecar.rooms.backup.restoring import restore

DATABASES, DATABASE_BYTES = 3, 3 << 20


def test_neither_holds_a_database(tmp_path):
    (folder := tmp_path / "profile").mkdir()
    (folder / "config.json").write_text("{}")
    names = [f"history-{at:064x}.sqlite" for at in range(DATABASES)]
    for name in names:
        with closing(sqlite3.connect(folder / name)) as sql:
            sql.executescript(f"CREATE TABLE filler AS SELECT zeroblob({DATABASE_BYTES})")
    tracemalloc.start()
    try:
        night(folder, "roses")
        restore(tmp_path / "backup", tmp_path / "new", "roses", quiet)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert all((tmp_path / "new" / name).stat().st_size > DATABASE_BYTES for name in names)
    assert peak_bytes < DATABASE_BYTES // 2
