"""What a read mark covers once it is trimmed, and its bytes."""

import pytest

from kukuri_sidecar.rooms.history.queries.packed_mark import PackedMark
from kukuri_sidecar.wire.read_mark import MAX_DEVICES, MAX_SESSIONS, ReadMark, decode_mark, encode_whole

NOW_MS = 10_000


def session(device, number):
    return device.to_bytes(8) + number.to_bytes(4)


@pytest.mark.parametrize("sessions", [MAX_SESSIONS - 1, MAX_SESSIONS, MAX_SESSIONS + 1])
@pytest.mark.parametrize("now_ms", [50, NOW_MS])
def test_a_date_stands_for_the_dropped_sessions_and_is_never_in_the_future(sessions, now_ms):
    mark = ReadMark(0, {session(0, at): (7, 100 + at) for at in range(sessions)}).trimmed(now_ms)
    base, dates = encode_whole(mark)
    assert decode_mark(base, dates, now_ms=now_ms) == mark
    assert decode_mark(base, now_ms=now_ms).floor_ms == min(100, now_ms - 1) * (sessions > MAX_SESSIONS)
    assert mark.floor_ms == decode_mark(base, now_ms=10).floor_ms == 0
    assert decode_mark(base[:-1], dates and dates[:-1], now_ms=now_ms) == ReadMark()


@pytest.mark.parametrize("devices", [MAX_DEVICES - 1, MAX_DEVICES, MAX_DEVICES + 1])
def test_each_device_has_its_own_date_however_slow_its_clock(devices):
    read = {session(one, at): (7, 100 + 10 * one + at) for one in range(devices) for at in range(3)}
    mark = PackedMark(ReadMark(0, read).trimmed(NOW_MS))
    assert not any(mark.is_unread(name, *last) for name, last in read.items())
    assert all(mark.is_unread(session(one, 3), 1, 103 + 10 * one) for one in range(devices))
    assert mark.is_unread(session(0, 2), 8, 102) == (devices <= MAX_DEVICES)
    assert mark.is_unread(session(devices, 0), 1, 1) == (devices <= MAX_DEVICES)


def test_a_base_that_was_written_after_a_downgrade_keeps_its_date():
    _, dates = encode_whole(ReadMark(0, {}, {bytes(8): 100}))
    assert decode_mark(b"\1" + (200).to_bytes(8), dates, now_ms=NOW_MS) == ReadMark(200, {}, {bytes(8): 100})
