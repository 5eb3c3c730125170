"""SQLite is configured before it starts, and works with its defaults where that is not possible."""

import subprocess
import sys

import pytest

# Prints what SQLite has allocated for each of 50 connections that have read one page.
MEASURE = """
import ctypes, sys, _sqlite3
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
sqlite3.connect(sys.argv[1]).executescript("CREATE TABLE IF NOT EXISTS t (a)")
library = ctypes.CDLL(getattr(_sqlite3, "__file__", None))
if hasattr(library, "sqlite3_memory_used"):
    connections = [sqlite3.connect(sys.argv[1]) for _ in range(50)]
    assert all(one.execute("SELECT * FROM t").fetchall() == [] for one in connections)
    print(library.sqlite3_memory_used() // 50)
"""
OURS_FIRST = "import kukuri_sidecar.node.storage.sqlite_library\n"


def run(code, *arguments):
    return subprocess.run([sys.executable, "-c", code, *arguments], capture_output=True, check=True).stdout


@pytest.mark.skipif(sys.platform != "linux", reason="only there is SQLite configured")
def test_a_connection_takes_less_than_with_the_defaults(tmp_path):
    ours, default = (run(first + MEASURE, tmp_path / "db") for first in (OURS_FIRST, "import sqlite3\n"))
    if not int(default or 0):
        pytest.skip("this Python's SQLite does not tell its memory")
    assert int(ours) < int(default) / 2


def test_a_library_that_cannot_be_reached_still_works():
    code = """
import ctypes
def refuse(name): raise OSError(name)
ctypes.CDLL = refuse
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
print(sqlite3.connect(":memory:").execute("SELECT 6 * 7").fetchone()[0])
"""
    assert int(run(code)) == 42
