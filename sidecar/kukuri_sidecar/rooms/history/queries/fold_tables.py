"""The part of an index that links edits and reactions to their targets, and counts reactions by person.

The names do not begin like those of ``index_tables``, or 0.4.0 would try for ever to complete its own index.
"""
# ruff: noqa: S608 - only our own names are put into statements

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from kukuri_sidecar.node.storage.database import execute_in_bulk
from kukuri_sidecar.node.storage.sqlite_library import Connection


class Link(NamedTuple):
    """An edit or a reaction. All but ``number`` and ``position``, which rank edits, are hashes."""

    arrival: int
    id: int  # How the target's id begins, as in the table ``terms``.
    target: int
    talk: int  # The other person of a private conversation, or 0.
    emoji: int | None
    writer: int | None  # None if it is hidden: it is then not stored, and only stamps its target as changed.
    number: int  # Of a reaction, it stands for the spelling.
    position: bytes | None


_SAME = "target = {0}.target AND talk = {0}.talk AND emoji = {0}.emoji"
_IS_ALONE = (
    "{0}.emoji NOT NULL AND NOT EXISTS "
    f"(SELECT 1 FROM folds_links WHERE {_SAME} AND writer = {{0}}.writer AND arrival != {{0}}.arrival)"
)
LINKS = [
    f"CREATE TABLE folds_links (arrival INTEGER PRIMARY KEY, {', '.join(Link._fields[1:])})",
    "CREATE INDEX folds_by_target ON folds_links (target, talk, emoji, writer, number, position)",
    "CREATE TABLE folds_tallies (target, talk, emoji, count, PRIMARY KEY (target, talk, emoji)) "
    "WITHOUT ROWID",
    f"CREATE TRIGGER folds_more AFTER INSERT ON folds_links WHEN {_IS_ALONE.format('new')} BEGIN "
    "INSERT INTO folds_tallies VALUES (new.target, new.talk, new.emoji, 1) "
    "ON CONFLICT (target, talk, emoji) DO UPDATE SET count = count + 1; END",
]
# ``folds_stale`` has the targets that have lost a link, until their rows are stamped as changed.
UPKEEP = [
    f"CREATE TRIGGER folds_fewer AFTER DELETE ON folds_links WHEN {_IS_ALONE.format('old')} BEGIN "
    f"UPDATE folds_tallies SET count = count - 1 WHERE {_SAME.format('old')}; "
    f"DELETE FROM folds_tallies WHERE {_SAME.format('old')} AND count = 0; END",
    "CREATE TABLE folds_stale (id INTEGER PRIMARY KEY)",
    "CREATE TRIGGER folds_lost AFTER DELETE ON folds_links "
    "BEGIN INSERT OR IGNORE INTO folds_stale VALUES (old.id); END",
    "CREATE TRIGGER folds_delete AFTER DELETE ON entries "
    "BEGIN DELETE FROM folds_links WHERE arrival = old.arrival; END",
]
TRIGGERS = ("folds_delete", "folds_lost", "folds_fewer")
TABLES = ("folds_links", "folds_tallies", "folds_stale")


def add(sql: Connection, links: Sequence[Link]) -> None:
    """Add links. Those that are there already are left alone."""
    execute_in_bulk(
        sql, "INSERT OR IGNORE INTO folds_links VALUES {}", [one for one in links if one.writer is not None]
    )


def take_changes(sql: Connection, links: Sequence[Link], last: int) -> dict[int, int]:
    """Return the targets that have gained or lost a link, each with the arrival number of that change."""
    changes = {one.id: one.arrival for one in links}
    if stale := sql.execute("SELECT id FROM folds_stale").fetchall():
        sql.execute("DELETE FROM folds_stale")
    return changes | {one: last for (one,) in stale}
