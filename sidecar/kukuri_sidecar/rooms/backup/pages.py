"""Reads a database and its log as one file, with no copy on any disk.

While somebody holds a read transaction, SQLite changes only those pages of the file that are also in the log.
The formats are in https://www.sqlite.org/fileformat2.html, sections 1.4 and 4.
"""

from __future__ import annotations

import atexit
import io
import os
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Lock
from typing import BinaryIO, NamedTuple

from kukuri_sidecar.node.storage.own_databases import is_database

_HEADER = struct.Struct(">I4xI4x8sII")  # magic, size of a page, salt, checksum
_FRAME = struct.Struct(">II8sII")  # page, pages of the database if this is a commit, salt, checksum
_BYTE_ORDERS = {0x377F0682: "<", 0x377F0683: ">"}
# Without a log we assume the smallest pages of any release, so that skipping the lock byte's skips no data.
_PAGE_BYTES, _LOCK_BYTE = 1_024, 1 << 30

# Closing one of the node's own databases would drop its locks, so these stay open until they are deleted.
_kept_open: list[BinaryIO] = []
_using_kept = Lock()


class _Log(NamedTuple):
    pages: dict[int, bytes]  # by their offset in the database
    page_bytes: int = _PAGE_BYTES
    database_bytes: int = 0


@contextmanager
def pages_of(path: Path) -> Iterator[tuple[int, Iterator[bytes]]]:
    """Yield the size and the pages. The caller holds a read transaction, if the database allows one."""
    log = _read_log(Path(f"{path}-wal"))
    with _opened(path) as file:
        size = log.database_bytes or os.fstat(file.fileno()).st_size
        yield size, _pages(file, size, log)


def _pages(file: BinaryIO, size: int, log: _Log) -> Iterator[bytes]:
    for at in range(0, size, log.page_bytes):
        length, page = min(log.page_bytes, size - at), log.pages.get(at, b"")
        if not page and at != _LOCK_BYTE:  # That page has no data, and Windows refuses to read it.
            file.seek(at)
            page = file.read(length)
        yield page.ljust(length, b"\0")


@atexit.register
def _close_kept() -> None:
    for file in _kept_open:
        file.close()


@contextmanager
def _opened(path: Path) -> Iterator[BinaryIO]:
    if sys.platform == "win32" or not is_database(path):
        with path.open("rb", buffering=0) as file:
            yield file
        return
    with _using_kept:
        found, status = None, path.stat()
        for one in _kept_open[:]:
            if os.path.samestat(its := os.fstat(one.fileno()), status):
                found = one
            elif not its.st_nlink:
                _kept_open.remove(one)
                one.close()
        if found is None:
            _kept_open.append(found := path.open("rb", buffering=0))
        yield found


def _read_log(path: Path) -> _Log:
    with path.open("rb", buffering=0) if path.exists() else io.BytesIO() as file:
        while True:
            log = _committed(head := file.read(_HEADER.size), file)
            file.seek(0)
            if file.read(_HEADER.size) == head:  # A log that is all in the database can still begin anew.
                return log
            file.seek(0)


def _committed(head: bytes, file: BinaryIO) -> _Log:
    log, pending = _Log({}), {}
    magic, page_bytes, salt, *sums = _HEADER.unpack(head.ljust(_HEADER.size, b"\0"))
    if not (order := _BYTE_ORDERS.get(magic)) or _summed(order, head[:24].ljust(24), [0, 0]) != sums:
        return log
    frame_bytes = _FRAME.size + page_bytes
    # A busy writer could append faster than we read.
    for _ in range(os.fstat(file.fileno()).st_size // frame_bytes):
        if len(frame := file.read(frame_bytes)) < frame_bytes:
            break
        number, count, its_salt, *its_sums = _FRAME.unpack_from(frame)
        sums = _summed(order, frame[:8] + (page := frame[_FRAME.size :]), sums)
        if (its_salt, its_sums) != (salt, sums):
            break
        pending[(number - 1) * page_bytes] = page
        if count:
            log.pages.update(pending)
            log, pending = _Log(log.pages, page_bytes, count * page_bytes), {}
    return log


def _summed(order: str, data: bytes, sums: list[int]) -> list[int]:
    first, second = sums
    for one, other in struct.iter_unpack(f"{order}II", data):
        first = (first + one + second) & 0xFFFFFFFF
        second = (second + other + first) & 0xFFFFFFFF
    return [first, second]
