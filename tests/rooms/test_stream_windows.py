"""Wide windows go to the streams that move data, within one bound."""

import pytest

from kukuri_sidecar.rooms.streams import windows
from kukuri_sidecar.rooms.streams.pipe import WIDE_IN_BYTES
from kukuri_sidecar.rooms.streams.windows import MOVING_BYTES, STEP_BYTES, WIDER_BYTES, Pool, Window

FAR_S = 0.15


@pytest.fixture
def download(monkeypatch):
    def run(pool, size, at):
        monkeypatch.setattr(windows.anyio, "current_time", lambda: at)
        window = Window(pool)
        window.moved(size)
        window.hold(window.share_bytes(FAR_S))
        return window

    return run


def test_idle_streams_take_no_share_but_their_credit_counts(download):
    pool = Pool(WIDE_IN_BYTES)
    idle = [download(pool, 1 << 20, at) for at in range(8)]
    later = [download(pool, 1 << 30, at) for at in range(8, 256)]
    assert later[0].held_bytes == WIDER_BYTES
    assert pool.held_bytes == sum(one.held_bytes for one in idle + later) <= WIDE_IN_BYTES
    for one in idle + later:
        one.close()
    assert (pool.held_bytes, pool.moving) == (0, {})


@pytest.mark.parametrize(("size", "sharing"), [(STEP_BYTES - 1, 4), (STEP_BYTES, 5), (STEP_BYTES + 1, 5)])
def test_moving_streams_share_evenly(download, size, sharing):
    pool = Pool(WIDE_IN_BYTES)
    busy = [download(pool, 1 << 30, 0) for _ in range(4)]
    download(pool, size, 0)
    assert {one.share_bytes(FAR_S) for one in busy} == {MOVING_BYTES // sharing}
