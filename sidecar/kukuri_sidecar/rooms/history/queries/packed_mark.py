"""A read mark in a tenth of the memory, so that the cache holds all the marks that one count can name."""

from __future__ import annotations

from kukuri_sidecar.wire.read_mark import DEVICE_BYTES, NAME_BYTES, ReadMark

_ROW_BYTES = 16  # A name, and its number or date.
_OVERHEAD_BYTES = 320  # Python's objects, with the entry in the cache.


class PackedMark:
    """Says which messages are read. It covers everything up to the arrival number ``covered``."""

    __slots__ = ("_dates", "_numbers", "covered", "floor_ms")

    def __init__(self, mark: ReadMark, covered: int = 0) -> None:
        self.floor_ms, self.covered = mark.floor_ms, covered
        self._numbers = b"".join(name + seq.to_bytes(4) for name, (seq, _) in mark.sessions.items())
        self._dates = b"".join(device + time_ms.to_bytes(8) for device, time_ms in mark.devices.items())

    @property
    def size_bytes(self) -> int:
        """The memory that it takes."""
        return _OVERHEAD_BYTES + len(self._numbers) + len(self._dates)

    @property
    def stamp(self) -> int:
        """Is equal for marks that cover the same."""
        return hash((self.floor_ms, self.covered, self._numbers, self._dates))

    def is_unread(self, source: bytes, seq: int, time_ms: int) -> bool:
        """Return whether the mark leaves out a message of an author's session."""
        name = source[-NAME_BYTES:]
        return (
            time_ms > self.floor_ms
            and time_ms > _value_of(self._dates, name[:DEVICE_BYTES])
            and seq > _value_of(self._numbers, name)
        )


def _value_of(rows: bytes, name: bytes) -> int:
    at = rows.find(name)
    while at > 0 and at % _ROW_BYTES:
        at = rows.find(name, at + 1)
    return int.from_bytes(rows[at + len(name) : at + _ROW_BYTES]) if at >= 0 else 0
