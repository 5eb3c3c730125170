"""The file of one topic's history: changes and a failing disk."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kukuri_sidecar.node.history.database import HistoryDatabase
from kukuri_sidecar.node.storage.profile import Profile

NAME = "history.sqlite"
ROWS = {b"1": b"", b"2": b"second message", b"3": b"third message"}


@pytest.fixture
def profile(tmp_path: Path) -> Iterator[Profile]:
    with closing(Profile.open(tmp_path)) as profile:
        assert HistoryDatabase(profile, NAME).save(ROWS)
        yield profile


def test_an_evicted_message_leaves_no_bytes_in_the_file(profile: Profile) -> None:
    database, rows = HistoryDatabase(profile, NAME), {b"2": b"", b"3": b"third message", b"4": b"new"}
    assert database.load() == ROWS
    assert database.save(rows)
    assert HistoryDatabase(profile, NAME).load() == rows
    assert b"second" not in profile.read(NAME)


def test_a_failed_write_is_made_up_for(profile: Profile) -> None:
    database, rows = HistoryDatabase(profile, NAME), {b"4": b"new"}
    database.load()
    with closing(sqlite3.connect(profile.path / NAME)) as other:
        other.execute("BEGIN EXCLUSIVE")
        assert not database.save(rows)
    assert database.save(rows)
    assert database.load() == rows
