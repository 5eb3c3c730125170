"""The tables of a history's index, and their changes in the storage thread.

They are in the history's own file, so they share its commits, backups and deletion. Triggers keep them true
even under a release that knows no index. A repair copies only the entries, and so starts the index anew.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from kukuri_sidecar.node.storage.database import Values, execute_in_bulk
from kukuri_sidecar.node.storage.sqlite_file import WRITE_CACHE_KIB
from kukuri_sidecar.node.storage.sqlite_library import Connection
from kukuri_sidecar.rooms.history.queries import fold_tables
from kukuri_sidecar.rooms.history.queries.fold_tables import Link
from kukuri_sidecar.rooms.history.queries.index_keys import ID_BYTES
from kukuri_sidecar.rooms.replication.sums import Query

# The columns by which rows are found, besides one for each field. Each is NULL where it does not apply.
ORDINARY, PRIVATE, PERSON = "ordinary", "private", "person"
# The larger form of the index, for the timeline, has these too. ``shown`` is 1 for an ordinary message and 2
# for a private one, but NULL for edits and reactions. ``changed`` is the arrival number of the latest change.
AUTHOR, SHOWN = "author", "shown"
TIMELINE_COLUMNS = (SHOWN, "writer", "source", "seq", "changed")
# The numbers of the runs, below which ids are stored.
RUNS = f"""runs(run) AS (SELECT min(id) >> {8 * ID_BYTES} FROM terms
    UNION ALL SELECT run + 1 FROM runs WHERE run < (SELECT max(id) >> {8 * ID_BYTES} FROM terms)
    LIMIT 1 << 20)"""  # noqa: S608
CLEARED_ROWS = 4_096  # Dropping a full table would keep all its pages in memory.
BUILD_CACHE_KIB = 2_048
_MARK_BITS, _MARK = 0xFFFFFF, 0x484944  # The end of a seal that no release without hiding accepts.


class State(NamedTuple):
    """How far an index is."""

    salt: bytes
    seal: int  # Stands for the fields and for whose view this is.
    until: int = 0  # All entries up to this arrival number are indexed.
    added: int = 0  # Counts the rows that were ever indexed.
    secrets: int = 0  # How many of a group's secrets we had.
    locked: int = 0  # The first entry that these did not open, or 0.


def columns_of(field_count: int) -> list[str]:
    """Return the columns of the fields. Their names never reach SQL."""
    return [f"field{at}" for at in range(field_count)]


def definitions(field_count: int, is_timeline: bool = False) -> list[str]:
    """Return the statements that make an index."""
    columns = [ORDINARY, PRIVATE, PERSON, *columns_of(field_count)]
    index = "CREATE INDEX terms_{0}_{1} ON terms ({0}, {2}) WHERE {0} IS NOT NULL"
    further = "CREATE INDEX folds_{0}_{1} ON terms ({0}, {2}) WHERE {0} IS NOT NULL"
    timeline = [
        *(further.format(one, "page", "time") for one in (SHOWN, AUTHOR)),
        *(further.format(one, "unread", "arrival") for one in (SHOWN, *columns[2:])),
        further.format("changed", "order", "arrival"),
        *fold_tables.LINKS,
        *fold_tables.UPKEEP,
    ]
    listed = ", ".join([*columns, *TIMELINE_COLUMNS * is_timeline])
    return [
        f"CREATE TABLE terms (arrival INTEGER PRIMARY KEY, id, time, author, {listed})",
        f"CREATE TABLE terms_state ({', '.join(State._fields)})",
        "CREATE INDEX terms_id ON terms (id)",
        *(index.format(one, "page", "time") for one in columns if one != ORDINARY),
        *(index.format(one, "count", "author, time") for one in columns),
        "CREATE TRIGGER terms_delete AFTER DELETE ON entries "
        "BEGIN DELETE FROM terms WHERE arrival = old.arrival; END",
        "CREATE TRIGGER terms_insert AFTER INSERT ON entries "
        "BEGIN UPDATE terms_state SET until = new.arrival - 1 WHERE until >= new.arrival; END",
        *timeline * is_timeline,
    ]


def parts(query: Query) -> list[str]:
    """Return the names of the index's tables, indexes and triggers."""
    read = "SELECT name FROM sqlite_master WHERE name GLOB 'terms*' OR name GLOB 'folds*'"
    return [name for (name,) in query(read, ())]


def read_state(query: Query, part_count: int) -> State | None:
    """Return None if the index is missing or incomplete."""
    match query("SELECT * FROM terms_state", ()) if len(parts(query)) == part_count else []:
        case [(bytes(), int(), int(), int(), int(), int()) as values]:
            return State(*values)
    return None


def marked(seal: int) -> int:
    """Return the seal of an index that may lack hidden messages."""
    return seal & ~_MARK_BITS | _MARK


def is_unmarked(query: Query) -> bool:
    """Return whether there is an index, and its seal is not ``marked``."""
    read = f"SELECT 1 FROM terms_state WHERE seal & {_MARK_BITS} != {_MARK}"  # noqa: S608
    return "terms_state" in parts(query) and bool(query(read, ()))


def mark(query: Query) -> None:
    """Mark the seal in place, as a new index would not tell folded cursors of lost reactions."""
    if is_unmarked(query):
        query("UPDATE terms_state SET seal = seal & ? | ?", (~_MARK_BITS, _MARK))


def clear(sql: Connection, names: list[str]) -> bool:
    """Take a step in deleting the index, whose ``parts`` are given; return whether it is gone."""
    for trigger in ("terms_insert", *fold_tables.TRIGGERS):
        sql.execute(f"DROP TRIGGER IF EXISTS {trigger}")
    sql.execute("DROP TABLE IF EXISTS terms_state")
    for table in ("terms", "folds_links"):
        delete = f"DELETE FROM {table} WHERE arrival IN (SELECT arrival FROM {table} ORDER BY 1 LIMIT ?)"  # noqa: S608
        if table in names and sql.execute(delete, (CLEARED_ROWS,)).rowcount == CLEARED_ROWS:
            return False
    sql.execute("DROP TRIGGER IF EXISTS terms_delete")
    for table in ("terms", *fold_tables.TABLES):
        sql.execute(f"DROP TABLE IF EXISTS {table}")
    return True


def create(sql: Connection, statements: Sequence[str], state: State) -> None:
    """Make an empty index of these ``definitions``."""
    for statement in statements:
        sql.execute(statement)
    add(sql, (), None, state, 0)


def add(
    sql: Connection, rows: Sequence[Values], links: Sequence[Link] | None, state: State, last: int
) -> None:
    """Add rows, which ascend by arrival, unless their entries have been deleted since they were read.

    ``links`` is None in the smaller form of the index, and ``last`` is the file's highest arrival number.
    """
    read = "SELECT group_concat(arrival) FROM entries WHERE arrival BETWEEN ? AND ?"
    listed = sql.execute(read, (rows[0][0], rows[-1][0])).fetchone()[0] if rows else None
    stored = set(map(int, listed.split(","))) if listed else set()
    sql.execute(f"PRAGMA cache_size = -{BUILD_CACHE_KIB}")
    try:
        execute_in_bulk(sql, "REPLACE INTO terms VALUES {}", [row for row in rows if row[0] in stored])
        if links is not None:
            fold_tables.add(sql, links := [one for one in links if one.arrival in stored])
            _stamp(sql, fold_tables.take_changes(sql, links, last))
        sql.execute("DELETE FROM terms_state")
        execute_in_bulk(sql, "INSERT INTO terms_state VALUES {}", [state])
    finally:
        sql.execute(f"PRAGMA cache_size = -{WRITE_CACHE_KIB}")


def _stamp(sql: Connection, changes: dict[int, int]) -> None:
    """A target that has arrived after its change has never been seen without it."""
    read = f"""WITH RECURSIVE {RUNS}, changes(start, stamp) AS (VALUES {{}})
        SELECT arrival, stamp FROM runs CROSS JOIN changes
        CROSS JOIN terms ON id = (run << {8 * ID_BYTES} | start)
        WHERE arrival < stamp AND stamp > ifnull(changed, 0) AND {SHOWN} NOT NULL"""  # noqa: S608
    update = """WITH stamps(target, stamp) AS (VALUES {}) UPDATE terms
        SET changed = (SELECT stamp FROM stamps WHERE target = arrival)
        WHERE arrival IN (SELECT target FROM stamps)"""
    execute_in_bulk(sql, update, execute_in_bulk(sql, read, list(changes.items())))
