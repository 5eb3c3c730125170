"""A profile with notes, messages and files, and its nightly backup."""

import sqlite3
from pathlib import Path
from random import Random

from e2e import groups
from e2e.kept_files import share
from kukuri_sidecar.node.storage.sqlite_file import connect_to
from kukuri_sidecar.rooms.backup.writing import Written, back_up
from peers.sidecar import Sidecar, named

NOTES, MESSAGES, PICTURES = 300, 6, 4  # The pictures are among the messages. A folder adds two files.


def quiet(done: int, size: int) -> None:
    assert done <= size


async def fill(host: Sidecar, album: Path) -> str:
    """Return the id of a group that frees files and keeps its history forever."""
    topic = await groups.create(host)
    await host.call("topic.join", topic_id=topic, free_files=True, history={"forever": True})
    await put_notes(host, topic, NOTES, b"water the roses")
    for number in range(PICTURES):
        await share(host, topic, Random(number).randbytes(50_000))
    for number in range(MESSAGES - PICTURES):
        await groups.say(host, topic, b"%d" % number)
    await host.call("blob.add", topic_id=topic, path=named(_filled(album)), copy=True)
    return topic


async def put_notes(host: Sidecar, topic: str, count: int, value: bytes | None) -> None:
    for half in (range(0, count, 2), range(1, count, 2)):  # One call takes 256 entries.
        await groups.put(host, topic, **{f"note{number:03}": value for number in half})


def _filled(album: Path) -> Path:
    album.mkdir()
    for name in ("rose", "tulip"):
        (album / name).write_bytes(Random(name).randbytes(50_000))
    return album


def failing_sqlite(code: int, *, mode: str | None = None, query: str | None = None):
    """Return a ``connect_to`` that fails to open in this mode, or to run a query with these words."""
    error = sqlite3.OperationalError("the disk fails")
    error.sqlite_errorcode = code

    class Connection:
        def __init__(self, path, its_mode, script):
            if its_mode == mode:
                raise error
            self._sql = connect_to(path, its_mode, script)

        def __getattr__(self, name):
            return getattr(self._sql, name)

        def execute(self, text, *values):
            if query and query in text:
                raise error
            return self._sql.execute(text, *values)

    return Connection


def night(folder: Path, password: str | None = None, *, to: str = "backup", **options) -> Written:
    """Back up to a file beside the profile."""
    options = {"report": quiet, "files": True, "overwrite": True, "unencrypted": True} | options
    return back_up(folder, folder.with_name(to), password, **options)
