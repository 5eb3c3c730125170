"""The file of one topic's history: changes and a failing disk."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.history.database import HistoryDatabase
from kukuri_sidecar.node.persistence.memory import Memory
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.trouble import Trouble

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


def test_a_locked_file_is_not_taken_for_damaged(profile: Profile) -> None:
    database, rows = HistoryDatabase(profile, NAME), {b"4": b"new"}
    with closing(sqlite3.connect(profile.path / NAME)) as other:
        other.execute("BEGIN EXCLUSIVE")
        assert (database.load(), database.is_unread, database.trouble) == ({}, True, Trouble.BUSY)
        assert not database.save(rows)
    assert (database.load(), database.is_unread, database.warning) == (ROWS, False, None)
    assert database.update(rows, [b"1", b"2", b"3"])
    assert database.load() == rows
    assert list(profile.path.glob("*.corrupt")) == []


def test_a_failed_file_stays_reported_while_others_are_written(profile: Profile) -> None:
    memory = Memory(profile)
    memory.save_topics([])
    (profile.path / "peers.json").mkdir()
    with pytest.raises(StorageError):
        memory.save_peers([])
    memory.save_bans([])
    assert profile.worst_trouble() is Trouble.FAILED
    (profile.path / "peers.json").rmdir()
    memory.save_peers([])
    assert profile.worst_trouble() is None
