"""SQLite's checks, whose false findings must be told from the true ones."""

import sqlite3
from contextlib import closing
from itertools import permutations

import pytest

from kukuri_sidecar.node.storage.sqlite_damage import passes

pytestmark = pytest.mark.parametrize("check", ["quick_check", "integrity_check"])


def table(name, key):
    return f"""
        CREATE TABLE {name} (a, b, c, PRIMARY KEY ({", ".join(key)})) WITHOUT ROWID;
        WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < 300)
        INSERT INTO {name} SELECT i, 'b' || i, 'c' || i FROM n;
    """  # noqa: S608


@pytest.mark.parametrize("key", [*permutations("abc"), *permutations("abc", 2)], ids="".join)
def test_a_key_in_any_order_is_sound(check, key):
    with closing(sqlite3.connect(":memory:")) as sql:
        sql.executescript(table("t", key))
        assert passes(sql, check)


@pytest.mark.parametrize("harmed", ["first", "last"])
@pytest.mark.parametrize("key", ["abc", "cab"])
def test_a_true_null_is_found_among_false_ones(tmp_path, check, harmed, key):
    with closing(sqlite3.connect(path := tmp_path / "file")) as sql:
        for name in ("first", "middle", "last"):
            sql.executescript(table(name, key if name == harmed else "cab"))
        sql.executescript(f"CREATE INDEX narrow ON {harmed} (a); INSERT INTO {harmed} VALUES (0, 'B', 'C')")  # noqa: S608
    # A record lists its types first: 8 is the integer 0, 15 a text of one letter, and 0 is NULL.
    sound = b"\4\x08\x0f\x0fBC" if key == "abc" else b"\4\x0f\x08\x0fCB"
    data = path.read_bytes()
    assert sound in data
    path.write_bytes(data.replace(sound, sound.replace(b"\x08", b"\0"), 1))
    with closing(sqlite3.connect(path)) as sql:
        assert not passes(sql, check)
