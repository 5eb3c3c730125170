"""A read mark, and its bytes in personal keys of a group's state (docs/wire/state.md)."""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import NamedTuple

from kukuri_sidecar.wire.hashes import message_id

MAX_SESSIONS = 256
MAX_DEVICES = 256
DEVICE_BYTES, NAME_BYTES = 8, 12  # A session goes by the last 8 bytes of its author's id, and its own 4.
_HEAD = struct.Struct(">BQ")
_SUPPLEMENT_HEAD = struct.Struct(">B8sQH")
_SESSION = struct.Struct(f">{NAME_BYTES}sIQ")
_DEVICE = struct.Struct(f">{DEVICE_BYTES}sQ")
_VERSION, _SUPPLEMENT_VERSION = 1, 2


class ReadMark(NamedTuple):
    """Covers each listed session up to a number, each listed device up to a date, and all to ``floor_ms``."""

    floor_ms: int = 0
    sessions: Mapping[bytes, tuple[int, int]] = {}  # The highest number that is read, and the latest date.
    devices: Mapping[bytes, int] = {}

    def merged(self, other: ReadMark) -> ReadMark:
        """Return the mark that covers what either does."""
        sessions, devices = dict(self.sessions), dict(self.devices)
        for name, (number, time_ms) in other.sessions.items():
            known = sessions.get(name, (0, 0))
            sessions[name] = max(number, known[0]), max(time_ms, known[1])
        for device, time_ms in other.devices.items():
            devices[device] = max(time_ms, devices.get(device, 0))
        return ReadMark(max(self.floor_ms, other.floor_ms), sessions, devices)

    def trimmed(self, now_ms: int) -> ReadMark:
        """Let dates stand for all but the latest sessions. They must not cover what is yet to be written."""
        if len(self.sessions) <= MAX_SESSIONS and len(self.devices) <= MAX_DEVICES:
            return self
        latest = sorted(self.sessions.items(), key=lambda one: (one[1][1], one[0]), reverse=True)
        # A device's last session may still be running, however old its clock makes it look.
        last = {name[:DEVICE_BYTES]: name for name, _ in reversed(latest)}
        latest.sort(key=lambda one: last[one[0][:DEVICE_BYTES]] != one[0])
        devices = dict(self.devices)
        for name, (_, time_ms) in latest[MAX_SESSIONS:]:
            device = name[:DEVICE_BYTES]
            devices[device] = max(devices.get(device, 0), min(time_ms, now_ms - 1))
        dates = sorted(devices.items(), key=lambda one: one[::-1], reverse=True)
        dropped_ms = dates[MAX_DEVICES][1] if len(dates) > MAX_DEVICES else 0
        floor_ms = max(self.floor_ms, min(dropped_ms, now_ms - 1))
        return ReadMark(floor_ms, dict(latest[:MAX_SESSIONS]), dict(dates[:MAX_DEVICES]))

    def since(self, earlier: ReadMark) -> ReadMark:
        """Return what has changed."""
        sessions = dict(self.sessions.items() - earlier.sessions.items())
        return ReadMark(self.floor_ms, sessions, dict(self.devices.items() - earlier.devices.items()))


def encode_whole(mark: ReadMark) -> tuple[bytes, bytes | None]:
    """Return a trimmed mark's base, and a supplement if devices have dates."""
    base = _HEAD.pack(_VERSION, max([mark.floor_ms, *mark.devices.values()])) + _encode_sessions(mark)
    return base, encode_supplement(mark._replace(sessions={}), base) if mark.devices else None


def encode_supplement(mark: ReadMark, base: bytes) -> bytes:
    """Return the bytes that add ``mark`` to a base, and replace the base's date."""
    head = _SUPPLEMENT_HEAD.pack(_SUPPLEMENT_VERSION, _digest(base), mark.floor_ms, len(mark.devices))
    devices = (_DEVICE.pack(*one) for one in sorted(mark.devices.items()))
    return head + b"".join(devices) + _encode_sessions(mark)


def decode_mark(base: bytes, *supplements: bytes | None, now_ms: int) -> ReadMark:
    """Return the untrimmed mark. Other bytes cover nothing, and neither does a floor in the future."""
    mark, added = _decode_base(base, now_ms), ReadMark()
    for data in supplements:
        if data and (supplement := _decode_supplement(data, now_ms)):
            added = added.merged(supplement[1])
            if supplement[0] == _digest(base):  # Otherwise the base has been written since.
                mark = mark._replace(floor_ms=0)
    return mark.merged(added)


def _digest(base: bytes) -> bytes:
    return message_id(base)[:8]


def _encode_sessions(mark: ReadMark) -> bytes:
    return b"".join(_SESSION.pack(name, *read) for name, read in sorted(mark.sessions.items()))


def _decode_supplement(data: bytes, now_ms: int) -> tuple[bytes, ReadMark] | None:
    if len(data) < _SUPPLEMENT_HEAD.size:
        return None
    version, digest, floor_ms, devices = _SUPPLEMENT_HEAD.unpack_from(data)
    end = _SUPPLEMENT_HEAD.size + devices * _DEVICE.size
    count, rest = divmod(len(data) - end, _SESSION.size)
    if rest or not 0 <= count <= MAX_SESSIONS or devices > MAX_DEVICES or version != _SUPPLEMENT_VERSION:
        return None
    sessions = {name: (seq, time) for name, seq, time in _SESSION.iter_unpack(data[end:])}
    dates = dict(_DEVICE.iter_unpack(data[_SUPPLEMENT_HEAD.size : end]))
    return digest, ReadMark(floor_ms if floor_ms < now_ms else 0, sessions, dates)


def _decode_base(data: bytes, now_ms: int) -> ReadMark:
    count, rest = divmod(len(data) - _HEAD.size, _SESSION.size)
    if rest or not 0 <= count <= MAX_SESSIONS or data[0] != _VERSION:
        return ReadMark()
    floor_ms, sessions = _HEAD.unpack_from(data)[1], _SESSION.iter_unpack(data[_HEAD.size :])
    return ReadMark(floor_ms if floor_ms < now_ms else 0, {name: (seq, time) for name, seq, time in sessions})
