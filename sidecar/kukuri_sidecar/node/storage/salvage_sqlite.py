"""Recovers rows from a damaged SQLite file by parsing each b-tree page separately.

An SQL query would stop at the first damaged page, and Python does not expose SQLite's recovery extension. For
the page layout, see "Database File Format" in the SQLite documentation.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from io import BytesIO
from pathlib import Path
from typing import BinaryIO, TypeAlias

Row: TypeAlias = tuple[int | bytes, ...]

_PAGE_BYTES = 4096  # Our files have SQLite's default page size.
# These are SQLite's b-tree page types. We read index pages too, because WITHOUT ROWID tables store their rows
# there.
_TABLE_LEAF, _INDEX_LEAF, _INDEX_INTERIOR = 13, 10, 2
# Key: the SQLite serial type of an integer column. Value: the integer's size in bytes.
_INTEGER_BYTES = {1: 1, 2: 2, 3: 3, 4: 4, 5: 6, 6: 8}


def check_pages(database: sqlite3.Connection) -> None:
    """Raise sqlite3.DatabaseError if the structure of the file is damaged."""
    if database.execute("PRAGMA integrity_check(1)").fetchone() != ("ok",):
        raise sqlite3.DatabaseError("a page is damaged")


def salvage_rows(path: Path) -> Iterator[Row]:
    """Yield the recoverable rows of a damaged SQLite file. Raises OSError.

    Rows with values other than integers and blobs are skipped. The caller must verify each row, because the
    result includes index entries and damaged rows.
    """
    with path.open("rb") as file:
        number = 2  # The first page holds only the schema.
        while page := _page(file, number):
            number += 1
            if page[0] not in (_TABLE_LEAF, _INDEX_LEAF, _INDEX_INTERIOR):
                continue
            pointers = page[12 if page[0] == _INDEX_INTERIOR else 8 :][: 2 * int.from_bytes(page[3:5])]
            for at in range(0, len(pointers), 2):
                cell = BytesIO(page[int.from_bytes(pointers[at : at + 2]) :])
                if row := _record(_payload(file, page[0], cell)):
                    yield row


def _page(file: BinaryIO, number: int) -> bytes:
    file.seek((number - 1) * _PAGE_BYTES)
    return file.read(_PAGE_BYTES)


def _payload(file: BinaryIO, page_type: int, cell: BytesIO) -> bytes:
    """Return a cell's payload, including the part in overflow pages."""
    if page_type == _INDEX_INTERIOR:
        cell.read(4)  # Skip the child page's number.
    size = _varint(cell)
    if page_type == _TABLE_LEAF:
        _varint(cell)  # Skip the rowid.
    # A large payload spills to overflow pages. SQLite keeps between `least` and `most` bytes in the cell.
    most = _PAGE_BYTES - 35 if page_type == _TABLE_LEAF else (_PAGE_BYTES - 12) * 64 // 255 - 23
    least = (_PAGE_BYTES - 12) * 32 // 255 - 23
    if size <= most:
        return cell.read(size)
    local = least + (size - least) % (_PAGE_BYTES - 4)
    head = cell.read(local if local <= most else least)
    overflow: dict[int, bytes] = {}
    number = int.from_bytes(cell.read(4))
    while number and number not in overflow:
        page = _page(file, number)
        overflow[number] = page[4:]
        number = int.from_bytes(page[:4])
    return b"".join((head, *overflow.values()))[:size]


def _record(payload: bytes) -> Row:
    """Decode an SQLite record. Return an empty row if a column is neither an integer nor a blob."""
    header = BytesIO(payload)
    header_bytes = _varint(header)
    body = BytesIO(payload[header_bytes:])
    values: list[int | bytes] = []
    while header.tell() < header_bytes:
        serial_type = _varint(header)
        if serial_type in _INTEGER_BYTES:
            values.append(int.from_bytes(body.read(_INTEGER_BYTES[serial_type]), signed=True))
        elif serial_type in (8, 9):  # These serial types stand for the constants 0 and 1.
            values.append(serial_type - 8)
        elif serial_type >= 12 and serial_type % 2 == 0:
            values.append(body.read((serial_type - 12) // 2))
        else:
            return ()
    return tuple(values)


def _varint(data: BytesIO) -> int:
    """Read a variable-length integer of up to 56 bits; at the end of the data, return 0."""
    value = 0
    for _ in range(8):
        byte = int.from_bytes(data.read(1))
        value = value << 7 | byte & 0x7F
        if byte < 0x80:
            break
    return value
