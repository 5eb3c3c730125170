"""A disk that is slow or fails on demand, and what the tests look for in a profile."""

import ctypes
import mmap
import re
import shutil
import sqlite3
import tempfile
from contextlib import closing
from enum import IntEnum
from pathlib import Path

from e2e.hosts import until
from kukuri_sidecar.node.storage.sqlite_file import connect_read_only
from kukuri_sidecar.node.storage.sqlite_log import is_marked
from kukuri_sidecar.rooms.groups.log_file import is_intact
from peers.sidecar import node

ROOM = {"mode": "signed", "history": {}, "state": {}, "remember": True}
ALWAYS = 1 << 30
Fault = IntEnum("Fault", "NONE KILL FULL WRITE FLUSH", start=0)


class Disk(ctypes.Structure):
    """The memory that the test shares with ``faulty_disk.c``."""

    _fields_ = tuple(
        (name, ctypes.c_long)
        for name in (
            *("fault", "after", "times", "struck", "flush_ms"),
            *("flushing", "flushes", "loops", "loop_flushes", "writers"),
        )
    )

    @classmethod
    def below(cls, folder, library):
        with (folder / "control").open("w+b") as file:
            file.truncate(ctypes.sizeof(cls))
            disk = cls.from_buffer(mmap.mmap(file.fileno(), 0))
        disk.path = folder / "profile"
        disk.prefix = [
            "env",
            f"LD_PRELOAD={library}",
            f"DISK_CONTROL={file.name}",
            f"DISK_FOLDER={disk.path}",
        ]
        return disk

    def node(self, **options):
        return node(prefix=self.prefix, data_dir=str(self.path), **options)

    def fail(self, fault, after=0, times=ALWAYS):
        """Spare the next ``after`` calls that this fault could strike."""
        self.fault = Fault.NONE
        self.after, self.times, self.struck = after, times, 0
        self.fault = fault


async def room(host, name="garden", **options):
    return (await host.call("topic.join", topic=name, **ROOM | options))["topic_id"]


async def kill(host):
    if host.process.returncode is None:
        host.process.kill()
    await host.process.wait()


async def comes_true(is_true, what, *timeout_s):
    async def read():
        return is_true()

    await until(read, what, *timeout_s)


def databases(folder):
    return sorted([*folder.glob("*.sqlite"), *folder.glob("*.sqlite2")])


def is_flushed(folder):
    """Return whether each log is empty, or has got the mark that comes just before its flush."""
    for path in databases(folder):
        if (log := Path(f"{path}-wal")).exists() and log.stat().st_size:
            with closing(connect_read_only(path)) as sql:
                if not is_marked(sql, log):
                    return False
    return True


def check_files(folder):
    """Check a copy, so that the next sidecar finds the logs as they were left."""
    for path in (*folder.glob("*.corrupt"), *folder.glob("*.damaged")):
        # A kill can leave half an entry in a group's log, and the next start keeps a copy before it cuts.
        assert path.match("group-*.log*"), path.name
        assert is_intact(path.read_bytes()), path.name
    with tempfile.TemporaryDirectory() as scratch:
        for path in (found := databases(shutil.copytree(folder, Path(scratch, "copy")))):
            with closing(sqlite3.connect(path)) as sql:
                assert sql.execute("PRAGMA integrity_check").fetchall() == [("ok",)], path.name
    assert found


def replace_by_copies(paths):
    """Do what a sync client does."""
    for path in list(paths):
        shutil.copy2(path, path.with_name("synced")).replace(path)


def peak_mb(process):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) * 1024 / 1e6
